/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The header of a qcow2 image, and QEMU's json: names.  A user can write both, and root reads them. */
#include <ctype.h>
#include <endian.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "tests/fuzz/fuzz.h"
#include "vm/qcow2.h"

#define HEAD 65536u   /* the parser reads so much */
#define L1_MAX 65536u /* bytes: a larger table would only make an input slow */

/* The first byte of an input.  A long image has a second copy of the input, which ends where the parser's buffer does.
 */
enum { AS_NAME, AS_IMAGE, AS_LONG_IMAGE, FORMS };

static void check_name(const char *name)
{
	struct csv_arena arena = { 0 };
	uint64_t limit = UINT64_MAX;
	const char *file = csv_qemu_file_name(&arena, name, &limit);

	CSV_ASSERT(limit <= INT64_MAX);
	if (file == name) {
		CSV_ASSERT(limit == 0);
	} else {
		CSV_ASSERT(!strncmp(name, "json:", 5) && strlen(file) < strlen(name));
		for (; *file; file++)
			CSV_ASSERT(!iscntrl((unsigned char)*file));
	}
	csv_arena_free(&arena);
}

static void check_header(const struct csv_vm_resolver *r, const struct csv_qcow2 *q)
{
	CSV_ASSERT(r->err == CSV_OK ? !r->problem : r->err == CSV_INVAL && *r->problem);
	CSV_ASSERT(q->size <= INT64_MAX && q->backing_limit <= INT64_MAX);
	if (q->backing)
		CSV_ASSERT(strlen(q->backing) < 1024 && strncmp(q->backing, "/proc/", 6) != 0 &&
			   strncmp(q->backing, "/dev/fd", 7) != 0);
}

static void check_image(const uint8_t *data, size_t len, bool is_long)
{
	struct csv_vm_entry entry = { .name = "fuzz.qcow2", .fd = memfd_create("csv-fuzz-qcow2", MFD_CLOEXEC) };
	const struct csv_vm_file file = { .entry = &entry, .may_open = true };
	struct csv_vm_resolver r = { 0 };
	struct csv_qcow2 q;

	CSV_ASSERT(entry.fd >= 0 && write(entry.fd, data, len) == (ssize_t)len);
	if (is_long)
		CSV_ASSERT(pwrite(entry.fd, data, len, (off_t)(HEAD - len)) == (ssize_t)len);
	CSV_ASSERT(fstat(entry.fd, &entry.is.st) == 0);
	snprintf(entry.handle, sizeof(entry.handle), "/proc/self/fd/%d", entry.fd);
	q = csv_qcow2_read(&r, &file, "disk");
	check_header(&r, &q);
	if (len < 4 || memcmp(data, "QFI\xfb", 4) != 0)
		CSV_ASSERT(r.err && !q.size && !q.backing);
	if (q.l1_size <= L1_MAX && csv_qcow2_holds_data(&file, &q))
		CSV_ASSERT(q.l1_size && q.l1_offset < (uint64_t)entry.is.st.st_size);
	csv_arena_free(&r.arena);
	close(entry.fd);
}

static void run(const uint8_t *data, size_t len)
{
	char name[FUZZ_MAX];

	if (!len || len > FUZZ_MAX)
		return;
	if (data[0] % FORMS != AS_NAME) {
		check_image(data + 1, len - 1, data[0] % FORMS == AS_LONG_IMAGE);
		return;
	}
	memcpy(name, data + 1, len - 1);
	name[len - 1] = 0;
	check_name(name);
}

/* ---- sound inputs ---- */

static const struct seed {
	uint8_t form;
	const char *name; /* by itself, or of the backing file */
	uint32_t version;
	const char *format; /* of the backing file */
} seeds[] = {
	{ AS_NAME,
	  "json:{\"driver\": \"raw\", \"size\": 1048576, \"file\": {\"driver\": \"file\", \"filename\": \"/a\"}}" },
	{ AS_NAME,
	  "json:{\"driver\": \"raw\", \"offset\": \"0\", \"size\": \"512\", \"backing\": {\"driver\": \"file\", "
	  "\"filename\": \"b\\u00e4\\n\"}}" },
	{ AS_IMAGE, "", 3, "" },
	{ AS_IMAGE, "base.raw", 2, "raw" },
	{ AS_IMAGE, "/proc/self/fd/3", 3, "qcow2" },
	{ AS_IMAGE, "json:{\"driver\": \"file\", \"size\": 512, \"filename\": \"base.vhd\"}", 3, "raw" },
	{ AS_LONG_IMAGE, "base.qcow2", 3, "qcow2" },
};

static void put32(uint8_t *to, size_t value)
{
	memcpy(to, &(uint32_t){ htobe32((uint32_t)value) }, 4);
}

/* QEMU's docs/interop/qcow2: the header, an unknown extension, that of the format, their end, and the name. */
static size_t make_image(const struct seed *s, uint8_t *image)
{
	size_t extensions = s->version == 2 ? 72 : 104, name = extensions + 40, len = name + strlen(s->name);
	size_t copy = s->form == AS_LONG_IMAGE ? HEAD - len : 0;

	memset(image, 0, len);
	memcpy(image, (const uint8_t[]){ 'Q', 'F', 'I', 0xfb }, 4);
	put32(image + 4, s->version);
	put32(image + 12, *s->name ? copy + name : 0);
	put32(image + 16, strlen(s->name));
	put32(image + 28, 1u << 30); /* the size */
	put32(image + 36, 2);	     /* entries of the L1 table */
	put32(image + 44, 48);	     /* its offset */
	if (s->version > 2)
		put32(image + 100, copy + extensions);
	put32(image + extensions, 0x6803f857);
	put32(image + extensions + 4, 3);
	put32(image + extensions + 16, 0xe2792aca);
	put32(image + extensions + 20, strlen(s->format));
	memcpy(image + extensions + 24, s->format, strlen(s->format));
	memcpy(image + name, s->name, strlen(s->name));
	return len;
}

static size_t seed(unsigned i, uint8_t *data)
{
	if (i >= sizeof(seeds) / sizeof(seeds[0]))
		return 0;
	data[0] = seeds[i].form;
	if (seeds[i].form != AS_NAME)
		return 1 + make_image(&seeds[i], data + 1);
	memcpy(data + 1, seeds[i].name, strlen(seeds[i].name));
	return 1 + strlen(seeds[i].name);
}

const struct fuzz_target fuzz_qcow2 = { "qcow2", run, seed };
