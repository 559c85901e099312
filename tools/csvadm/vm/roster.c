/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/vm/roster.h"

#include "tools/csvadm/vm/inventory.h"

enum csv_err csv_roster_answer(struct csv_call *c)
{
	struct csv_inventory inv;
	enum csv_err err = csv_inventory_read(c, NULL, &inv);

	if (!err && inv.cut_off)
		err = csv_fail(&c->why, CSV_NOCLUSTER, "start it",
			       "cannot tell where the VMs run, because csvlockd does not run on this node");
	if (!err)
		c->result = json_pack("{sssOsOsOsO}", "node", inv.self, "vms", inv.vms, "unnamed", inv.unnamed,
				      "volumes", inv.volumes, "offline", inv.offline);
	csv_inventory_free(&inv);
	return err;
}
