/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Extended attributes of a folder that say which of its files a VM needs while it runs.  The value is "INODE VM", with
 * the folder's own inode number, so that a copy of the folder is not protected.
 */
#ifndef CSV_NEEDED_H
#define CSV_NEEDED_H

/* Followed by the name of a file, such as a definition.  The file may be replaced, but must not lose its name. */
#define CSV_NEEDED_FILE "trusted.csvfs.needed."
/* Only the VM may remove or replace any file of the folder, which holds the state of its TPM. */
#define CSV_NEEDED_ALL "trusted.csvfs.needed"

#endif
