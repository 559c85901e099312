/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * csv-vm-exec NAME COMMAND [ARGUMENT...]: tells csvlockd that this process, and what it starts, is the VM NAME, then
 * becomes COMMAND.  vm-launch starts QEMU with it, so that the VM has its name before its disks are
 * opened. Without csvlockd (lock=local) there is nobody to tell: COMMAND runs all the same.
 *
 * csv-vm-exec --tls-dir NAME: if this node migrates with TLS, writes the VM's key and prints its directory.
 * csv-vm-exec --scope NAME: moves its parent, which is vm-launch, into a systemd scope for the VM NAME.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/version.h"
#include "lib/client/client.h"
#include "lib/host/scope.h"
#include "lib/vm/badge.h"
#include "lib/vm/tls.h"

#define TELL_MS 10000

static enum csv_err tell(const char *name, struct csv_why *why)
{
	struct csv_msg msg = { .type = CSV_MSG_VM_SET };
	struct csv_client *cl;
	enum csv_err err;

	msg.vm.pid = (uint32_t)getpid();
	strcpy(msg.vm.name, name);
	err = csv_client_admin(NULL, TELL_MS, &cl, NULL, why);
	if (err)
		return err == CSV_NOCLUSTER ? CSV_OK : err;
	err = csv_client_call(cl, &msg, TELL_MS, NULL, NULL, why);
	csv_client_close(cl);
	if (!err)
		csv_badge_wear(name);
	return err;
}

static int print_tls_dir(const char *name)
{
	char dir[CSV_VM_PATH_MAX];
	struct csv_tls tls;
	struct csv_why why;

	csv_why_init(&why);
	if (csv_tls_load(&tls, &why) || (tls.on && csv_tls_export(&tls, NULL, name, dir, &why))) {
		fprintf(stderr, "%s%s%s\n", why.text, *why.hint ? "; " : "", why.hint);
		return csv_err_exit(why.err);
	}
	return tls.on && (puts(dir) < 0 || fflush(stdout));
}

static int scope_parent(const char *name)
{
	struct csv_why why;
	enum csv_err err;

	csv_why_init(&why);
	err = csv_scope_enter(CSV_SCOPE_VM, getppid(), name, &why);
	if (err)
		fprintf(stderr, "csv-vm-exec: warning: %s; %s may be stopped together with the unit that started it\n",
			why.text, name);
	return csv_err_exit(err);
}

int main(int argc, char **argv)
{
	struct csv_why why;
	enum csv_err err;

	csv_version_option("csv-vm-exec", argc, argv);
	if (argc == 3 && !strcmp(argv[1], "--tls-dir"))
		return print_tls_dir(argv[2]);
	if (argc == 3 && !strcmp(argv[1], "--scope"))
		return scope_parent(argv[2]);
	if (argc < 3 || !*argv[1] || strlen(argv[1]) > CSV_VMNAME_MAX) {
		fprintf(stderr, "usage: csv-vm-exec NAME COMMAND [ARGUMENT...]\n");
		return csv_err_exit(CSV_USAGE);
	}
	csv_why_init(&why);
	err = tell(argv[1], &why);
	if (err) {
		fprintf(stderr, "csv-vm-exec: %s: %s\n", argv[1], why.text);
		return csv_err_exit(err);
	}
	execvp(argv[2], argv + 2);
	fprintf(stderr, "csv-vm-exec: %s: %s\n", argv[2], strerror(errno));
	return 1;
}
