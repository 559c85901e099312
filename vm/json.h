/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The resolver's results as JSON.  man/csv-vm-exec.8.scd describes the stable keys. */
#ifndef CSV_VM_JSON_H
#define CSV_VM_JSON_H

#include <jansson.h>

#include "vm/resolve.h"

/* A string of any bytes, or null for NULL.  Only csv_vm_json_print() can print one that is not UTF-8. */
json_t *csv_vm_json_text(const char *text);
json_t *csv_vm_json_container(const struct csv_vm_entry *entry, const struct csv_vm_container *container);
/* Adds the sections to `out`, and the files and users too if there is no problem. */
void csv_vm_json_describe(struct csv_vm *vm, json_t *out);
/* Prints to standard output.  File names need not be UTF-8, which jansson's own printer would refuse. */
void csv_vm_json_print(json_t *value);

#endif
