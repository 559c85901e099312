/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * query-block lists the devices, query-blockstats the nodes below each, and query-named-block-nodes the file name of
 * each node.  A name says little: it may be /dev/fdset/N, or the file may have been renamed or replaced.  So a file is
 * identified through QEMU's descriptors in /proc.
 */
#include "migrate/qemu/layout.h"

#include <errno.h>
#include <dirent.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/files.h"
#include "lib/text/json.h"
#include "lib/vm/view_name.h"

#define QMP_MS 10000
#define FDSET "/dev/fdset/"
#define OWN_FD "/proc/self/fd/"
#define VIRTIO "/virtio-backend" /* below the PCI device in QEMU's object tree */
#define SATA "sata-disk"	 /* and a number, which its controller has too (vm/launch/qemu.py) */
#define DIRECT "direct-disk"	 /* and a number: a vhost-user device, and the node that has its file open */

struct reader {
	struct csv_qmp *q;
	struct csv_layout *l;
	json_t *devices, *stats, *nodes, *fdsets;
	const json_t *addresses;  /* that are known already; may be NULL */
	char fds[48];		  /* /proc/PID/fd */
	struct csv_file_id *open; /* what these descriptors refer to */
	size_t nopen;
};

struct device {
	const json_t *info;
	enum csv_role_of_disk role;
	json_int_t address; /* PCI slot and function; -1: none */
	size_t created;
};

struct csv_file_id csv_file_id_of(const struct stat *st)
{
	if (S_ISBLK(st->st_mode))
		return (struct csv_file_id){ .dev = st->st_rdev };
	return (struct csv_file_id){ .dev = st->st_dev, .ino = st->st_ino };
}

bool csv_file_id_equal(struct csv_file_id a, struct csv_file_id b)
{
	return a.dev == b.dev && a.ino == b.ino;
}

static const json_t *find(const json_t *list, const char *key, const char *value)
{
	return *value ? csv_json_find(list, key, value) : NULL;
}

/* ---- files ---- */

static enum csv_err list_descriptors(struct reader *r)
{
	struct stat st;

	/* A thread's directory in /proc shows its process's descriptors. */
	snprintf(r->fds, sizeof(r->fds), "/proc/%lld/fd", r->l->thread);
	csv_dir_each(e, "%s", r->fds) {
		struct csv_file_id *more;

		if (fstatat(e.fd, e.name, &st, 0)) {
			r->l->has_lost_files |= errno == ENOTCONN;
			continue;
		}
		if (!S_ISREG(st.st_mode) && !S_ISBLK(st.st_mode))
			continue;
		more = reallocarray(r->open, r->nopen + 1, sizeof(*more));
		if (!more)
			return CSV_NOMEM;
		r->open = more;
		r->open[r->nopen++] = csv_file_id_of(&st);
	}
	return CSV_OK;
}

static bool descriptor_of_set(const struct reader *r, const char *number, char *path, size_t size)
{
	const json_t *set;
	size_t i;

	json_array_foreach(r->fdsets, i, set)
	{
		const json_t *fd = json_object_get(json_array_get(json_object_get(set, "fds"), 0), "fd");

		if (fd && csv_json_int(set, "fdset-id") == strtoll(number, NULL, 10))
			return snprintf(path, size, "%s/%lld", r->fds, (long long)json_integer_value(fd)) > 0;
	}
	return false;
}

/* The open file that a node's file name stands for.  shown (may be NULL): gets its present path, if that is known. */
static struct csv_file_id identify(const struct reader *r, const char *name, char *shown, size_t size)
{
	static const struct csv_file_id unknown;
	char path[4200];
	struct stat st;
	ssize_t n;

