/* SPDX-License-Identifier: GPL-2.0-or-later */
/* csvadm doctor: this node's programs and settings. */
#include <libgen.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/bdev/bdev.h"
#include "lib/host/config.h"
#include "lib/host/program.h"
#include "lib/host/statedir.h"
#include "tools/csvadm/doctor/doctor.h"
#include "tools/csvadm/node/child.h"
#include "tools/csvadm/setup/address.h"
#include "tools/csvadm/setup/services.h"

#define OWN_UNIT "/etc/systemd/system/csvlockd.service"
#define AIO_RESERVE 16384 /* with fewer events left, aio_mode() in vm/launch/qemu.py chooses threads */

static void check_programs(struct csv_doctor *d)
{
	static const char *const ours[] = { "csvfs", "csvlockd" };
	const char *qemu = getenv("CSV_QEMU");
	char path[PATH_MAX];

	if (access("/dev/fuse", R_OK | W_OK))
		csv_finding(d, CSV_ERROR, "fuse", "run modprobe fuse", "cannot use /dev/fuse: %m");
	for (size_t i = 0; i < sizeof(ours) / sizeof(ours[0]); i++) {
		csv_find_program(ours[i], path);
		if (!csv_doctor_in_path(path))
			csv_finding(d, CSV_ERROR, "programs", "install the csvfs package", "%s is not installed",
				    ours[i]);
	}
	if (!csv_doctor_in_path(qemu && *qemu ? qemu : "qemu-system-x86_64"))
		csv_finding(d, CSV_WARNING, "qemu", "run apt install qemu-system-x86 qemu-utils",
			    "QEMU is not installed, so this node cannot run VMs");
	else if (access("/dev/kvm", F_OK))
		csv_finding(d, CSV_WARNING, "kvm",
			    "enable virtualization in the firmware, and load kvm_intel or kvm_amd",
			    "there is no /dev/kvm, so VMs are emulated and slow");
	if (!csv_find_hook("vm-launch", path))
		csv_finding(d, CSV_WARNING, "hooks",
			    "reinstall csvfs, and let only root write to the hook and its directory",
			    "%s is missing or unsafe, so VMs cannot migrate to this node", path);
}

/* -1: it cannot be read. */
static long long read_number(const char *path)
{
	FILE *file = fopen(path, "re");
	char line[32];
	long long number;

	if (!file)
		return -1;
	number = fgets(line, sizeof(line), file) ? strtoll(line, NULL, 10) : -1;
	fclose(file);
	return number;
}

void csv_doctor_aio(struct csv_doctor *d)
{
	long long limit = read_number("/proc/sys/fs/aio-max-nr"), used = read_number("/proc/sys/fs/aio-nr");

	if (limit >= 0 && used >= 0 && limit - used < AIO_RESERVE)
		csv_finding(d, CSV_WARNING, "aio", "run sysctl --system, or raise fs.aio-max-nr in /etc/sysctl.d",
			    "%lld of the %lld events of fs.aio-max-nr are in use, so new VMs get slower disks", used,
			    limit);
}

static void on_config_warning(void *d, const char *text)
{
	csv_finding(d, CSV_WARNING, "configuration", "correct or remove the line, and restart csvlockd", "%s", text);
}

/* The fingerprint lets an administrator compare the nodes' keys without showing them. */
static void check_tls_key(struct csv_doctor *d)
{
	char fingerprint[CSV_TLS_FINGERPRINT_SIZE];
	struct csv_why why;
	struct csv_tls tls;

	csv_why_init(&why);
	if (csv_tls_load(&tls, &why)) {
		csv_finding(d, CSV_ERROR, "tls", why.hint, "%s", why.text);
		return;
	}
	csv_tls_fingerprint(&tls, fingerprint);
	csv_finding(d, CSV_FINE, "tls", NULL, "migrations use TLS, with the key fingerprint %s", fingerprint);
}

static void check_migration(struct csv_doctor *d)
{
	const char *fix = "run csvadm cluster init --migration-address ADDRESS";
	struct csv_config config;

	if (csv_config_read(NULL, &config, on_config_warning, d, NULL))
		return; /* loading the setup has reported it */
	if (d->setup.kind == CSV_SETUP_NONE)
		return;
	if (!*config.migration_address)
		csv_finding(d, CSV_WARNING, "migration-address", fix,
			    "no migration address is set, so csvadm migrate cannot bring VMs here");
	else if (!csv_address_is_local(config.migration_address, NULL))
		csv_finding(d, CSV_ERROR, "migration-address", fix,
			    "the migration address %s is not an address of this node", config.migration_address);
	else
		csv_finding(d, CSV_FINE, "migration-address", NULL, "the migration address is %s",
			    config.migration_address);
	if (config.migration_tls)
		check_tls_key(d);
	else
		csv_finding(
		    d, CSV_WARNING, "tls",
		    "run csvadm cluster init on one node and cluster join on the others, or set [migration] tls = yes",
		    "migrations are neither encrypted nor authenticated");
}

static void check_enabled(struct csv_doctor *d, const char *service)
{
	char fix[64];

	snprintf(fix, sizeof(fix), "run systemctl enable %s", service);
	if (csv_child_check((const char *[]){ "systemctl", "--quiet", "is-enabled", service, NULL }, "", NULL))
		csv_finding(d, CSV_WARNING, "boot", fix, "%s is not enabled at boot", service);
}

/* With a prefix that systemd does not search, make install puts a link to PREFIX/lib/systemd/system there. */
static bool unit_is_hidden(void)
{
	char installed[PATH_MAX + 64], program[PATH_MAX];
	struct stat own, ours;

	csv_find_program("csvlockd", program);
	snprintf(installed, sizeof(installed), "%s/../lib/systemd/system/csvlockd.service", dirname(program));
	return !stat(OWN_UNIT, &own) &&
	       (stat(installed, &ours) || own.st_dev != ours.st_dev || own.st_ino != ours.st_ino);
}

void csv_doctor_node(struct csv_doctor *d)
{
	char initiator[224], path[CSV_STATE_PATH_MAX];

	csv_initiator_name(initiator, sizeof(initiator));
	csv_finding(d, CSV_FINE, "initiator", NULL, "the iSCSI initiator name is %s", initiator);
	check_programs(d);
	csv_doctor_aio(d);
	check_migration(d);
	if (csv_has_systemd() && d->setup.kind != CSV_SETUP_NONE) {
		check_enabled(d, "corosync");
		check_enabled(d, "csvlockd");
		if (d->setup.file.has_witness)
			check_enabled(d, "corosync-qdevice");
	}
	if (unit_is_hidden())
		csv_finding(d, CSV_WARNING, "unit",
			    "remove the file, and run systemctl daemon-reload and systemctl reenable csvlockd",
			    OWN_UNIT " hides the unit that csvfs installs");
	if (!access(csv_state_path(CSV_STATE_DRAINED, path), F_OK))
		csv_finding(d, CSV_WARNING, "drained", "run csvadm node undrain",
			    "this node is drained, and starts no VMs");
}
