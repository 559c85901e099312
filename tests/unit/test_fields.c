/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Each field of each structure on the LUN: FORMAT.md says where it lies, a wrong value in it is found and mended,
 * and where nobody can tell that a value is wrong, nothing is said.  FIELDS=1 prints what is found of each.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#include "fields.h"
#include "findings.h"
#include "fs/disk/geometry.h"
#include "fs/disk/super.h"
#include "lib/base/crc32c.h"
#include "repairs.h"
#include "tools/check/overlay.h"
#include "world.h"
#include "wounds.h"

#define BLOCK CSV_BLOCK_SIZE

static uint8_t page[BLOCK] __attribute__((aligned(4096)));

/* ---- where one of each lies ------------------------------------------------------------- */

/* Offset in the block of what is looked for; *block. */
typedef unsigned (*place_fn)(struct wound_stage *s, uint64_t *block);

static unsigned at_super(struct wound_stage *s, uint64_t *block)
{
	*block = CSV_SB_BLOCK;
	return 0;
}

static unsigned at_copy(struct wound_stage *s, uint64_t *block)
{
	*block = CSV_SB_COPY_BLOCK;
	return 0;
}

static unsigned at_slot(struct wound_stage *s, uint64_t *block)
{
	*block = CSV_SLOT_BLOCK(1);
	return 0;
}

/* The one that was added, whose journal lies in a group. */
static unsigned at_added_slot(struct wound_stage *s, uint64_t *block)
{
	*block = CSV_SLOT_BLOCK(s->sb.slots - 1);
	return 0;
}

static unsigned at_added_jhead(struct wound_stage *s, uint64_t *block)
{
	struct csv_slot slot;

	assert_int_equal(csv_slot_read(s->dev, &s->sb, s->sb.slots - 1, &slot, NULL), CSV_OK);
	*block = slot.journal_start;
	return 0;
}

/* The group that has that journal. */
static unsigned at_journal_group(struct wound_stage *s, uint64_t *block)
{
	at_added_jhead(s, block);
	*block = csv_ag_first(&s->sb, (uint32_t)((*block - s->sb.ag_start) / s->sb.ag_blocks));
	return 0;
}

static unsigned at_orphans(struct wound_stage *s, uint64_t *block)
{
	*block = CSV_ORPHAN_BLOCK(0);
	return 0;
}

static unsigned at_jhead(struct wound_stage *s, uint64_t *block)
{
	*block = CSV_JOURNAL_START;
	return 0;
}

static unsigned at_group(struct wound_stage *s, uint64_t *block)
{
	*block = csv_ag_first(&s->sb, (uint32_t)((s->file.ino - s->sb.ag_start) / s->sb.ag_blocks));
	return 0;
}

static unsigned at_bitmap(struct wound_stage *s, uint64_t *block)
{
	at_group(s, block);
	*block += 1;
	return 0;
}

static unsigned at_chunk(struct wound_stage *s, uint64_t *block)
{
	const struct csv_disk_ag *ag = (const void *)page;
	uint64_t first;

	at_group(s, &first);
	wound_get(s->dev, first, page);
	for (uint32_t i = 0; i < csv_le32_get(ag->mchunks); i++) {
		*block = first + csv_le32_get(ag->mchunk[i].start);
		if (s->file.ino > *block && s->file.ino < *block + s->sb.mchunk_blocks)
			return 0;
	}
	fail_msg("no chunk has the file's inode");
	return 0;
}

#define AT_INODE(name, ref)                                                                                            \
	static unsigned at_##name(struct wound_stage *s, uint64_t *block)                                              \
	{                                                                                                              \
		*block = (ref);                                                                                        \
		return 0;                                                                                              \
	}
AT_INODE(file, s->file.ino)
AT_INODE(other, s->other.ino)
AT_INODE(image, s->image.ino)
AT_INODE(dir, s->dir.ino)
AT_INODE(link, s->link.ino)
AT_INODE(root, s->sb.root_inode)
AT_INODE(nameless, s->orphan.ino)
AT_INODE(lease, s->lease)

#define TREE offsetof(struct csv_disk_inode, tree)

static unsigned at_inner_root(struct wound_stage *s, uint64_t *block)
{
	*block = s->file.ino;
	return TREE;
}

static unsigned at_leaf_root(struct wound_stage *s, uint64_t *block)
{
	*block = s->other.ino;
	return TREE;
}

/* First value of the tree area at `area` in `page`. */
static unsigned first_value(unsigned area)
{
	const struct csv_disk_tree_slot *slot = (const void *)(page + area + sizeof(struct csv_disk_tree_head));

	return area + csv_le16_get(slot->off);
}