	if (shown)
		snprintf(shown, size, "%s", name);
	if (!strncmp(name, OWN_FD, strlen(OWN_FD)))
		snprintf(path, sizeof(path), "%s/%s", r->fds, name + strlen(OWN_FD));
	else if (strncmp(name, FDSET, strlen(FDSET)))
		snprintf(path, sizeof(path), "%s/../%s/%s", r->fds, *name == '/' ? "root" : "cwd", name);
	else if (!descriptor_of_set(r, name + strlen(FDSET), path, sizeof(path)))
		return unknown;
	if (shown && (n = readlink(path, shown, size - 1)) > 0)
		shown[n] = 0;
	if (stat(path, &st))
		return unknown;
	for (size_t i = 0; i < r->nopen; i++) {
		if (csv_file_id_equal(r->open[i], csv_file_id_of(&st)))
			return r->open[i];
	}
	return unknown;
}

static bool is_protocol(const json_t *node)
{
	return csv_json_is(node, "drv", "file") || csv_json_is(node, "drv", "host_device");
}

/* Leaves in r->open the files that no node's name leads to, and hands them to the layout. */
static void keep_renamed(struct reader *r)
{
	const json_t *node;
	size_t i;

	json_array_foreach(r->nodes, i, node)
	{
		struct csv_file_id id;

		if (!is_protocol(node))
			continue;
		id = identify(r, csv_json_text(node, "file"), NULL, 0);
		for (size_t k = r->nopen; k--;) {
			if (csv_file_id_equal(r->open[k], id))
				r->open[k] = r->open[--r->nopen];
		}
	}
	r->l->renamed = r->open;
	r->l->nrenamed = r->nopen;
	r->open = NULL;
}

/* ---- devices ---- */

static bool writes_at_close(const json_t *node)
{
	const json_t *qcow2 =
	    json_object_get(json_object_get(json_object_get(node, "image"), "format-specific"), "data");
	const json_t *bitmap;
	size_t i;

	if (json_is_true(json_object_get(node, "ro")))
		return false;
	json_array_foreach(json_object_get(node, "dirty-bitmaps"), i, bitmap)
	{
		if (json_is_true(json_object_get(bitmap, "persistent")))
			return true;
	}
	return json_is_true(json_object_get(qcow2, "lazy-refcounts"));
}

static const json_t *node_of(const struct reader *r, const json_t *stats)
{
	return find(r->nodes, "node-name", csv_json_text(stats, "node-name"));
}

/* Jobs and throttling put filters above an image.  A filter's only child is its `backing` and its `parent` at once. */
static const json_t *skip_filters(const json_t *stats)
{
	while (json_object_get(stats, "backing") &&
	       (!json_object_get(stats, "parent") ||
		csv_json_is(json_object_get(stats, "parent"), "node-name",
			    csv_json_text(json_object_get(stats, "backing"), "node-name"))))
		stats = json_object_get(stats, "backing");
	return stats;
}

/* /proc adds a remark to a name that has been looked up anew since, as after a checkpoint. */
bool csv_is_name_of_view(const char *name)
{
	const char *suffix = strrchr(name, '@');

	return suffix && (!strcmp(suffix, CSV_VIEW_SUFFIX) || !strcmp(suffix, CSV_VIEW_SUFFIX " (deleted)"));
}

static void describe(struct reader *r, const json_t *stats, struct csv_layer *layer)
{
	const json_t *node = node_of(r, stats), *file;
	char name[PATH_MAX];

	while (json_object_get(stats, "parent"))
		stats = json_object_get(stats, "parent");
	file = node_of(r, stats);
	snprintf(layer->format, sizeof(layer->format), "%s", is_protocol(node) ? "raw" : csv_json_text(node, "drv"));
	layer->size = (uint64_t)csv_json_int(json_object_get(node, "image"), "virtual-size");
	layer->id = identify(r, csv_json_text(file, "file"), name, sizeof(name));
	layer->view = csv_is_name_of_view(name);
	snprintf(layer->name, sizeof(layer->name), "%.*s", (int)sizeof(layer->name) - 1, name);
	snprintf(layer->node, sizeof(layer->node), "%s", csv_json_text(node, "node-name"));
	r->l->passes_through |= csv_json_is(file, "drv", "host_device");
	r->l->writes_at_close |= writes_at_close(node);
}

