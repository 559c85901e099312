/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Whether a LUN has a write cache: the WCE bit of the caching mode page (SBC-3 6.5.5). */
#include "lib/scsi/lu.h"
#include "lib/scsi/scsi.h"

#define MODE_SENSE_6 0x1a
#define NO_BLOCK_DESCRIPTORS 0x08
#define CACHING_PAGE 0x08
#define WCE 0x04

/* The page follows a header of four bytes and the block descriptors, which some targets send unasked (SPC-4 7.5.5). */
static enum csv_cache_mode parse(const uint8_t *data, size_t len)
{
	size_t page = 4 + (size_t)data[3];

	if (len > (size_t)data[0] + 1)
		len = (size_t)data[0] + 1;
	if (page + 3 > len || (data[page] & 0x7f) != CACHING_PAGE)
		return CSV_CACHE_NO_PAGE;
	return data[page + 2] & WCE ? CSV_CACHE_ON : CSV_CACHE_OFF;
}

static enum csv_cache_mode ask(struct csv_bdev *dev)
{
	uint8_t data[192] = { 0 };
	struct csv_scsi_cmd cmd = {
		.cdb = { MODE_SENSE_6, NO_BLOCK_DESCRIPTORS, CACHING_PAGE, 0, sizeof(data) },
		.cdb_len = 6,
		.data = data,
		.len = sizeof(data),
	};

	if (!dev->ops->scsi)
		return CSV_CACHE_NO_PAGE;
	if (dev->ops->scsi(dev, &cmd) != CSV_OK)
		return CSV_CACHE_UNKNOWN;
	if (cmd.status == CSV_SAM_GOOD)
		return parse(data, cmd.moved);
	if (cmd.status == CSV_SAM_CHECK_CONDITION && cmd.key == CSV_SENSE_ILLEGAL_REQUEST)
		return CSV_CACHE_NO_PAGE;
	return CSV_CACHE_UNKNOWN;
}

enum csv_cache_mode csv_lu_cache_mode(struct csv_bdev *dev)
{
	enum csv_cache_mode mode = ask(dev);

	dev->cache_mode = mode;
	return mode;
}