static unsigned at_extent(struct wound_stage *s, uint64_t *block)
{
	*block = s->other.ino;
	wound_get(s->dev, *block, page);
	return first_value(TREE);
}

static unsigned at_dirent(struct wound_stage *s, uint64_t *block)
{
	*block = s->sub.ino;
	*block = s->sb.root_inode;
	wound_get(s->dev, *block, page);
	return first_value(TREE);
}

static uint64_t first_child(struct wound_stage *s, struct csv_iref ref)
{
	csv_le64 child;

	wound_get(s->dev, ref.ino, page);
	memcpy(&child, page + first_value(TREE), sizeof(child));
	return csv_le64_get(child);
}

static unsigned at_node(struct wound_stage *s, uint64_t *block)
{
	*block = first_child(s, s->file);
	return 0;
}

static unsigned at_leaf(struct wound_stage *s, uint64_t *block)
{
	*block = first_child(s, s->file);
	return sizeof(struct csv_block_hdr);
}

static unsigned at_leaf_extent(struct wound_stage *s, uint64_t *block)
{
	*block = first_child(s, s->file);
	wound_get(s->dev, *block, page);
	return first_value(sizeof(struct csv_block_hdr));
}

static unsigned at_leaf_dirent(struct wound_stage *s, uint64_t *block)
{
	*block = first_child(s, s->dir);
	wound_get(s->dev, *block, page);
	return first_value(sizeof(struct csv_block_hdr));
}

static const struct place {
	const char *name;
	const struct shape *shape;
	place_fn at;
	const char *bad;     /* the code of a block that is not what it should be */
	const char *touched; /* paths that a repair may change, as world_expect() has them */
} places[] = {
	{ "super", &shape_hdr, at_super, "super-primary", "" },
	{ "super", &shape_super, at_super, "super-primary", "" },
	{ "copy", &shape_hdr, at_copy, "super-copy", "" },
	{ "copy", &shape_super, at_copy, "super-copy", "" },
	{ "slot", &shape_hdr, at_slot, "slot-damaged", "" },
	{ "slot", &shape_slot, at_slot, "slot-damaged", "" },
	{ "added slot", &shape_slot, at_added_slot, "slot-damaged", "" },
	{ "orphans", &shape_hdr, at_orphans, "block-identity", "" },
	{ "orphans", &shape_orphans, at_orphans, "block-identity", "" },
	{ "jhead", &shape_hdr, at_jhead, "journal-damaged", "" },
	{ "jhead", &shape_jhead, at_jhead, "journal-damaged", "" },
	{ "added jhead", &shape_hdr, at_added_jhead, "journal-damaged", "" },
	{ "added jhead", &shape_jhead, at_added_jhead, "journal-damaged", "" },
	{ "journal group", &shape_ag, at_journal_group, "block-identity", "*" },
	{ "group", &shape_hdr, at_group, "block-identity", "*" },
	{ "group", &shape_ag, at_group, "block-identity", "*" },
	{ "bitmap", &shape_hdr, at_bitmap, "block-identity", "" },
	{ "chunk", &shape_hdr, at_chunk, "block-identity", "*" },
	{ "chunk", &shape_mchunk, at_chunk, "block-identity", "*" },
	{ "file", &shape_hdr, at_file, "block-identity", "/file" },
	{ "file", &shape_inode, at_file, "block-identity", "/file" },
	{ "other", &shape_inode, at_other, "block-identity", "/other" },
	{ "image", &shape_inode, at_image, "block-identity", "/disk.vhdx" },
	{ "dir", &shape_inode, at_dir, "block-identity", "*" },
	{ "link", &shape_inode, at_link, "block-identity", "/dir/link" },
	{ "root", &shape_inode, at_root, "block-identity", "*" },
	{ "nameless", &shape_inode, at_nameless, "block-identity", "" },
	{ "lease", &shape_hdr, at_lease, "block-identity", "/disk.vhdx" },
	{ "lease", &shape_lease, at_lease, "block-identity", "/disk.vhdx" },
	{ "inner root", &shape_tree, at_inner_root, "block-identity", "/file" },
	{ "leaf root", &shape_tree, at_leaf_root, "block-identity", "/other" },
	{ "extent", &shape_extent, at_extent, "block-identity", "/other" },
	{ "dirent", &shape_dirent, at_dirent, "block-identity", "*" },
	{ "node", &shape_hdr, at_node, "block-identity", "/file" },
	{ "leaf", &shape_tree, at_leaf, "block-identity", "/file" },
	{ "leaf extent", &shape_extent, at_leaf_extent, "block-identity", "/file" },
	{ "leaf dirent", &shape_dirent, at_leaf_dirent, "block-identity", "*" },
};

