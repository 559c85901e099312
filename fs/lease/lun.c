/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "fs/lease/lun.h"

#include <string.h>

#include "fs/meta/xattr.h"
#include "lib/base/crc32c.h"

enum csv_err csv_claim_read(struct csv_fs *fs, struct csv_iref image, struct csv_claim *claim)
{
	struct csv_ctx ctx = { .fs = fs };
	char paths[1];
	size_t len;
	enum csv_err err;

	memset(claim, 0, sizeof(*claim));
	err = csv_xattr_get(&ctx, image, CSV_XATTR_LUN, claim->lun, sizeof(claim->lun) - 1, &len);
	if (err)
		return err;
	err = csv_xattr_get(&ctx, image, CSV_XATTR_LUN_PATHS, paths, sizeof(paths), &len);
	claim->one_path = !err && len == 1 && paths[0] == '1';
	return err == CSV_NODATA || err == CSV_RANGE ? CSV_OK : err;
}

/* Another volume, a copy of this one, or a claim that was copied, has epochs of its own: its keys are strangers'. */
uint64_t csv_claim_key(const struct csv_fs *fs, struct csv_iref image, const struct csv_claim *claim, uint64_t epoch)
{
	uint32_t volume = csv_crc32c(0, fs->sb.volume_uuid, sizeof(fs->sb.volume_uuid));
	uint64_t who[2] = { image.ino, image.gen };

	if (epoch > CSV_LUN_EPOCH_MAX)
		return 0;
	return csv_lun_key(csv_crc32c(volume, who, sizeof(who)), (uint32_t)epoch, claim->one_path);
}
