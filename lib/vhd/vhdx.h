/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The layout of a VHDX (MS-VHDX 2.2 and 2.6).  The enums are byte offsets. */
#ifndef CSV_LIB_VHD_VHDX_H
#define CSV_LIB_VHD_VHDX_H

#include "lib/vhd/impl.h"

#define VHDX_FILE_TAG "vhdxfile"
#define VHDX_TABLE_LEN (64 * KIB) /* of a region table, and of the metadata table */
#define VHDX_HEADER_OFF(slot) ((1 + (slot)) * 64 * KIB)
#define VHDX_REGIONS_OFF(slot) ((3 + (slot)) * 64 * KIB)
#define VHDX_TABLE_ENTRIES_MAX 2047u
#define VHDX_BLOCK_MAX (256 * MIB)
#define VHDX_CHECKSUM 4 /* its place in a header, a region table and a log entry */

enum {
	HEADER_SEQUENCE = 8,
	HEADER_FILE_WRITE_ID = 16,
	HEADER_DATA_WRITE_ID = 32,
	HEADER_LOG_ID = 48,
	HEADER_LOG_VERSION = 64,
	HEADER_VERSION = 66,
	HEADER_LOG_LEN = 68,
	HEADER_LOG_OFF = 72,
};

enum { REGIONS_COUNT = 8, REGIONS_FIRST = 16 };
enum { REGION_OFF = 16, REGION_LEN = 24, REGION_FLAGS = 28, REGION_SIZE = 32 };
#define VHDX_REGION_REQUIRED 1u

extern const struct csv_vhd_id vhdx_table_region, vhdx_metadata_region;
extern const struct vhd_driver vhdx_driver;

/* The CRC-32C of a structure, with its checksum field taken as zero. */
uint32_t vhdx_checksum(const uint8_t *p, size_t len);
enum csv_err vhdx_load(struct csv_vhd *d, uint64_t file_size, struct csv_why *why);
/* Makes h.vhdx.header durable in both places. */
enum csv_err vhdx_write_headers(struct csv_vhd *d, struct csv_why *why);
/* Changes metadata in the cache.  The next commit writes all such changes in one log entry. */
enum csv_err vhdx_change(struct csv_vhd *d, const uint8_t *data, size_t len, uint64_t off, struct csv_why *why);

/* vhdx_meta.c */
enum csv_err vhdx_meta_load(struct csv_vhd *d, struct csv_why *why);
enum csv_err vhdx_meta_create(struct csv_vhd *d, struct csv_why *why);
/* Gives `d`, which is being written, the items of its child that describe the virtual disk, except the size. */
enum csv_err vhdx_meta_inherit(struct csv_vhd *d, struct csv_vhd *child, struct csv_why *why);
enum csv_err vhdx_set_link(struct csv_vhd *d, const struct csv_vhd_link *link, struct csv_why *why);

/* vhdx_locator.c: the metadata item that names the parent */
#define VHDX_LOCATOR_MAX (32 * KIB) /* bytes that encoding can need */
enum csv_err vhdx_locator_decode(struct csv_vhd *d, const uint8_t *item, size_t len, struct csv_why *why);
size_t vhdx_locator_encode(const struct csv_vhd_link *link, uint8_t *item);

/* vhdx_log.c */
/* Finds the changes that need replay, and lists them in h.vhdx.redo. */
enum csv_err vhdx_log_load(struct csv_vhd *d, struct csv_why *why);
/* Frees that list. */
void vhdx_log_drop(struct csv_vhd *d);
/* Writes them into the file, and empties the log. */
enum csv_err vhdx_log_replay(struct csv_vhd *d, struct csv_why *why);
/* The same, but the log is empty only when the caller has written the headers. */
enum csv_err vhdx_log_apply(struct csv_vhd *d, struct csv_why *why);
enum csv_err vhdx_log_commit(struct csv_vhd *d, struct vhd_batch *b, struct csv_why *why);
/* Empties a log whose entries have all been written in place. */
enum csv_err vhdx_log_close(struct csv_vhd *d, struct csv_why *why);

#endif
