/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/volume/image.h"

#include "csv/disk.h"
#include "tools/csvadm/csvadm.h"

static const char *mode_name(uint32_t mode)
{
	return mode == CSV_LEASE_EXCLUSIVE ? "exclusive" : mode == CSV_LEASE_SHARED ? "shared" : "none";
}

void csv_image_json(json_t *out, const struct csv_ioctl_image *image)
{
	bool held = image->lease_mode == CSV_LEASE_EXCLUSIVE, shared = image->lease_mode == CSV_LEASE_SHARED;
	json_t *lease = json_object();

	csv_out_u64(out, "extents", image->extents);
	json_object_set_new(out, "image", json_boolean(image->image));
	if (!image->image) {
		json_decref(lease);
		json_object_set_new(out, "lease", json_null());
		return;
	}
	csv_out_str(lease, "mode", mode_name(image->lease_mode));
	csv_out_str(lease, "node", held ? image->lease_node : NULL);
	csv_out_str(lease, "vm", held ? image->lease_vm : NULL);
	csv_out_u64(lease, "epoch", image->lease_epoch);
	csv_out_time(lease, "since", held ? (int64_t)image->lease_since : 0);
	json_object_set_new(lease, "alive", held || shared ? json_boolean(image->lease_alive) : json_null());
	json_object_set_new(out, "lease", lease);
}