static enum csv_err add_layers(struct reader *r, const struct device *dev, unsigned index)
{
	const json_t *stats = skip_filters(find(r->stats, "qdev", csv_json_text(dev->info, "qdev")));
	struct csv_layout *l = r->l;
	unsigned depth = 0;

	do {
		struct csv_layer *more = reallocarray(l->layer, l->n + 1, sizeof(*more));

		if (!more)
			return CSV_NOMEM;
		l->layer = more;
		more += l->n++;
		*more = (struct csv_layer){ .role = dev->role, .index = index, .depth = depth++ };
		if (node_of(r, stats))
			describe(r, stats, more);
		stats = skip_filters(json_object_get(stats, "backing"));
	} while (stats);
	return CSV_OK;
}

static enum csv_role_of_disk role_of(const json_t *info)
{
	if (json_is_true(json_object_get(info, "removable")))
		return CSV_DISK_CDROM;
	if (!strstr(csv_json_text(info, "qdev"), "system.flash"))
		return CSV_DISK_PLAIN;
	return json_is_true(json_object_get(json_object_get(info, "inserted"), "ro")) ? CSV_DISK_FIRMWARE
										      : CSV_DISK_NVRAM;
}

/* A disk that was plugged into a free slot is listed last, but the guest knows it by its slot. */
static json_int_t ask_address(struct csv_qmp *q, const json_t *info)
{
	const char *qdev = csv_json_text(info, "qdev"), *end = strstr(qdev, VIRTIO);
	json_int_t address = -1;
	json_t *value = NULL;
	char device[256] = "";

	if (end)
		snprintf(device, sizeof(device), "%.*s", (int)(end - qdev), qdev);
	else if (!strncmp(qdev, SATA, strlen(SATA)))
		snprintf(device, sizeof(device), "/machine/peripheral/sata%.8s", qdev + strlen(SATA));
	if (*device &&
	    !csv_qmp_run(q, "qom-get", json_pack("{ss ss}", "path", device, "property", "addr"), QMP_MS, &value,
			 NULL) &&
	    json_is_integer(value))
		address = json_integer_value(value);
	json_decref(value);
	return address;
}

static json_int_t address_of(struct reader *r, const json_t *info)
{
	const json_t *known = json_object_get(r->addresses, csv_json_text(info, "qdev"));

	return known ? json_integer_value(known) : ask_address(r->q, info);
}

void csv_layout_note_addresses(struct csv_qmp *q, struct csv_layout *l)
{
	json_t *devices = NULL;
	const json_t *info;
	size_t i;

	if (l->addresses || csv_qmp_run(q, "query-block", NULL, QMP_MS, &devices, NULL))
		return;
	l->addresses = json_object();
	json_array_foreach(devices, i, info)
	{
		json_object_set_new(l->addresses, csv_json_text(info, "qdev"), json_integer(ask_address(q, info)));
	}
	json_decref(devices);
}

static int by_position(const void *a, const void *b)
{
	const struct device *x = a, *y = b;

	if (x->address != y->address)
		return x->address < y->address ? -1 : 1;
	return x->created < y->created ? -1 : x->created > y->created;
}

/* QEMU lists no device for a direct disk, so this adds what it would say of an ordinary one. */
static void list_direct_disks(struct reader *r)
{
	const json_t *node;
	size_t i;

	json_array_foreach(r->nodes, i, node)
	{
		const char *name = csv_json_text(node, "node-name");
		char qdev[128], file[48];

		if (strncmp(name, DIRECT, strlen(DIRECT)) != 0)
			continue;
		snprintf(qdev, sizeof(qdev), "/machine/peripheral/%.32s" VIRTIO, name);
		snprintf(file, sizeof(file), "file%.32s", name + strlen(DIRECT));
		json_array_append_new(r->devices, json_pack("{ss}", "qdev", qdev));
		json_array_append_new(
		    r->stats, json_pack("{ss ss s{ss}}", "qdev", qdev, "node-name", name, "parent", "node-name", file));
	}
}

