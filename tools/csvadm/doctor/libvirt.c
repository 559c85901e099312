/* SPDX-License-Identifier: GPL-2.0-or-later */
/* csvadm doctor: the settings of docs/LIBVIRT.md. */
#include <glob.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "lib/host/program.h"
#include "tools/csvadm/doctor/doctor.h"
#include "tools/csvadm/setup/etc.h"

#define QEMU_CONF "/etc/libvirt/qemu.conf"
#define HOOK "/etc/libvirt/hooks/qemu.d/csvfs"
#define AA_HELPER "/etc/apparmor.d/local/usr.lib.libvirt.virt-aa-helper"
#define AA_DAEMON "/etc/apparmor.d/local/usr.sbin.libvirtd"
#define AA_MODULAR "/etc/apparmor.d/local/usr.sbin.virtqemud"
#define RESTART ", and restart libvirtd or virtqemud"

/* The text after the = of the last line that sets `key`, to the end of the file. Empty if no line does. */
static const char *setting(const char *conf, const char *key)
{
	const char *value = "";

	for (const char *p = conf; *p; p += strcspn(p, "\n")) {
		p += strspn(p, " \t\r\n");
		if (strncmp(p, key, strlen(key)) != 0)
			continue;
		p += strlen(key);
		p += strspn(p, " \t");
		if (*p == '=')
			value = p + 1 + strspn(p + 1, " \t");
	}
	return value;
}

static bool is_string(const char *value, const char *text)
{
	return (*value == '"' || *value == '\'') && !strncmp(value + 1, text, strlen(text)) &&
	       value[1 + strlen(text)] == *value;
}

/* Whether `dir` is the first `length` bytes of `parent`, or lies below them. */
static bool is_within(const char *dir, const char *parent, size_t length)
{
	while (length && parent[length - 1] == '/')
		length--;
	return !strncmp(dir, parent, length) && (!dir[length] || dir[length] == '/');
}

static bool file_contains(const char *path, const char *part)
{
	char *text;
	bool found = !csv_etc_read(path, &text, NULL, NULL) && text && strstr(text, part);

	free(text);
	return found;
}

static bool has_domain_on_volume(const struct csv_doctor *d)
{
	bool found = false;
	glob_t domains;

	if (glob("/etc/libvirt/qemu/*.xml", 0, NULL, &domains))
		return false;
	for (size_t i = 0; i < domains.gl_pathc; i++)
		for (void *dir = json_object_iter(d->dirs); dir && !found; dir = json_object_iter_next(d->dirs, dir))
			found = file_contains(domains.gl_pathv[i], json_object_iter_key(dir));
	globfree(&domains);
	return found;
}

/* libvirt's version as 1000 * major + minor, from the name of its library. 0: unknown. */
static unsigned long libvirt_version(void)
{
	unsigned long version = 0;
	glob_t found;

	glob("/usr/lib/*/libvirt.so.0.*", 0, NULL, &found);
	glob("/usr/lib64/libvirt.so.0.*", GLOB_APPEND, NULL, &found);
	if (found.gl_pathc)
		version = strtoul(strstr(found.gl_pathv[0], ".so.0.") + strlen(".so.0."), NULL, 10);
	globfree(&found);
	return version;
}

static void check_plugin(struct csv_doctor *d, const char *conf)
{
	const char *user = setting(conf, "user");
	glob_t found;

	if (!is_string(setting(conf, "lock_manager"), "csv")) {
		csv_finding(d, has_domain_on_volume(d) ? CSV_ERROR : CSV_WARNING, "lock-manager",
			    "add lock_manager = \"csv\" to " QEMU_CONF RESTART,
			    "libvirt does not use csvfs's lock manager, which domains on a volume need");
		return;
	}
	glob("/usr/lib/*/libvirt/lock-driver/csv.so", 0, NULL, &found);
	glob("/usr/lib*/libvirt/lock-driver/csv.so", GLOB_APPEND, NULL, &found);
	if (found.gl_pathc)
		csv_finding(d, CSV_FINE, "lock-manager", NULL, "libvirt is set to use csvfs's lock manager");
	else
		csv_finding(d, CSV_ERROR, "lock-manager", "reinstall csvfs",
			    "csv.so is not in libvirt's lock-driver directory");
	globfree(&found);
	if (access(HOOK, X_OK))
		csv_finding(d, CSV_ERROR, "hook", "reinstall csvfs" RESTART, HOOK " is missing or not executable");
	if (*setting(conf, "dynamic_ownership") == '0' && !is_string(user, "root") && !is_string(user, "+0"))
		csv_finding(d, CSV_WARNING, "ownership",
			    "when all nodes run this version of csvfs, remove the line" RESTART,
			    "dynamic_ownership = 0 in " QEMU_CONF " makes snapshots fail");
}

