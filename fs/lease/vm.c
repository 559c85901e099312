/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "fs/lease/vm.h"

#include <pthread.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/files.h"
#include "lib/base/list.h"
#include "lib/host/process.h"
#include "lib/shm/shm_rows.h"
#include "lib/vm/badge.h"
#include "lib/vm/scope.h"

#define ROWS_MAX (1u << 22) /* the most processes that Linux can have */
#define ANCESTORS_MAX 64    /* how far up a registration is looked for */

struct vm {
	struct csv_list link;
	uint32_t pid;
	uint64_t start; /* of the process, in clock ticks since boot: tells a reused pid */
	char name[CSV_VMNAME_MAX + 1];
	uint32_t row; /* in shared memory, where it is a copy of this struct */
};

#define ROW struct vm
CSV_TABLE(vm, CSV_COLUMN(pid), CSV_COLUMN(start), CSV_COLUMN(name));
#undef ROW

struct csv_vms {
	pthread_mutex_t mutex;
	struct csv_list list;
	struct csv_rows *rows;
};

uint32_t csv_process_of(uint32_t tid)
{
	uint32_t pid = tid;

	/* Signal 0 is not sent. The call finds the thread only if it leads its process, and is cheaper than procfs. */
	if (tgkill((pid_t)tid, (pid_t)tid, 0) == 0)
		return tid;
	csv_line_each(l, "/proc/%u/status", tid)
		if (sscanf(l.text, "Tgid: %u", &pid) == 1)
			break;
	return pid;
}

static enum csv_err inherit(void *arg, const void *row, uint32_t number)
{
	struct csv_vms *v = arg;
	struct vm *vm = malloc(sizeof(*vm));

	if (!vm)
		return CSV_NOMEM;
	*vm = *(const struct vm *)row;
	vm->row = number;
	csv_list_push_back(&v->list, &vm->link);
	return CSV_OK;
}

enum csv_err csv_vms_new(struct csv_vms **out)
{
	struct csv_vms *v = calloc(1, sizeof(*v));

	if (!v || csv_rows_open("VM names", sizeof(struct vm), ROWS_MAX, &v->rows)) {
		free(v);
		return CSV_NOMEM;
	}
	pthread_mutex_init(&v->mutex, NULL);
	csv_list_init(&v->list);
	*out = v;
	return CSV_OK;
}

void csv_vms_save(struct csv_vms *v, struct csv_state *saved)
{
	pthread_mutex_lock(&v->mutex);
	csv_rows_save(v->rows, &vm_table, saved);
	pthread_mutex_unlock(&v->mutex);
}

enum csv_err csv_vms_inherit(struct csv_vms *v, struct csv_state *saved)
{
	enum csv_err err = csv_rows_load(v->rows, &vm_table, saved);

	return err ? err : csv_rows_each(v->rows, inherit, v);
}

static void remove_vm(struct csv_vms *v, struct vm *vm)
{
	csv_rows_del(v->rows, &vm->row);
	csv_list_del(&vm->link);
	free(vm);
}

void csv_vms_free(struct csv_vms *v)
{
	if (!v)
		return;
	while (!csv_list_empty(&v->list))
		remove_vm(v, csv_list_entry(v->list.next, struct vm, link));
	csv_rows_close(v->rows);
	pthread_mutex_destroy(&v->mutex);
	free(v);
}

static struct vm *find(struct csv_vms *v, uint32_t pid, uint64_t start)
{
	csv_list_each(struct vm, vm, &v->list, link) {
		if (vm->pid == pid && vm->start == start)
			return vm;
	}
	return NULL;
}

/* Registrations of processes that are gone. */
static void sweep(struct csv_vms *v)
{
	struct csv_process p;

	csv_list_each_safe(struct vm, vm, &v->list, link) {
		if (!csv_process_read((pid_t)vm->pid, &p) || p.start != vm->start)
			remove_vm(v, vm);
	}
}

enum csv_err csv_vm_set(struct csv_vms *v, uint32_t pid, const char *name)
{
	enum csv_err err = CSV_OK;
	struct csv_process p;
	struct vm *vm;

	if (!csv_process_read((pid_t)pid, &p))
		return CSV_NOENT;
	pthread_mutex_lock(&v->mutex);
	sweep(v);
	vm = find(v, pid, p.start);
	if (vm && !*name) {
		remove_vm(v, vm);
	} else if (*name) {
		if (!vm) {
			vm = calloc(1, sizeof(*vm));
			if (vm)
				csv_list_push_back(&v->list, &vm->link);
		}
		if (vm) {
			vm->pid = pid;
			vm->start = p.start;
			snprintf(vm->name, sizeof(vm->name), "%.*s", CSV_VMNAME_MAX, name);
			csv_rows_put(v->rows, &vm->row, vm, sizeof(*vm));
		} else {
			err = CSV_NOMEM;
		}
	}
	pthread_mutex_unlock(&v->mutex);
	return err;
}

/* A process starts no earlier than its ancestors, so only such a registration can be that of an ancestor. */
static bool any_started_by(struct csv_vms *v, uint64_t start)
{
	csv_list_each(struct vm, vm, &v->list, link) {
		if (vm->start <= start)
			return true;
	}
	return false;
}

/* The name of a process that nobody has registered, nor any of its ancestors. */
static bool carries_name(uint32_t pid, char name[CSV_VMNAME_MAX + 1])
{
	return csv_badge_read((pid_t)pid, name) || csv_scope_name((pid_t)pid, name);
}

static bool find_name(struct csv_vms *v, uint32_t pid, char name[CSV_VMNAME_MAX + 1])
{
	struct csv_process process;
	struct vm *vm = NULL;
	uint64_t first = 0;
	uint32_t p;

	pid = p = csv_process_of(pid);
	pthread_mutex_lock(&v->mutex);
	for (int i = 0; !vm && p > 0 && i < ANCESTORS_MAX; i++, p = (uint32_t)process.parent) {
		if (!csv_process_read((pid_t)p, &process))
			break;
		if (p == pid)
			first = process.start;
		if (!any_started_by(v, process.start))
			break;
		vm = find(v, p, process.start);
	}
	if (vm)
		memcpy(name, vm->name, CSV_VMNAME_MAX + 1);
	pthread_mutex_unlock(&v->mutex);
	if (vm || carries_name(pid, name))
		return true;
	snprintf(name, CSV_VMNAME_MAX + 1, "%u:%llu", pid, (unsigned long long)first);
	return false;
}

void csv_vm_of(struct csv_vms *v, uint32_t pid, char name[CSV_VMNAME_MAX + 1])
{
	find_name(v, pid, name);
}

bool csv_vm_registered(struct csv_vms *v, uint32_t pid, char name[CSV_VMNAME_MAX + 1])
{
	bool none;

	pthread_mutex_lock(&v->mutex);
	none = csv_list_empty(&v->list);
	pthread_mutex_unlock(&v->mutex);
	return none ? carries_name(pid, name) : find_name(v, pid, name);
}

bool csv_vm_is_name(const char *vm)
{
	int end = 0;

	(void)sscanf(vm, "%*[0-9]:%*[0-9]%n", &end);
	return vm[end] != 0;
}
