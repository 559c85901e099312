/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The keys for TLS on QEMU's migration stream.
 *
 * All nodes share one key. A QEMU never gets it, because its guest or its user may be hostile. It gets a key that is
 * derived from the shared one and the VM's name, and that is useless for the migration of any other VM.
 */
#ifndef CSV_LIB_TLS_H
#define CSV_LIB_TLS_H

#include <stdint.h>

#include "csv/err.h"
#include "lib/vm/vmfile.h"

#define CSV_TLS_KEY_FILE "/etc/csvfs/tls/keys.psk"
#define CSV_TLS_USER "csvfs"
/* The address of an incoming VM that requires TLS is "tls:IP:PORT". No QEMU accepts that, so no old source sends to it. */
#define CSV_TLS_SCHEME "tls:"
#define CSV_TLS_FINGERPRINT_SIZE 17

struct csv_tls {
	bool on;	 /* [migration] tls = yes */
	uint8_t key[64]; /* padded with zeros */
};

/* Reads csvfs.conf and, if TLS is on, the key. After an error the caller must not migrate. */
enum csv_err csv_tls_load(struct csv_tls *tls, struct csv_why *why);
/* Hexadecimal digits by which nodes compare their keys. */
void csv_tls_fingerprint(const struct csv_tls *tls, char text[CSV_TLS_FINGERPRINT_SIZE]);
/*
 * Writes the directory that QEMU's tls-creds-psk reads, with the key of one VM. Its parent admits only root, so QEMU
 * must get it as a descriptor. run_dir NULL: CSV_RUN_DIR or /run/csvfs.
 */
enum csv_err csv_tls_export(const struct csv_tls *tls, const char *run_dir, const char *vm, char dir[CSV_VM_PATH_MAX],
			    struct csv_why *why);

#endif
