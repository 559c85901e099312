/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "lib/scsi/lu.h"

#include <ctype.h>
#include <stdio.h>
#include <string.h>

#include "lib/scsi/scsi.h"

#define PAGE 0x83
#define PAGE_MAX 255u /* as other parts of csvfs ask for it: every target can count that far */

/* SPC-4 table 460, the best first; the number of each is its DESIGNATOR TYPE. */
static const struct kind {
	uint8_t type;
	const char *prefix;
	bool text; /* else binary, written in hexadecimal */
} kinds[] = {
	{ 3, "naa.", false },
	{ 2, "eui.", false },
	{ 8, "", true }, /* begins with its own naa., eui. or iqn. */
	{ 1, "t10.", true },
};

static void write_name(const struct kind *k, const uint8_t *p, size_t len, char *name)
{
	size_t at = (size_t)snprintf(name, CSV_LU_NAME_SIZE, "%s", k->prefix);

	for (size_t i = 0; i < len && at + 3 <= CSV_LU_NAME_SIZE; i++) {
		if (!k->text)
			at += (size_t)snprintf(name + at, CSV_LU_NAME_SIZE - at, "%02x", p[i]);
		else if (p[i])
			name[at++] = isgraph(p[i]) ? (char)p[i] : '_';
	}
	name[at] = 0;
}

/* ASSOCIATION 0: it names the logical unit, not the port or the target. */
static bool is_unit(const uint8_t *d)
{
	return (d[1] >> 4 & 3) == 0;
}

void csv_lu_parse(const uint8_t *page, size_t len, char *name)
{
	size_t end;

	*name = 0;
	if (len < 4 || page[1] != PAGE)
		return;
	end = 4 + (size_t)csv_be_get(page + 2, 2);
	if (end > len)
		end = len;
	for (const struct kind *k = kinds; !*name && k < kinds + sizeof(kinds) / sizeof(kinds[0]); k++) {
		for (size_t i = 4; i + 4 <= end && i + 4 + page[i + 3] <= end; i += 4 + (size_t)page[i + 3]) {
			if (!is_unit(page + i) || (page[i + 1] & 0xf) != k->type || !page[i + 3])
				continue;
			write_name(k, page + i + 4, page[i + 3], name);
			break;
		}
	}
}

enum csv_err csv_lu_name(struct csv_bdev *dev, char *name)
{
	uint8_t page[PAGE_MAX] = { 0 };
	struct csv_scsi_cmd cmd = {
		.cdb = { 0x12, 1, PAGE, 0, sizeof(page) },
		.cdb_len = 6,
		.data = page,
		.len = sizeof(page),
	};
	enum csv_err err;

	*name = 0;
	if (!dev->ops->scsi)
		return CSV_OK;
	err = dev->ops->scsi(dev, &cmd);
	if (err)
		return err == CSV_UNREACH ? err : CSV_OK;
	if (cmd.status == CSV_SAM_GOOD)
		csv_lu_parse(page, cmd.moved < sizeof(page) ? cmd.moved : sizeof(page), name);
	return CSV_OK;
}
