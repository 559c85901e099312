/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The files of Proxmox VE's VMs, as its storage plugin has declared them (docs/internals/VM.md).  Each function is about
 * the image in r->attr, whose inode is held.
 */
#ifndef CSV_IMAGE_DECLARED_H
#define CSV_IMAGE_DECLARED_H

#include "fs/request/request.h"

/* True: the caller is in the scope of the VM that the image is declared for, and now has that VM's name. */
bool declared_name_caller(struct csv_freq *r);
/* Sets `stores_tpm` and `stranger` of a new handle. */
void declared_describe(struct csv_freq *r, struct csv_handle *h);
/* Whether the image is the cloud-init medium of the VM, whose process `reader` has it open. */
bool declared_is_cloudinit(struct csv_freq *r, const char *vm, uint32_t reader);

#endif
