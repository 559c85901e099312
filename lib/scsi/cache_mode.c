/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Bits of a LUN's mode pages: WCE of the caching page (SBC-3 6.5.5), and TAS of the control page (SPC-4 7.5.8). */
#include "lib/scsi/lu.h"
#include "lib/scsi/scsi.h"

#define MODE_SENSE_6 0x1a
#define NO_BLOCK_DESCRIPTORS 0x08
#define SUBPAGE 0x40

static const struct {
	uint8_t page, byte, mask;
} bits[] = { [CSV_MODE_WCE] = { 0x08, 2, 0x04 }, [CSV_MODE_TAS] = { 0x0a, 5, 0x40 } };

/* The pages follow a header of four bytes and the block descriptors, which some targets send unasked (SPC-4 7.5.5). */
int csv_mode_bit(const uint8_t *data, size_t len, enum csv_mode_bit bit)
{
	if (len < 4)
		return CSV_MODE_NO_PAGE;
	if (len > (size_t)data[0] + 1)
		len = (size_t)data[0] + 1;
	for (size_t at = 4 + (size_t)data[3]; at + bits[bit].byte < len;) {
		if ((data[at] & 0x7f) == bits[bit].page)
			return (data[at + bits[bit].byte] & bits[bit].mask) != 0;
		if (data[at] & SUBPAGE && at + 4 > len)
			break;
		at += data[at] & SUBPAGE ? 4 + (size_t)csv_be_get(data + at + 2, 2) : 2 + (size_t)data[at + 1];
	}
	return CSV_MODE_NO_PAGE;
}

int csv_port_mode_bit(struct csv_scsi_port *port, enum csv_mode_bit bit)
{
	uint8_t data[192] = { 0 };
	struct csv_scsi_cmd cmd = {
		.cdb = { MODE_SENSE_6, NO_BLOCK_DESCRIPTORS, bits[bit].page, 0, sizeof(data) },
		.cdb_len = 6,
		.data = data,
		.len = sizeof(data),
	};

	if (csv_scsi_run(port, &cmd) == CSV_SCSI_LOST)
		return CSV_MODE_UNKNOWN;
	if (cmd.status == CSV_SAM_GOOD)
		return csv_mode_bit(data, cmd.moved, bit);
	if (cmd.status == CSV_SAM_CHECK_CONDITION && cmd.key == CSV_SENSE_ILLEGAL_REQUEST)
		return CSV_MODE_NO_PAGE;
	return CSV_MODE_UNKNOWN;
}

int csv_lu_mode_bit(struct csv_bdev *dev, enum csv_mode_bit bit)
{
	struct csv_scsi_port port = csv_scsi_port_of(dev);

	return dev->ops->scsi ? csv_port_mode_bit(&port, bit) : CSV_MODE_NO_PAGE;
}

enum csv_cache_mode csv_lu_cache_mode(struct csv_bdev *dev)
{
	int wce = csv_lu_mode_bit(dev, CSV_MODE_WCE);
	enum csv_cache_mode mode = wce == CSV_MODE_UNKNOWN   ? CSV_CACHE_UNKNOWN
				   : wce == CSV_MODE_NO_PAGE ? CSV_CACHE_NO_PAGE
				   : wce		     ? CSV_CACHE_ON
							     : CSV_CACHE_OFF;

	dev->cache_mode = mode;
	return mode;
}
