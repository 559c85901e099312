/* SPDX-License-Identifier: GPL-2.0-or-later */
/* This node's facts, out of /proc, /sys and the list of its mounts. */
#include <arpa/inet.h>
#include <ifaddrs.h>
#include <limits.h>
#include <net/if.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/files.h"
#include "lib/base/hex.h"
#include "lib/host/statedir.h"
#include "lib/scsi/lun.h"
#include "lib/vm/tls.h"
#include "lockd/daemon/paths.h"
#include "lockd/vm/facts.h"
#include "vm/running.h"

/* A line with its newline, so that it fits a record's text. */
#define LINE_MAX_LEN (sizeof(((struct csv_msg *)0)->text) - 1)

#define BOOT_BYTES 8

struct out {
	char *text;
	size_t len;
};

static void add(struct out *o, const char *fmt, ...) __attribute__((format(printf, 2, 3)));

static void add(struct out *o, const char *fmt, ...)
{
	char line[LINE_MAX_LEN + 1];
	va_list ap;
	int n;

	va_start(ap, fmt);
	n = vsnprintf(line, sizeof(line), fmt, ap);
	va_end(ap);
	if (n <= 0 || n >= (int)sizeof(line) || o->len + (size_t)n >= CSV_FACTS_MAX)
		return;
	memcpy(o->text + o->len, line, (size_t)n + 1);
	o->len += (size_t)n;
}

/* Value of "name : value" in a line of /proc, without its newline; NULL: another line. */
static char *value_of(char *line, const char *name)
{
	size_t len = strlen(name);
	char *at;

	if (strncmp(line, name, len) || !strchr("\t :", line[len]))
		return NULL;
	at = strchr(line, ':');
	if (!at)
		return NULL;
	at += 1 + strspn(at + 1, " \t");
	at[strcspn(at, "\n")] = 0;
	return at;
}

/* Some words a line. */
static void add_flags(struct out *o, char *flags)
{
	char *at = flags;

	while (*at) {
		size_t n = strlen(at);

		if (n > LINE_MAX_LEN / 2) {
			for (n = LINE_MAX_LEN / 2; n && at[n] != ' '; n--)
				;
			if (!n)
				return;
		}
		add(o, "cpu_flags %.*s\n", (int)n, at);
		at += n;
		at += strspn(at, " ");
	}
}

/* The first processor speaks for all. */
static void add_cpu(struct out *o)
{
	csv_line_each(l, "/proc/cpuinfo") {
		char *v;

		if (*l.text == '\n')
			break;
		v = value_of(l.text, "vendor_id");
		if (v)
			add(o, "cpu_vendor %s\n", v);
		v = value_of(l.text, "flags");
		if (v)
			add_flags(o, v);
	}
	add(o, "kvm %s\n", access("/dev/kvm", R_OK | W_OK) ? "no" : "yes");
}

static void add_memory(struct out *o)
{
	unsigned long long kib;

	csv_line_each(l, "/proc/meminfo")
		if (sscanf(l.text, "MemAvailable: %llu kB", &kib) == 1)
			add(o, "memory_available %llu\n", kib * 1024);
}

static unsigned prefix_of(const struct sockaddr *mask)
{
	const uint8_t *p = mask->sa_family == AF_INET6
			       ? ((const struct sockaddr_in6 *)(const void *)mask)->sin6_addr.s6_addr
			       : (const void *)&((const struct sockaddr_in *)(const void *)mask)->sin_addr;
	unsigned n = 0;

	for (unsigned i = 0; i < (mask->sa_family == AF_INET6 ? 16u : 4u); i++)
		n += (unsigned)__builtin_popcount(p[i]);
	return n;
}

static void add_address(struct out *o, const struct ifaddrs *i)
{
	int family = i->ifa_addr->sa_family;
	char text[INET6_ADDRSTRLEN];
	const void *addr;

	if (family == AF_INET)
		addr = &((const struct sockaddr_in *)(const void *)i->ifa_addr)->sin_addr;
	else if (family == AF_INET6)
		addr = &((const struct sockaddr_in6 *)(const void *)i->ifa_addr)->sin6_addr;
	else
		return;
	if (i->ifa_netmask && inet_ntop(family, addr, text, sizeof(text)))
		add(o, "address %s/%u\n", text, prefix_of(i->ifa_netmask));
}

/* Addresses at which others reach this node now, and bridges that virtual cards can be put on. */
static void add_networks(struct out *o)
{
	struct if_nameindex *names = if_nameindex();
	struct ifaddrs *list = NULL;
	char path[64 + IF_NAMESIZE];

	if (getifaddrs(&list))
		list = NULL;
	for (const struct ifaddrs *i = list; i; i = i->ifa_next)
		if (i->ifa_addr && i->ifa_flags & IFF_UP && i->ifa_flags & IFF_RUNNING &&
		    !(i->ifa_flags & IFF_LOOPBACK))
			add_address(o, i);
	for (const struct if_nameindex *i = names; i && i->if_name; i++) {
		snprintf(path, sizeof(path), "/sys/class/net/%.15s/bridge", i->if_name);
		if (!access(path, F_OK))
			add(o, "bridge %s\n", i->if_name);
	}
	freeifaddrs(list);
	if (names)
		if_freenameindex(names);
}

