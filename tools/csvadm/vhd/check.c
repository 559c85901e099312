/* SPDX-License-Identifier: GPL-2.0-or-later */
/* csvadm vhd check: reads the headers and tables of a disk and of all its parents, and changes nothing. */
#include "tools/csvadm/csvadm.h"
#include "tools/csvadm/vhd/chain.h"
#include "tools/csvadm/vhd/format.h"

struct findings {
	json_t *list;
	const char *path; /* of the layer that is being checked */
	uint64_t errors, unused;
	struct csv_why first; /* the first error */
};

static void note_finding(void *arg, enum csv_vhd_severity severity, const char *text)
{
	struct findings *found = arg;
	json_t *row = json_object();

	csv_out_str(row, "path", found->path);
	csv_out_str(row, "severity", severity == CSV_VHD_ERROR ? "error" : "note");
	csv_out_message(row, "text", text);
	json_array_append_new(found->list, row);
	if (severity == CSV_VHD_ERROR)
		csv_fail(&found->first, CSV_DAMAGED, "", "%s", text);
}

static enum csv_err check_layer(struct csv_vhd *disk, unsigned layer, struct findings *found, struct csv_why *why)
{
	struct csv_vhd_report report = { .finding = note_finding, .arg = found };
	struct csv_vhd_info info;
	enum csv_err err = csv_vhd_info(disk, layer, &info, why);

	if (err)
		return err;
	found->path = info.path;
	err = csv_vhd_check(disk, layer, &report, why);
	found->errors += report.errors;
	if (!layer)
		found->unused = report.unused_bytes;
	return err;
}

static enum csv_err check(struct csv_call *c, struct csv_chain *chain)
{
	struct findings found = { .list = json_array() };
	enum csv_err err = CSV_OK;

	csv_why_init(&found.first);
	for (unsigned layer = 0; !err && layer < csv_vhd_depth(chain->disk); layer++)
		err = check_layer(chain->disk, layer, &found, &c->why);
	if (err) {
		json_decref(found.list);
		return err;
	}
	c->result = json_object();
	csv_out_str(c->result, "path", c->what);
	json_object_set_new(c->result, "clean", json_boolean(!found.errors));
	csv_out_u64(c->result, "layers", csv_vhd_depth(chain->disk));
	csv_out_u64(c->result, "errors", found.errors);
	csv_out_u64(c->result, "unused_bytes", found.unused);
	json_object_set_new(c->result, "findings", found.list);
	if (found.errors)
		return csv_fail(&c->why, CSV_DAMAGED, "restore it from a backup", "the disk is damaged: %s",
				found.first.text);
	return CSV_OK;
}

enum csv_err csv_cmd_vhd_check(struct csv_call *c)
{
	enum csv_vhd_format format;
	const char *given = csv_value(c, "--format");
	struct csv_chain chain;
	enum csv_err err;

	c->what = csv_format_operand(c->argv[1]);
	err = csv_format_choose(c, c->what, "--format", given, false, &format);
	if (err)
		return err;
	if (format == CSV_VHD_RAW)
		return csv_fail(&c->why, CSV_INVAL, "give a VHD or VHDX", "a raw disk has nothing to check");
	err = csv_chain_open(&chain, c->what, format, 0, &c->why);
	return err ? err : csv_chain_close(&chain, check(c, &chain), &c->why);
}
