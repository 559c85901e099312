/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "vm/qcow2.h"

#include <ctype.h>
#include <fcntl.h>
#include <jansson.h>
#include <string.h>
#include <sys/param.h>

#include "lib/base/log.h"
#include "lib/text/json.h"
#include "lib/text/number.h"
#include "lib/vm/qcow2_header.h"

#define BACKING_FORMAT 0xe2792acau /* a header extension */
#define HEAD_MAX 65536u		   /* bytes: all that is needed lies before this offset */
#define V2_END 72u		   /* where the extensions of version 2 begin */
#define HEADER_LENGTH 100u	   /* the offset of the field that says so in version 3 */

struct head {
	union {
		struct csv_qcow2_header h;
		uint8_t bytes[HEAD_MAX];
	};
	size_t length;
};

/* QEMU writes a number as a number or as a string.  A missing one is 0. */
static bool get_number(const json_t *node, const char *key, uint64_t *number)
{
	const json_t *value = json_object_get(node, key);

	*number = (uint64_t)json_integer_value(value);
	if (json_is_string(value))
		return csv_number(json_string_value(value), 0, INT64_MAX, number);
	return !value || (json_is_integer(value) && *number <= INT64_MAX);
}

static const char *bottom_file(const json_t *node)
{
	for (const char *driver; (driver = csv_json_string(node, "driver"));) {
		uint64_t offset;

		if (!strcmp(driver, "file"))
			return csv_json_string(node, "filename");
		if (!get_number(node, "offset", &offset) || offset)
			break;
		node = json_object_get(node, json_object_get(node, "file") ? "file" : "backing");
	}
	return NULL;
}

const char *csv_qemu_file_name(struct csv_arena *arena, const char *name, uint64_t *limit)
{
	json_t *root = strncmp(name, "json:", 5) != 0 ? NULL : json_loads(name + 5, 0, NULL);
	const char *file = bottom_file(root);
	bool usable = file && get_number(root, "size", limit);

	for (const char *c = file; usable && *c; c++)
		usable = !iscntrl((unsigned char)*c);
	if (usable)
		name = csv_arena_printf(arena, "%s", file);
	else
		*limit = 0;
	json_decref(root);
	return name;
}

static uint64_t field(const struct head *head, uint64_t offset, unsigned size)
{
	uint64_t value = 0;

	CSV_ASSERT(offset + size <= HEAD_MAX);
	for (unsigned i = 0; i < size; i++)
		value = value << 8 | head->bytes[offset + i];
	return value;
}

/* The format of a backing file is never guessed, because a guest could forge a header in a raw one. */
static bool states_format(const struct head *head, const char *format)
{
	uint64_t at = be32toh(head->h.version) >= 3 ? field(head, HEADER_LENGTH, 4) : V2_END;

	while (at + 8 <= head->length && field(head, at, 4)) {
		uint64_t length = field(head, at + 4, 4);

		if (field(head, at, 4) == BACKING_FORMAT)
			return length == strlen(format) && at + 8 + length <= head->length &&
			       !memcmp(head->bytes + at + 8, format, length);
		at += 8 + (length + 7) / 8 * 8;
	}
	return false;
}

static void read_backing(struct csv_vm_resolver *r, const struct head *head, struct csv_qcow2 *q, const char *where)
{
	uint64_t offset = be64toh(head->h.name_offset), length = be32toh(head->h.name_length);
	const char *name;

	if (!offset)
		return;
	if (!length || length > CSV_QCOW2_NAME_MAX || offset > head->length || offset + length > head->length ||
	    memchr(head->bytes + offset, 0, length)) {
		csv_vm_problem(r, CSV_INVAL, "%s: the name of its backing file is damaged", where);
		return;
	}
	q->backing_is_qcow2 = states_format(head, "qcow2");
	if (!q->backing_is_qcow2 && !states_format(head, "raw"))
		csv_vm_problem(
		    r, CSV_INVAL,
		    "%s: does not say that its backing file is raw or qcow2; qemu-img rebase -u -F FORMAT does", where);
	name = csv_arena_printf(&r->arena, "%.*s", (int)length, (const char *)head->bytes + offset);
	q->backing = csv_qemu_file_name(&r->arena, name, &q->backing_limit);
	if (strncmp(q->backing, "/proc/", 6) != 0 && strncmp(q->backing, "/dev/fd", 7) != 0)
		return;
	csv_vm_problem(r, CSV_INVAL,
		       "%s: names its backing file by a descriptor; set the real name with qemu-img rebase -u -F %s -b "
		       "FILE",
		       where, q->backing_is_qcow2 ? "qcow2" : "raw");
	q->backing = NULL;
}

/* Returns the number of bytes, which is less than `size` only at the end of the file, or -1 with errno. */
static ssize_t read_at(const struct csv_vm_file *file, uint8_t *buffer, size_t size, uint64_t offset)
{
	int fd = open(file->entry->handle, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
	ssize_t n = fd < 0 ? -1 : 1;
	size_t done = 0;

	CSV_ASSERT(file->may_open);
	while (n > 0 && done < size && (n = pread(fd, buffer + done, size - done, (off_t)(offset + done))) > 0)
		done += (size_t)n;
	if (fd >= 0)
		close(fd);
	return n < 0 ? -1 : (ssize_t)done;
}

bool csv_qcow2_looks_unused_as_raw(const struct csv_vm_file *file)
{
	uint8_t sector[512];

	return read_at(file, sector, sizeof(sector), 0) == sizeof(sector) && !memcmp(sector, CSV_QCOW2_MAGIC, 4) &&
	       memcmp(sector + 510, "\x55\xaa", 2) != 0;
}

struct csv_qcow2 csv_qcow2_read(struct csv_vm_resolver *r, const struct csv_vm_file *file, const char *where)
{
	struct csv_qcow2 q = { 0 };
	struct head head = { .bytes = { 0 } };
	ssize_t length;

	where = csv_arena_printf(&r->arena, "%s: '%.200s'", where, file->entry->name);
	length = read_at(file, head.bytes, HEAD_MAX, 0);
	if (length < 0) {
		csv_vm_problem(r, CSV_IO, "%s: %m", where);
		return q;
	}
	head.length = (size_t)length;
	if (memcmp(head.bytes, CSV_QCOW2_MAGIC, 4) != 0) {
		csv_vm_problem(r, CSV_INVAL, "%s: not a qcow2 image", where);
		return q;
	}
	if (csv_qcow2_incompatible(&head.h) & CSV_QCOW2_EXTERNAL_DATA)
		csv_vm_problem(r, CSV_INVAL, "%s: external data files are not supported", where);
	q.size = be64toh(head.h.size) & INT64_MAX;
	q.l1_offset = be64toh(head.h.l1_offset);
	q.l1_size = (uint64_t)be32toh(head.h.l1_entries) * 8;
	read_backing(r, &head, &q, where);
	return q;
}

bool csv_qcow2_holds_data(const struct csv_vm_file *file, const struct csv_qcow2 *header)
{
	size_t size = MIN(header->l1_size, CSV_QCOW2_L1_MAX * sizeof(uint64_t));
	struct csv_arena arena = { 0 };
	uint8_t *table = csv_arena_alloc(&arena, size);
	bool found = header->l1_offset < (uint64_t)file->entry->is.st.st_size &&
		     read_at(file, table, size, header->l1_offset) < 0;

	for (size_t i = 0; i < size && !found; i++)
		found = table[i];
	csv_arena_free(&arena);
	return found;
}