static enum csv_err add_devices(struct reader *r)
{
	struct device *dev = calloc(json_array_size(r->devices) + 1, sizeof(*dev));
	unsigned count[CSV_DISK_ROLES] = { 0 };
	enum csv_err err = CSV_OK;
	const json_t *info;
	size_t i, n = 0;

	if (!dev)
		return CSV_NOMEM;
	json_array_foreach(r->devices, i, info)
	{
		if (*csv_json_text(info, "qdev"))
			dev[n++] = (struct device){ info, role_of(info), address_of(r, info), i };
	}
	qsort(dev, n, sizeof(*dev), by_position);
	for (i = 0; i < n && !err; i++)
		err = add_layers(r, &dev[i], count[dev[i].role]++);
	free(dev);
	return err;
}

/* A QEMU that was built without TPM support does not know the command. */
static bool has_tpm(struct csv_qmp *q)
{
	json_t *list = NULL;
	bool any = !csv_qmp_run(q, "query-tpm", NULL, QMP_MS, &list, NULL) && json_array_size(list);

	json_decref(list);
	return any;
}

static enum csv_err find_thread(struct csv_qmp *q, struct csv_layout *l, struct csv_why *why)
{
	json_t *cpus = NULL;
	enum csv_err err = csv_qmp_run(q, "query-cpus-fast", NULL, QMP_MS, &cpus, why);

	l->thread = csv_json_int(json_array_get(cpus, 0), "thread-id");
	json_decref(cpus);
	return err;
}

/* before: NULL for the first reading. */
static enum csv_err read_layout(struct csv_qmp *q, const struct csv_layout *before, struct csv_layout *l,
				struct csv_why *why)
{
	struct reader r = { .q = q, .l = l, .addresses = before ? before->addresses : NULL };
	const struct {
		const char *command;
		json_t **result;
	} queries[] = { { "query-block", &r.devices },
			{ "query-blockstats", &r.stats },
			{ "query-named-block-nodes", &r.nodes },
			{ "query-fdsets", &r.fdsets } };
	const size_t n = sizeof(queries) / sizeof(queries[0]);
	enum csv_err err = CSV_OK;

	*l = (struct csv_layout){ .thread = before ? before->thread : 0 };
	for (size_t i = 0; i < n && !err; i++)
		err = csv_qmp_run(q, queries[i].command, NULL, QMP_MS, queries[i].result, why);
	if (!err && !before)
		err = find_thread(q, l, why);
	if (!err)
		err = list_descriptors(&r);
	if (!err) {
		list_direct_disks(&r);
		err = add_devices(&r);
	}
	if (!err && !before)
		keep_renamed(&r);
	if (!err)
		l->has_tpm = has_tpm(q);
	for (size_t i = 0; i < n; i++)
		json_decref(*queries[i].result);
	free(r.open);
	return err == CSV_NOMEM ? csv_fail(why, err, "", "out of memory") : err;
}

enum csv_err csv_layout_read(struct csv_qmp *q, struct csv_layout *l, struct csv_why *why)
{
	return read_layout(q, NULL, l, why);
}

enum csv_err csv_layout_read_again(struct csv_qmp *q, const struct csv_layout *before, struct csv_layout *l,
				   struct csv_why *why)
{
	return read_layout(q, before, l, why);
}

void csv_layout_free(struct csv_layout *l)
{
	free(l->layer);
	free(l->renamed);
	json_decref(l->addresses);
	memset(l, 0, sizeof(*l));
}

const struct csv_layer *csv_layout_find(const struct csv_layout *l, enum csv_role_of_disk role, unsigned index,
					unsigned depth)
{
	for (size_t i = 0; i < l->n; i++) {
		if (l->layer[i].role == role && l->layer[i].index == index && l->layer[i].depth == depth)
			return &l->layer[i];
	}
	return NULL;
}
