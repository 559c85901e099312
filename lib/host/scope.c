/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "lib/host/scope.h"

#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <systemd/sd-bus.h>
#include <systemd/sd-daemon.h>
#include <unistd.h>

#include "lib/base/files.h"

/* The socket that systemctl uses as root. It needs no D-Bus daemon. */
#define MANAGER_ADDRESS "unix:path=/run/systemd/private"
#define ANSWER_US 10000000u
#define MOVE_MS 5000
#define POLL_MS 2
#define UNIT_NAME_SIZE 256

/* Each scope starts `before`, is stopped after it, and is stopped before `after`. */
static const struct {
	const char *prefix, *title, *before, *after;
} kinds[] = {
	[CSV_SCOPE_VOLUME] = { "csvfs", "csvfs on", "csvfs-volumes.target", "csvfs-storage.target" },
	[CSV_SCOPE_VM] = { "csvfs-vm", "VM", "csvfs-vms.service", "csvfs-volumes.target" },
};

static bool cgroup_ends_with(pid_t pid, const char *end)
{
	size_t want = strlen(end);

	csv_line_each(l, "/proc/%d/cgroup", (int)pid) {
		size_t len = strcspn(l.text, "\n");

		if (len >= want && !memcmp(l.text + len - want, end, want))
			return true;
	}
	return false;
}

bool csv_scope_in_mount_unit(void)
{
	return cgroup_ends_with(getpid(), ".mount");
}

/* D-Bus refuses invalid UTF-8, and systemd would expand a percent sign. */
static void make_plain(char *text)
{
	for (; *text; text++)
		if ((unsigned char)*text < ' ' || (unsigned char)*text > '~' || *text == '%')
			*text = '?';
}

/* The instance of csvfs-mounted@.target for a directory, escaped as systemd.unit(5) says. False if it is too long. */
static bool name_mounted_target(const char *dir, char name[UNIT_NAME_SIZE])
{
	static const char plain[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789:_.",
			  end[] = ".target";
	size_t len = (size_t)sprintf(name, "csvfs-mounted@");

	for (const char *p = dir + 1; *p; p++) {
		if (len + 4 + sizeof(end) > UNIT_NAME_SIZE)
			return false;
		if (*p == '/')
			name[len++] = '-';
		else if (strchr(plain, *p) && (*p != '.' || p != dir + 1))
			name[len++] = *p;
		else
			len += (size_t)sprintf(name + len, "\\x%02x", (unsigned char)*p);
	}
	memcpy(name + len, end, sizeof(end));
	return dir[1] != 0;
}

/* Returns a negative errno on failure. The caller closes *bus in any case. */
static int connect_to_systemd(sd_bus **bus)
{
	int res = sd_bus_new(bus);

	if (res >= 0)
		res = sd_bus_set_address(*bus, MANAGER_ADDRESS);
	if (res >= 0)
		res = sd_bus_set_method_call_timeout(*bus, ANSWER_US);
	return res < 0 ? res : sd_bus_start(*bus);
}

/* See StartTransientUnit in org.freedesktop.systemd1(5). Returns a negative errno on failure. */
static int start_unit(enum csv_scope_kind kind, pid_t pid, const char *unit, const char *name, sd_bus_error *error)
{
	char description[200], mounted[UNIT_NAME_SIZE];
	bool has_target = kind == CSV_SCOPE_VOLUME && name_mounted_target(name, mounted);
	sd_bus *bus = NULL;
	int res = connect_to_systemd(&bus);

	snprintf(description, sizeof(description), "%s %.180s", kinds[kind].title, name);
	make_plain(description);
	/* clang-format off */
	if (res >= 0)
		res = sd_bus_call_method(bus, "org.freedesktop.systemd1", "/org/freedesktop/systemd1",
					 "org.freedesktop.systemd1.Manager", "StartTransientUnit", error, NULL,
					 "ssa(sv)a(sa(sv))", unit, "fail", 6,
					 "Description", "s", description,
					 "PIDs", "au", 1, (uint32_t)pid,
					 "Wants", "as", 2, kinds[kind].before, has_target ? mounted : kinds[kind].before,
					 "Before", "as", 1, kinds[kind].before,
					 "After", "as", 1, kinds[kind].after,
					 "CollectMode", "s", "inactive-or-failed",
					 0);
	/* clang-format on */
	sd_bus_close_unref(bus);
	return res;
}

/* The pid that we know means the same process to systemd only in its own PID namespace. */
static bool systemd_is_ours(void)
{
	char name[16];

	return !geteuid() && sd_booted() > 0 && csv_read_line(name, sizeof(name), "/proc/1/comm") &&
	       !strcmp(name, "systemd");
}

bool csv_scope_system_stops(void)
{
	sd_bus *bus = NULL;
	char *state = NULL;
	bool stops = systemd_is_ours() && connect_to_systemd(&bus) >= 0 &&
		     sd_bus_get_property_string(bus, "org.freedesktop.systemd1", "/org/freedesktop/systemd1",
						"org.freedesktop.systemd1.Manager", "SystemState", NULL, &state) >= 0 &&
		     !strcmp(state, "stopping");

	free(state);
	sd_bus_close_unref(bus);
	return stops;
}

enum csv_err csv_scope_enter(enum csv_scope_kind kind, pid_t pid, const char *name, struct csv_why *why)
{
	sd_bus_error error = SD_BUS_ERROR_NULL;
	char unit[48];
	int res;

	if (!systemd_is_ours())
		return CSV_OK;
	snprintf(unit, sizeof(unit), "%s-%d.scope", kinds[kind].prefix, (int)pid);
	res = start_unit(kind, pid, unit, name, &error);
	if (res < 0)
		csv_fail(why, CSV_IO, "", "systemd did not create %s: %s", unit,
			 error.message ? error.message : strerror(-res));
	sd_bus_error_free(&error);
	if (res < 0)
		return CSV_IO;
	for (int ms = 0; !cgroup_ends_with(pid, unit); ms += POLL_MS) {
		if (ms >= MOVE_MS)
			return csv_fail(why, CSV_TIMEOUT, "", "systemd has not started %s yet", unit);
		poll(NULL, 0, POLL_MS);
	}
	return CSV_OK;
}
