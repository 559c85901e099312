/* SPDX-License-Identifier: GPL-2.0-or-later */
/* csvadm doctor: the checkpoints that no backup needs.  The checks themselves are in vm/manage/doctor.py. */
#include "lib/text/json.h"
#include "tools/csvadm/doctor/doctor.h"
#include "tools/csvadm/vm/helper.h"

/* An error that the helper reports is no finding: a node that makes no backups may lack their packages. */
void csv_doctor_backups(struct csv_doctor *d)
{
	struct csv_call quiet = *d->call;
	json_auto_t *answer = NULL;
	const json_t *finding;
	size_t i;

	if (csv_vm_ask_helper(&quiet, CSV_WORDS("--manage", "doctor", "{}", ""), &answer) && !answer)
		csv_finding(d, CSV_WARNING, "backup-checkpoint", "check that the storage of the backups responds",
			    "cannot examine the checkpoints of backups: %s", quiet.why.text);
	json_array_foreach(json_object_get(answer, "findings"), i, finding)
	{
		csv_finding(d, CSV_WARNING, "backup-checkpoint", csv_json_text(finding, "fix"), "%s",
			    csv_json_text(finding, "message"));
	}
}
