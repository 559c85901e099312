/* SPDX-License-Identifier: GPL-2.0-or-later */
/* What a logical unit reports of itself: its name (SPC-4 7.8.6, device identification page) and its cache mode. */
#ifndef CSV_LIB_LU_H
#define CSV_LIB_LU_H

#include <stddef.h>
#include <stdint.h>

#include "csv/proto.h"
#include "lib/bdev/bdev.h"
#include "lib/scsi/scsi.h"

/*
 * From page 83h as read, `len` bytes of it: the first designator of the logical unit itself in the order NAA, EUI-64,
 * SCSI name string, T10 vendor id; so all who ask the same unit by whatever path come to the same name.  `name` gets
 * CSV_LU_NAME_SIZE bytes at most, printable; a longer designator is cut.  Empty: the page has none, or is malformed.
 */
void csv_lu_parse(const uint8_t *page, size_t len, char *name);

/*
 * Asks the device.  `name` (CSV_LU_NAME_SIZE bytes) is empty if it has none to tell: a file, a disk that speaks no SCSI, a
 * target without the page.  OK, or UNREACH: not answered.
 */
enum csv_err csv_lu_name(struct csv_bdev *dev, char *name);

enum csv_mode_bit { CSV_MODE_WCE, CSV_MODE_TAS };
#define CSV_MODE_NO_PAGE (-1)
#define CSV_MODE_UNKNOWN (-2) /* no answer now */

/* A bit in the data of MODE SENSE (6): 0, 1 or CSV_MODE_NO_PAGE. */
int csv_mode_bit(const uint8_t *data, size_t len, enum csv_mode_bit bit);
/* Asks the device for it, and waits. */
int csv_lu_mode_bit(struct csv_bdev *dev, enum csv_mode_bit bit);
int csv_port_mode_bit(struct csv_scsi_port *port, enum csv_mode_bit bit);

/* Asks the device, waits, and records the answer in dev->cache_mode. */
enum csv_cache_mode csv_lu_cache_mode(struct csv_bdev *dev);

#endif