static void add_volumes(struct out *o, const struct csv_daemon *d)
{
	csv_list_each(const struct csv_peer, p, &d->peers, link) {
		if (!csv_peer_mounts(p) || p->closing)
			continue;
		add(o, "volume %s %s\n", p->hello.volume, p->role == CSV_ROLE_FS ? "mounted" : "out");
		if (csv_paths_route(p) == CSV_ROUTE_REDIRECTED)
			add(o, "redirected %s\n", p->hello.volume);
		else if (csv_paths_route(p) == CSV_ROUTE_LOST)
			add(o, "path_lost %s\n", p->hello.volume);
		if (csv_paths_dependent(p))
			add(o, "last_relay %s %s\n", p->hello.volume, csv_paths_dependent(p));
	}
}

static void add_unrecovered(void *arg, const char *volume, const char *node)
{
	add(arg, "unrecovered %s %s\n", volume, node);
}

static void count_lun(void *arg, const char *disk, const char *id)
{
	++*(unsigned *)arg;
}

static void add_lun(void *arg, const char *disk, const char *id)
{
	add(arg, "lun %s\n", id);
}

/* What the kernel knows of its disks: no command is sent to them.  First how many, so that a list that was cut is
 * known. */
static void add_luns(struct out *o)
{
	unsigned n = 0;

	csv_lun_each("/sys", count_lun, &n);
	add(o, "luns %u\n", n);
	csv_lun_each("/sys", add_lun, o);
}

static void add_tls(struct out *o)
{
	char fingerprint[CSV_TLS_FINGERPRINT_SIZE];
	struct csv_tls tls;

	if (csv_tls_load(&tls, NULL)) {
		add(o, "migration_tls unusable\n");
	} else if (tls.on) {
		csv_tls_fingerprint(&tls, fingerprint);
		add(o, "migration_tls %s\n", fingerprint);
	}
}

/* csvfs's own name, and those of the kernel's sessions. */
static void add_initiators(struct out *o)
{
	char name[CSV_INITIATOR_SIZE], last[CSV_INITIATOR_SIZE];

	csv_initiator_name(last, sizeof(last));
	add(o, "initiator %s\n", last);
	csv_dir_each(e, "/sys/class/iscsi_session") {
		if (!csv_read_line(name, sizeof(name), "/sys/class/iscsi_session/%s/initiatorname", e.name) ||
		    !strcmp(name, last))
			continue;
		add(o, "initiator %s\n", name);
		memcpy(last, name, sizeof(last));
	}
}

/* The run directory lasts as long as the boot, also in a container.  A symbolic link gets its text atomically. */
static void add_boot(struct out *o, const char *run_dir)
{
	char path[PATH_MAX], id[2 * BOOT_BYTES + 1] = "";
	uint8_t bytes[BOOT_BYTES];

	snprintf(path, sizeof(path), "%s/boot", run_dir);
	if (readlink(path, id, sizeof(id) - 1) < 0) {
		arc4random_buf(bytes, sizeof(bytes));
		if (symlink(csv_hex(id, bytes, sizeof(bytes)), path))
			return;
	}
	add(o, "boot %s\n", id);
}

struct vm_list {
	struct out *out;
	unsigned count;
};

static void add_vm(void *arg, const char *line)
{
	struct vm_list *list = arg;

	add(list->out, "%s\n", line);
	list->count++;
}

/* The count comes last. If it is missing or too high, the reader knows that the list is incomplete. */
static void add_vms(struct out *o, struct csv_daemon *d)
{
	struct vm_list list = { .out = o };

	csv_facts_vms(d, add_vm, &list);
	add(o, "vms %u\n", list.count);
}

void csv_facts_gather(struct csv_daemon *d, char *text)
{
	struct out o = { .text = text };
	char path[CSV_STATE_PATH_MAX];

	*text = 0;
	/* The flags and the VMs come last, so they are left out first. */
	if (!access(csv_state_path(CSV_STATE_DRAINED, path), F_OK))
		add(&o, "drained yes\n");
	add(&o, "queries yes\n");
	if (csv_domains_defined())
		add(&o, "domains yes\n");
	if (*d->conf.run_dir)
		add_boot(&o, d->conf.run_dir);
	add_memory(&o);
	if (*d->conf.migration_address)
		add(&o, "migration_address %s\n", d->conf.migration_address);
	add_tls(&o);
	add_initiators(&o);
	add_volumes(&o, d);
	if (d->machine)
		csv_machine_unrecovered(d->machine, add_unrecovered, &o);
	add_networks(&o);
	add_luns(&o);
	add_cpu(&o);
	add_vms(&o, d);
}

void csv_facts_accept(const char *from, size_t len, char *text)
{
	struct out o = { .text = text };

	*text = 0;
	while (len) {
		const char *end = memchr(from, '\n', len);
		size_t n = end ? (size_t)(end - from) : len, i = 0;

		while (i < n && from[i] >= ' ' && from[i] <= '~')
			i++;
		if (n && i == n && n < LINE_MAX_LEN)
			add(&o, "%.*s\n", (int)n, from);
		from += end ? n + 1 : n;
		len -= end ? n + 1 : n;
	}
}
