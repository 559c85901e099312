/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The layout of a VHD (Virtual Hard Disk Image Format Specification 1.0).  The enums are byte offsets. */
#ifndef CSV_LIB_VHD_VHD1_H
#define CSV_LIB_VHD_VHD1_H

#include "lib/vhd/impl.h"

#define VHD1_FOOTER_TAG "conectix"
#define VHD1_HEADER_TAG "cxsparse"
#define VHD1_VERSION 0x00010000u
#define VHD1_HEADER_LEN 1024u
#define VHD1_NAME_LEN 512u
#define VHD1_LOCATORS 8u
#define VHD1_FIXED 2u
#define VHD1_DYNAMIC 3u
#define VHD1_DIFFERENCING 4u

enum {
	FOOTER_FEATURES = 8,
	FOOTER_VERSION = 12,
	FOOTER_HEADER_OFF = 16,
	FOOTER_TIME = 24,
	FOOTER_CREATOR = 28,
	FOOTER_CREATOR_VERSION = 32,
	FOOTER_CREATOR_OS = 36,
	FOOTER_ORIGINAL_SIZE = 40,
	FOOTER_SIZE = 48,
	FOOTER_GEOMETRY = 56,
	FOOTER_TYPE = 60,
	FOOTER_CHECKSUM = 64,
	FOOTER_ID = 68,
};

enum {
	DYNAMIC_NEXT_OFF = 8,
	DYNAMIC_TABLE_OFF = 16,
	DYNAMIC_VERSION = 24,
	DYNAMIC_ENTRIES = 28,
	DYNAMIC_BLOCK_SIZE = 32,
	DYNAMIC_CHECKSUM = 36,
	DYNAMIC_PARENT_ID = 40,
	DYNAMIC_PARENT_TIME = 56,
	DYNAMIC_PARENT_NAME = 64,
	DYNAMIC_LOCATORS = 576,
};

enum { LOCATOR_SPACE = 4, LOCATOR_LEN = 8, LOCATOR_OFF = 16, LOCATOR_SIZE = 24 };

extern const struct vhd_driver vhd1_driver;

/* The one's complement of the sum of all bytes outside the checksum at `field`. */
uint32_t vhd1_checksum(const uint8_t *p, size_t len, size_t field);
/* Reads the place of the footer, whatever it holds. */
enum csv_err vhd1_read_footer(struct csv_vhd *d, uint64_t file_size, uint8_t footer[VHD_SECTOR], uint64_t *off,
			      struct csv_why *why);
enum csv_err vhd1_load(struct csv_vhd *d, uint64_t file_size, struct csv_why *why);
/* Writes the dynamic header at `off`, and then makes both footers point to it. */
enum csv_err vhd1_switch_header(struct csv_vhd *d, uint64_t off, struct csv_why *why);

/* ---- vhd1_xen.c: only vhd1_xen_reorder() needs a VHD of Xen, and the others do nothing for another disk ---- */

bool vhd1_is_xen(const struct csv_vhd *d);
/* The bytes that must follow a table of so many entries. */
uint64_t vhd1_batmap_len(const struct csv_vhd *d, uint64_t entries);
/* The last step of loading. */
enum csv_err vhd1_batmap_load(struct csv_vhd *d, struct csv_why *why);
/* Follows vhd_table_extend(), with the table's new place and length. */
enum csv_err vhd1_batmap_extend(struct csv_vhd *d, uint64_t table_off, uint64_t entries, struct csv_why *why);
/* Marks all full blocks of a settled file that the engine has created. */
enum csv_err vhd1_batmap_rebuild(struct csv_vhd *d, struct csv_why *why);
/* Whether the file has its batmap, and all its headers before the first block. */
enum csv_err vhd1_xen_accepts(struct csv_vhd *d, bool *accepts, struct csv_why *why);
/* Makes that true.  The caller drops the head afterwards. */
enum csv_err vhd1_xen_reorder(struct csv_vhd *d, struct csv_why *why);

#endif
