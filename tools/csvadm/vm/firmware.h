/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Finds UEFI firmware by the descriptors that QEMU defines for this purpose (docs/interop/firmware.json there). */
#ifndef CSV_TOOLS_VM_FIRMWARE_H
#define CSV_TOOLS_VM_FIRMWARE_H

#include <limits.h>

#include "csv/err.h"

struct csv_firmware {
	char code[PATH_MAX], variables[PATH_MAX];
};

/* With `secure_boot`, the variables hold Microsoft's keys. */
enum csv_err csv_firmware_find(bool secure_boot, struct csv_firmware *found, struct csv_why *why);

#endif