/* ---- wrong values -------------------------------------------------------------------------- */

#define WRONGS 8u
#ifdef __SANITIZE_ADDRESS__
#define STEP 5u /* slow: not every image */
#else
#define STEP 1u
#endif

/* Seals with whatever the header says. */
static void seal(uint8_t *block)
{
	static const csv_le32 zero;
	csv_le32 crc;

	memcpy(block + offsetof(struct csv_block_hdr, crc), &zero, sizeof(zero));
	crc = csv_le32_of(csv_crc32c(0, block, BLOCK));
	memcpy(block + offsetof(struct csv_block_hdr, crc), &crc, sizeof(crc));
}

static uint64_t number(const uint8_t *p, unsigned size)
{
	uint64_t v = 0;

	for (unsigned i = size; i-- > 0;)
		v = v << 8 | p[i];
	return v;
}

/* Wrong value `which` in place of the field's; false: it is the right one, or like one before. */
static bool wrong(uint8_t *p, unsigned size, unsigned which)
{
	uint64_t now = number(p, size > 8 ? 8 : size), top = 1ull << ((size > 8 ? 8 : size) * 8 - 1), v;
	const uint64_t to[WRONGS] = { 0, 1, UINT64_MAX, now + 1, now - 1, now ^ top, now << 1, now ^ top >> 1 };
	uint64_t mask = top | (top - 1);

	v = to[which] & mask;
	if (v == now)
		return false;
	for (unsigned i = 0; i < which; i++)
		if ((to[i] & mask) == v)
			return false;
	for (unsigned i = 0; i < size; i++)
		p[i] = i < 8 ? (uint8_t)(v >> 8 * i) : which == 0 ? 0 : which == 2 ? 0xff : p[i];
	return true;
}

/* ---- the breaker --------------------------------------------------------------------------- */

static unsigned tried, images, mended;

static void codes_of(const struct check_seen *seen, char *text, size_t size)
{
	size_t at = 0;

	text[0] = 0;
	for (unsigned c = 0; c < CSV_CHECK_CODE_COUNT; c++) {
		if (seen->code[c] && at < size)
			at += (size_t)snprintf(text + at, size - at, " %s", csv_check_code_name(c));
	}
}

static bool expected(const struct place *p, const struct field *f, const struct check_seen *seen)
{
	for (unsigned c = 0; f->codes && c < CSV_CHECK_CODE_COUNT; c++) {
		const char *code = csv_check_code_name(c);

		if (seen->code[c] && (strstr(f->codes, code) || (*f->codes == '@' && !strcmp(code, p->bad))))
			return true;
	}
	return false;
}

static void mend(struct csv_bdev *dev, const struct place *p, const struct world *before, const char *what)
{
	struct csv_repair_result res;
	struct world after;

	repair_run(dev, &res, what);
	world_take(dev, &after);
	world_expect(before, &after, p->touched, what);
	world_free(&after);
	repair_expect_idle(dev, what);
	mended++;
}

static void break_one(struct wound_stage *s, const struct place *p, const struct field *f, unsigned which,
		      const struct world *before)
{
	struct csv_check_summary sum;
	struct check_seen seen;
	struct csv_bdev *dev;
	char what[128], codes[512];
	uint64_t block;
	unsigned off = p->at(s, &block);

	wound_get(s->dev, block, page);
	if (!wrong(page + off + f->off, f->size, which) || tried++ % STEP)
		return;
	snprintf(what, sizeof(what), "%s: %s.%s wrong %u", p->name, p->shape->name, f->name, which);
	seal(page);
	assert_int_equal(csv_overlay_open(s->dev, &dev), CSV_OK);
	assert_int_equal(csv_bdev_write(dev, block << CSV_BLOCK_SHIFT, page, BLOCK, 0), CSV_OK);
	images++;
	check_run(dev, &seen, &sum);
	codes_of(&seen, codes, sizeof(codes));
	if (getenv("FIELDS"))
		print_message("%-40s %s\n", what, codes);
	if (sum.findings && !expected(p, f, &seen))
		fail_msg("%s: found are%s", what, codes);
	if (!sum.findings && f->codes && !f->some)
		fail_msg("%s: not found", what);
	if (sum.findings)
		mend(dev, p, before, what);
	csv_bdev_close(dev);
}