/* libvirt ignores the list from the first path that does not exist. */
static bool is_shared(const char *list, const char *dir)
{
	char path[PATH_MAX];

	for (const char *p = list; *p && *p != ']' && *list == '['; p += *p != 0) {
		if (*p == '#')
			p += strcspn(p, "\n");
		if (*p != '"' && *p != '\'')
			continue;
		snprintf(path, sizeof(path), "%.*s", (int)(strchrnul(p + 1, *p) - p - 1), p + 1);
		if (access(path, F_OK))
			return false;
		if (is_within(dir, path, strlen(path)))
			return true;
		p = strchrnul(p + 1, *p);
	}
	return false;
}

/* The helper's own profile allows these directories. A local rule begins with a path and a wildcard. */
static bool apparmor_allows(const char *dir)
{
	static const char *const defaults[] = { "/media", "/mnt", "/opt", "/srv" };
	bool allowed = false;
	char *rules;

	for (size_t i = 0; i < sizeof(defaults) / sizeof(defaults[0]); i++)
		allowed = allowed || is_within(dir, defaults[i], strlen(defaults[i]));
	csv_etc_read(AA_HELPER, &rules, NULL, NULL);
	for (const char *p = rules; p && *p; p += strcspn(p, "\n")) {
		p += strspn(p, " \t\r\n\"");
		allowed = allowed || (*p == '/' && p[strcspn(p, "*\n")] == '*' && is_within(dir, p, strcspn(p, "*")));
	}
	free(rules);
	return allowed;
}

static void check_apparmor(struct csv_doctor *d)
{
	char fix[PATH_MAX + 160], launcher[PATH_MAX];

	if (!file_contains("/sys/module/apparmor/parameters/enabled", "Y"))
		return;
	for (void *i = json_object_iter(d->dirs); i; i = json_object_iter_next(d->dirs, i)) {
		const char *dir = json_object_iter_key(i);

		snprintf(fix, sizeof(fix),
			 "add the line `\"%s/**\" rk,` to " AA_HELPER ", and run systemctl reload apparmor", dir);
		if (!apparmor_allows(dir))
			csv_finding(d, CSV_WARNING, "apparmor", fix,
				    "AppArmor keeps libvirt from reading backing files on %s", dir);
	}
	csv_find_program("csv-vm-launch", launcher);
	snprintf(fix, sizeof(fix), "add the line `%s PUx,` to " AA_DAEMON ", and run systemctl reload apparmor",
		 launcher);
	if (strncmp(launcher, "/usr/sbin/", strlen("/usr/sbin/")) != 0 && !file_contains(AA_DAEMON, launcher) &&
	    !file_contains(AA_MODULAR, launcher))
		csv_finding(d, CSV_WARNING, "apparmor", fix, "AppArmor keeps libvirtd from running %s", launcher);
}

void csv_doctor_libvirt(struct csv_doctor *d)
{
	unsigned long version = libvirt_version();
	char *conf;

	csv_etc_read(QEMU_CONF, &conf, NULL, NULL);
	if (!conf) {
		csv_finding(d, CSV_FINE, "installed", NULL, "libvirt is not set up, and csvadm vm does not need it");
		return;
	}
	if (version && (version < 9000 || version >= 12000))
		csv_finding(d, CSV_WARNING, "version", "use libvirt 9.0 to 11.x",
			    "libvirt %lu.%lu has not been tested with csvfs", version / 1000, version % 1000);
	check_plugin(d, conf);
	for (void *i = json_object_iter(d->dirs); i && version >= 10009; i = json_object_iter_next(d->dirs, i))
		if (!is_shared(setting(conf, "shared_filesystems"), json_object_iter_key(i)))
			csv_finding(d, CSV_WARNING, "shared-filesystems",
				    "list it in shared_filesystems in " QEMU_CONF
				    ", with only paths that exist" RESTART,
				    "libvirt does not know that %s is shared, so migrations need --unsafe",
				    json_object_iter_key(i));
	check_apparmor(d);
	free(conf);
}
