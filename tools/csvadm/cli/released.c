/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/cli/released.h"

#include <string.h>

#include "tools/csvadm/csvadm.h"

/* The commands and options that each release added. Never change a row. A new option needs none until its release. */
/* clang-format off */
static const struct addition {
	enum csv_release release;
	const char *command, *options;
} additions[] = {
	/* ---- 0.1.0 ---- */
	{ CSV_RELEASE_0_1, "", "json,config,run-dir,timeout,help" },
	{ CSV_RELEASE_0_1, "status", "" },
	{ CSV_RELEASE_0_1, "node list", "" },
	{ CSV_RELEASE_0_1, "node drain", "" },
	{ CSV_RELEASE_0_1, "node undrain", "" },
	{ CSV_RELEASE_0_1, "node fence", "yes" },
	{ CSV_RELEASE_0_1, "node rejoin", "" },
	{ CSV_RELEASE_0_1, "lun check", "destructive" },
	{ CSV_RELEASE_0_1, "format", "name,cluster,slots,journal,force,takeover" },
	{ CSV_RELEASE_0_1, "mount", "" },
	{ CSV_RELEASE_0_1, "umount", "" },
	{ CSV_RELEASE_0_1, "volume list", "" },
	{ CSV_RELEASE_0_1, "volume info", "" },
	{ CSV_RELEASE_0_1, "volume label", "" },
	{ CSV_RELEASE_0_1, "volume grow", "" },
	{ CSV_RELEASE_0_1, "volume slots", "add" },
	{ CSV_RELEASE_0_1, "volume freeze", "timeout" },
	{ CSV_RELEASE_0_1, "volume thaw", "" },
	{ CSV_RELEASE_0_1, "volume new-uuid", "" },
	{ CSV_RELEASE_0_1, "check", "repair,online,progress-fd" },
	{ CSV_RELEASE_0_1, "migrate", "to,check,dry-run,override,max-blackout,uri,definition" },
	{ CSV_RELEASE_0_1, "migrate history", "vm" },
	{ CSV_RELEASE_0_1, "vhd create", "size,type" },
	{ CSV_RELEASE_0_1, "vhd info", "" },
	{ CSV_RELEASE_0_1, "vhd mark", "" },
	{ CSV_RELEASE_0_1, "vhd unmark", "" },
	{ CSV_RELEASE_0_1, "disk register", "volume,name" },
	{ CSV_RELEASE_0_1, "disk list", "volume,name" },
	{ CSV_RELEASE_0_1, "disk unregister", "volume,name" },
	{ CSV_RELEASE_0_1, "lock list", "inode" },
	{ CSV_RELEASE_0_1, "lock dump", "" },
	{ CSV_RELEASE_0_1, "handle list", "vm" },
	{ CSV_RELEASE_0_1, "handoff prepare", "to,vm,pid,definition,launch,uri" },
	{ CSV_RELEASE_0_1, "handoff commit", "within" },
	{ CSV_RELEASE_0_1, "handoff abort", "" },
	{ CSV_RELEASE_0_1, "handoff takeback", "" },
	{ CSV_RELEASE_0_1, "handoff finish", "" },
	{ CSV_RELEASE_0_1, "handoff status", "" },
	/* ---- 0.2.0 ---- */
	{ CSV_RELEASE_0_2, "", "version" },
	{ CSV_RELEASE_0_2, "top", "interval,count" },
	{ CSV_RELEASE_0_2, "metrics", "output" },
	{ CSV_RELEASE_0_2, "node reload", "" },
	{ CSV_RELEASE_0_2, "cluster init", "address,migration-address,name" },
	{ CSV_RELEASE_0_2, "cluster join", "address,migration-address,name" },
	{ CSV_RELEASE_0_2, "cluster leave", "local" },
	{ CSV_RELEASE_0_2, "cluster remove", "" },
	{ CSV_RELEASE_0_2, "cluster peer", "" },
	{ CSV_RELEASE_0_2, "doctor", "" },
	{ CSV_RELEASE_0_2, "volume add", "options" },
	{ CSV_RELEASE_0_2, "volume remove", "" },
	{ CSV_RELEASE_0_2, "mount", "options" },
	{ CSV_RELEASE_0_2, "volume sync", "" },
	{ CSV_RELEASE_0_2, "vm create", "import,disk,template,size,iso,bridge,memory,cpus,vnc,accel,volume" },
	{ CSV_RELEASE_0_2, "vm start", "" },
	{ CSV_RELEASE_0_2, "vm stop", "timeout,force,all" },
	{ CSV_RELEASE_0_2, "vm list", "" },
	{ CSV_RELEASE_0_2, "vm show", "" },
	{ CSV_RELEASE_0_2, "vm console", "" },
	{ CSV_RELEASE_0_2, "vm checkpoint", "partial,drop-later,disk" },
	{ CSV_RELEASE_0_2, "vm ha", "" },
	{ CSV_RELEASE_0_2, "vhd create", "parent,shared,block-size,logical-sector-size,physical-sector-size" },
	{ CSV_RELEASE_0_2, "vhd info", "children" },
	{ CSV_RELEASE_0_2, "vhd check", "format" },
	{ CSV_RELEASE_0_2, "vhd convert", "type,parent,block-size,logical-sector-size,physical-sector-size,source-format" },
	{ CSV_RELEASE_0_2, "vhd resize", "size,format" },
	{ CSV_RELEASE_0_2, "vhd compact", "" },
	{ CSV_RELEASE_0_2, "vhd merge", "" },
	{ CSV_RELEASE_0_2, "vhd set-parent", "parent,force" },
	{ CSV_RELEASE_0_2, "vhd share", "format" },
	{ CSV_RELEASE_0_2, "vhd unshare", "" },
	/* ---- 0.3.0 ---- */
	{ CSV_RELEASE_0_3, "cluster witness", "" },
	{ CSV_RELEASE_0_3, "report", "" },
	{ CSV_RELEASE_0_3, "lun check", "takeover" },
	{ CSV_RELEASE_0_3, "format", "no-check,no-clones" },
	{ CSV_RELEASE_0_3, "volume upgrade", "" },
	{ CSV_RELEASE_0_3, "volume usage", "" },
	{ CSV_RELEASE_0_3, "migrate", "bandwidth" },
	{ CSV_RELEASE_0_3, "vm create", "uefi,secure-boot,tpm" },
	{ CSV_RELEASE_0_3, "vm import", "name,switch,bridge,map,libvirt,accel,dry-run" },
	{ CSV_RELEASE_0_3, "vm resume", "" },
	{ CSV_RELEASE_0_3, "vm delete", "yes" },
	{ CSV_RELEASE_0_3, "vm checkpoint", "thin,no-freeze" },
	{ CSV_RELEASE_0_3, "vm clone", "checkpoint,thin,no-freeze,new-tpm" },
	{ CSV_RELEASE_0_3, "vm backup", "full,verify,checkpoint,thin,no-freeze,partial,progress" },
	{ CSV_RELEASE_0_3, "vm restore", "name,volume,check,progress" },
	{ CSV_RELEASE_0_3, "vm move", "volume,progress" },
	{ CSV_RELEASE_0_3, "clone", "thin" },
	{ CSV_RELEASE_0_3, "clone diff", "qcow2" },
};
/* clang-format on */

bool csv_release_has(enum csv_release release, const char *command, const char *option)
{
	for (const struct addition *a = additions; a < additions + sizeof(additions) / sizeof(*a); a++)
		if (a->release <= release && !strcmp(a->command, command) &&
		    (!option || csv_has_word(a->options, option)))
			return true;
	return release == CSV_RELEASE_NEXT;
}