static void each_field(void **state)
{
	struct world before;
	struct wound_stage s;

	wound_stage_make(&s);
	world_fill(s.dev);
	world_take(s.dev, &before);
	for (size_t i = 0; i < sizeof(places) / sizeof(places[0]); i++)
		for (unsigned k = 0; k < places[i].shape->nfields; k++)
			for (unsigned w = 0; w < WRONGS; w++)
				break_one(&s, &places[i], &places[i].shape->field[k], w, &before);
	print_message("# fields: %u images, damage found and mended in %u\n", images, mended);
	assert_true(mended > 100);
	world_free(&before);
	wound_stage_free(&s);
}

/* ---- docs/internals/FORMAT.md -------------------------------------------------------------------------- */

static char format[1 << 17];

/* Lines of a table as the document has them: "| 64 | 4 | gen | text |". */
struct row {
	unsigned off, size, names;
	char name[8][32];
};

/* False: no row with an offset, or none with one field or more. */
static bool parse_row(const char *line, struct row *row)
{
	char names[256], size[64];
	char *save = NULL;
	int n = 0;

	memset(row, 0, sizeof(*row));
	if (sscanf(line, "| %u | %63[^|]| %255[^|]|%n", &row->off, size, names, &n) != 3 || !n)
		return false;
	row->size = (unsigned)strtoul(size, NULL, 10);
	for (char *p = strtok_r(names, ", ", &save); p && row->names < 8; p = strtok_r(NULL, ", ", &save))
		snprintf(row->name[row->names++], sizeof(row->name[0]), "%.*s", (int)strcspn(p, "["), p);
	return true;
}

/* The first line of a table of a section, or NULL. */
static const char *find_table(const char *section, unsigned table)
{
	char heading[64];
	const char *p, *end;

	snprintf(heading, sizeof(heading), "\n## %s\n", section);
	p = strstr(format, heading);
	if (!p)
		return NULL;
	end = strstr(p + 3, "\n## ");
	for (unsigned i = 0; (p = strstr(p + 1, "\n| ---")) && (!end || p < end); i++)
		if (i == table)
			return strchr(p + 1, '\n') + 1;
	return NULL;
}

static const struct field *field_at(const struct shape *s, const char *name)
{
	for (unsigned i = 0; i < s->nfields; i++)
		if (!strcmp(s->field[i].name, name))
			return &s->field[i];
	return NULL;
}

/* Each row is a field where and as large as the program has it; returns how many fields were named. */
static unsigned compare(const struct shape *s, const char *line)
{
	unsigned named = 0;
	struct row row;

	for (; *line == '|'; line = strchr(line, '\n') + 1) {
		if (!parse_row(line, &row))
			continue;
		for (unsigned i = 0; i < row.names; i++) {
			const struct field *f = field_at(s, row.name[i]);

			if (!f && s == &shape_hdr && !strcmp(row.name[i], "crc"))
				continue;
			if (!f && s == &shape_tree)
				continue; /* its slot */
			if (!f)
				fail_msg("%s: the document has a field %s", s->name, row.name[i]);
			if (f->off != row.off + i * row.size || f->size != row.size)
				fail_msg("%s.%s: %u bytes at %u, the document says %u at %u", s->name, f->name, f->size,
					 f->off, row.size, row.off + i * row.size);
			named++;
		}
	}
	return named;
}

static void format_is_told(void **state)
{
	static const struct shape *const shapes[] = { &shape_hdr,   &shape_super, &shape_slot,	  &shape_orphans,
						      &shape_jhead, &shape_jdesc, &shape_jcommit, &shape_ag,
						      &shape_tree,  &shape_inode, &shape_lease };
	FILE *f = fopen("docs/internals/FORMAT.md", "r");

	assert_non_null(f);
	assert_true(fread(format, 1, sizeof(format) - 1, f) > 1000);
	fclose(f);
	for (size_t i = 0; i < sizeof(shapes) / sizeof(shapes[0]); i++) {
		const struct shape *s = shapes[i];
		const char *table = find_table(s->section, s->table);
		unsigned named, all = s->nfields - (s == &shape_tree ? 3 : 0);

		if (!table)
			fail_msg("the document has no table %u under %s", s->table, s->section);
		named = compare(s, table);
		if (named != all)
			fail_msg("%s: %u fields of %u are in the document", s->name, named, all);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(format_is_told),
		cmocka_unit_test(each_field),
	};

	return cmocka_run_group_tests_name("fields", tests, NULL, NULL);
}
