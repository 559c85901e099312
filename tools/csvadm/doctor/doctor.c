/* SPDX-License-Identifier: GPL-2.0-or-later */
/* csvadm doctor: runs the checks and prints their findings. */
#include "tools/csvadm/doctor/doctor.h"

#include <limits.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "lib/text/json.h"
#include "tools/csvadm/csvadm.h"
#include "tools/csvadm/output/text.h"
#include "tools/csvadm/vm/guests.h"
#include "tools/csvadm/vm/ha.h"
#include "tools/csvadm/vm/inventory.h"

void csv_finding(struct csv_doctor *d, enum csv_verdict verdict, const char *check, const char *fix, const char *fmt,
		 ...)
{
	static const char *const words[] = { [CSV_FINE] = "ok", [CSV_WARNING] = "warning", [CSV_ERROR] = "error" };
	json_t *finding = json_object();
	char message[1024];
	va_list ap;

	va_start(ap, fmt);
	vsnprintf(message, sizeof(message), fmt, ap);
	va_end(ap);
	csv_out_str(finding, "status", words[verdict]);
	csv_out_str(finding, "area", d->area);
	csv_out_str(finding, "check", check);
	csv_out_message(finding, "message", message);
	csv_out_message(finding, "fix", fix);
	json_array_append_new(d->findings, finding);
	d->count[verdict]++;
}

bool csv_doctor_in_path(const char *program)
{
	char path[PATH_MAX];

	if (strchr(program, '/'))
		return !access(program, X_OK);
	for (const char *dir = getenv("PATH"); dir && *dir; dir += strspn(dir, ":")) {
		int length = (int)strcspn(dir, ":");

		snprintf(path, sizeof(path), "%.*s/%s", length, dir, program);
		if (!access(path, X_OK))
			return true;
		dir += length;
	}
	return false;
}

static void print_line(const char *status, const char *area, const char *text)
{
	csv_text_paragraph(text, (size_t)printf("%-8s %-8s ", status, area));
}

/* A table would cut the sentences off. */
static void print_text(const struct csv_doctor *d)
{
	json_t *finding;
	size_t i;

	json_array_foreach(d->findings, i, finding)
	{
		print_line(csv_json_text(finding, "status"), csv_json_text(finding, "area"),
			   csv_json_text(finding, "message"));
		if (*csv_json_text(finding, "fix"))
			print_line("", "  fix:", csv_json_text(finding, "fix"));
	}
	printf("errors: %u, warnings: %u\n", d->count[CSV_ERROR], d->count[CSV_WARNING]);
}

static void examine_guests(struct csv_doctor *d)
{
	struct csv_guests guests;

	csv_guests_read(d->call->run_dir, NULL, &guests);
	for (const struct csv_guest *g = guests.at; g < guests.at + guests.count; g++) {
		struct csv_why why;
		enum csv_guest_health health = csv_guest_judge(g->name, g->manager, g->state, &why);

		if (health)
			csv_finding(d, health == CSV_GUEST_FAILED ? CSV_ERROR : CSV_WARNING, "guest", why.hint, "%s",
				    why.text);
		else if (!*g->state)
			csv_finding(
			    d, CSV_WARNING, "guest",
			    "wait for its migration or move, disconnect its monitor's client, or check its volume",
			    "cannot tell whether the guest of %s runs, because its QEMU is busy", g->name);
		for (const struct csv_stall *disk = g->disks.at; disk < g->disks.at + g->disks.count; disk++)
			csv_finding(d, CSV_ERROR, "direct-disk", disk->fix, "%s: %s", g->name, disk->text);
	}
	csv_guests_free(&guests);
}

/* A check that reads the volumes would wait for one that is not online. */
static bool can_read_volumes(const struct csv_doctor *d)
{
	const json_t *volumes = json_object_get(d->status, "volumes");

	for (size_t i = 0; i < json_array_size(volumes); i++)
		if (!csv_json_is(json_array_get(volumes, i), "state", "online"))
			return false;
	return json_array_size(volumes) && !d->status_error.err &&
	       !json_array_size(json_object_get(d->status, "waiting_for"));
}

static void examine_folders(struct csv_doctor *d)
{
	struct csv_call quiet = *d->call;
	json_auto_t *renamed = NULL;
	struct csv_inventory inv;

	csv_inventory_read_prompt_volumes(&quiet, &inv);
	renamed = csv_inventory_find_renamed(&inv);
	for (size_t i = 0; i < json_array_size(renamed); i++)
		csv_finding(d, CSV_WARNING, "folder", CSV_RENAMED_HINT, CSV_RENAMED,
			    csv_json_text(json_array_get(renamed, i), "definition"));
	csv_inventory_free(&inv);
}

/* The checks themselves are in ha/doctor.py. */
static void examine_ha(struct csv_doctor *d)
{
	json_t *answer, *finding;
	struct csv_why why;
	size_t i;

	csv_why_init(&why);
	answer = csv_ha_examine(&why);
	if (why.err)
		csv_finding(d, CSV_ERROR, "pacemaker", "see Pacemaker's log", "%s", why.text);
	json_array_foreach(json_object_get(answer, "findings"), i, finding)
	{
		const char *status = csv_json_text(finding, "status");
		enum csv_verdict verdict = !strcmp(status, "error") ? CSV_ERROR : CSV_WARNING;

		csv_finding(d, !strcmp(status, "ok") ? CSV_FINE : verdict, csv_json_text(finding, "check"),
			    csv_json_string(finding, "fix"), "%s", csv_json_text(finding, "message"));
	}
	json_decref(answer);
}

static void examine(struct csv_doctor *d, char *const luns[], int count)
{
	struct csv_call status;
	struct csv_why why;

	csv_run(d->call, &status, CSV_WORDS("status"));
	d->status = status.result;
	d->status_error = status.why;
	d->area = "node";
	csv_why_init(&why);
	if (csv_setup_load(&d->setup, &why) && why.err != CSV_TIMEOUT)
		csv_finding(d, CSV_ERROR, "configuration", *why.hint ? why.hint : "correct the file", "%s", why.text);
	csv_doctor_node(d);
	d->area = "cluster";
	csv_doctor_cluster(d);
	csv_doctor_proxmox(d);
	d->area = "volume";
	csv_doctor_logins(d);
	csv_doctor_volumes(d);
	csv_doctor_proxmox_storages(d);
	for (int i = 0; i < count; i++)
		csv_doctor_lun(d, luns[i], false);
	d->area = "vm";
	examine_guests(d);
	if (can_read_volumes(d)) {
		examine_folders(d);
		csv_doctor_backups(d);
	}
	d->area = "libvirt";
	csv_doctor_libvirt(d);
	d->area = "ha";
	examine_ha(d);
}

enum csv_err csv_cmd_doctor(struct csv_call *c)
{
	struct csv_doctor d = { .call = c };

	if (geteuid())
		return csv_fail(&c->why, CSV_PERM, "run it as root", "this command needs root");
	d.findings = json_array();
	d.dirs = json_object();
	examine(&d, c->argv + 1, c->argc - 1);
	if (c->json)
		c->result =
		    json_pack("{sb si si sO}", "healthy", !d.count[CSV_ERROR], "errors", (int)d.count[CSV_ERROR],
			      "warnings", (int)d.count[CSV_WARNING], "findings", d.findings);
	else
		print_text(&d);
	c->exit_code = d.count[CSV_ERROR] ? 1 : 0;
	json_decref(d.findings);
	json_decref(d.dirs);
	json_decref(d.status);
	free(d.setup.text);
	return CSV_OK;
}
