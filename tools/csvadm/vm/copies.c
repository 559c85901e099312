/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/vm/copies.h"

#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include <uuid/uuid.h>

#include "fs/disk/lineage.h"
#include "lib/text/json.h"
#include "lib/text/path.h"
#include "tools/csvadm/volume/onvolume.h"

/* csvlockd does not know the mounts with lock=local. */
static void identify(json_t *volume)
{
	struct csv_ioctl_volume io = { .op = CSV_VOLUME_IDENTIFY };
	struct csv_call quiet = { 0 };
	enum csv_err err = csv_volume_do(&quiet, csv_json_text(volume, "dir"), &io);

	if (err && err != CSV_ROFS)
		return;
	csv_out_uuid(volume, "uuid", io.uuid);
	json_object_set_new(volume, "read_only", json_boolean(err));
}

static bool is_read_only(const json_t *volume)
{
	return json_is_true(json_object_get(volume, "read_only"));
}

/* A write-protected snapshot still has the original's UUID. */
static enum csv_lineage lineage(const json_t *copy, const json_t *original)
{
	uuid_t a, b;

	if (uuid_parse(csv_json_text(copy, "uuid"), a) || uuid_parse(csv_json_text(original, "uuid"), b) ||
	    is_read_only(original))
		return CSV_LINEAGE_NONE;
	return is_read_only(copy) && !uuid_compare(a, b) ? CSV_LINEAGE_SAME : csv_uuid_lineage(a, b);
}

static void find_original(json_t *copy, const json_t *all)
{
	enum csv_lineage best = CSV_LINEAGE_NONE;
	const json_t *other;
	size_t i;

	json_array_foreach(all, i, other)
	{
		if (lineage(copy, other) <= best)
			continue;
		best = lineage(copy, other);
		json_object_set(copy, "original", json_object_get(other, "dir"));
	}
}

void csv_copies_find(struct csv_inventory *inv)
{
	json_t *all = json_copy(inv->volumes);

	json_array_extend(all, inv->offline);
	for (size_t i = 0; json_array_size(all) > 1 && i < json_array_size(inv->volumes); i++)
		if (!json_object_get(json_array_get(inv->volumes, i), "uuid"))
			identify(json_array_get(inv->volumes, i));
	for (size_t i = 0; i < json_array_size(inv->volumes); i++)
		find_original(json_array_get(inv->volumes, i), all);
	json_decref(all);
}

/* One volume may be mounted inside another. */
const char *csv_copies_original(const struct csv_inventory *inv, const char *path)
{
	const json_t *volume, *inner = NULL;
	size_t i;

	json_array_foreach(inv->volumes, i, volume)
	{
		const char *dir = csv_json_text(volume, "dir");

		if (csv_path_is_below(path, dir) && strlen(dir) > strlen(csv_json_text(inner, "dir")))
			inner = volume;
	}
	return csv_json_string(inner, "original");
}

bool csv_copies_yields(const struct csv_inventory *inv, const json_t *volume, const char *name)
{
	const char *original = csv_json_string(volume, "original");
	char path[PATH_MAX];
	const json_t *other;
	size_t i;

	if (!original)
		return false;
	if (csv_json_find(inv->offline, "dir", original))
		return true; /* It cannot be asked, and may have the VM. */
	/* The original's VM may have moved to a third volume. */
	json_array_foreach(inv->volumes, i, other)
	{
		snprintf(path, sizeof(path), "%s/" CSV_VM_DIRECTORY "/%s/%s.ini", csv_json_text(other, "dir"), name,
			 name);
		if ((!json_object_get(other, "original") || csv_json_is(other, "dir", original)) && !access(path, F_OK))
			return true;
	}
	return false;
}
