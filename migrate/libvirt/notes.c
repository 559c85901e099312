/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "migrate/libvirt/notes.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/base/clock.h"
#include "lib/base/files.h"
#include "migrate/libvirt/hook.h"

#define ID_SIZE 33	/* with its zero byte */
#define WATCHER_MS 2000 /* A watcher that has died costs this once. */

bool csv_domain_note_path(const struct csv_domain *dom, const char *kind, char path[CSV_VM_PATH_MAX])
{
	return csv_vm_path(csv_domain_run_dir(dom), dom->vm, kind, path);
}

static int open_note(char path[CSV_VM_PATH_MAX])
{
	const int flags = O_RDWR | O_APPEND | O_CREAT | O_CLOEXEC;
	int fd = open(path, flags, 0600);

	if (fd >= 0 || errno != ENOENT)
		return fd;
	*strrchr(path, '/') = 0;
	mkdir(path, 0755);
	path[strlen(path)] = '/';
	return open(path, flags, 0600);
}

void csv_domain_note(const struct csv_domain *dom, const char *kind, bool holds)
{
	char path[CSV_VM_PATH_MAX];
	int fd;

	if (!csv_domain_note_path(dom, kind, path))
		return;
	if (!holds)
		unlink(path);
	else if ((fd = open_note(path)) >= 0)
		close(fd);
}

static bool ends_with_id(int log, char id[ID_SIZE])
{
	off_t at = lseek(log, 0, SEEK_END) - ID_SIZE;
	char before = 0;

	if (at < 0 || (at > 0 && pread(log, &before, 1, at - 1) != 1) || pread(log, id, ID_SIZE, at) != ID_SIZE)
		return false;
	return !before && !id[ID_SIZE - 1] && strspn(id, "0123456789abcdef") == ID_SIZE - 1;
}

/* Our caller has the domain's job, so libvirt cannot set an id now.  It has stored each earlier one in this file. */
static bool is_still_queued(const struct csv_domain *dom, const char *id)
{
	csv_line_each(l, "/run/libvirt/qemu/%s.xml", dom->name) {
		if (strstr(l.text, id))
			return false;
		if (!strcmp(l.text, "</domstatus>\n"))
			return true;
	}
	return false;
}

/* If the file system is full, the log is emptied, which also ends the present run. */
void csv_domain_note_resume(const struct csv_domain *dom)
{
	char path[CSV_VM_PATH_MAX], id[ID_SIZE];
	size_t size = strlen(dom->disk[0]) + 1;
	int log = csv_domain_note_path(dom, CSV_VM_RUNS, path) ? open_note(path) : -1;
	uint64_t deadline = csv_mono_ms() + WATCHER_MS;
	bool watched;

	if (log < 0)
		return;
	watched = ends_with_id(log, id);
	if (!watched || !is_still_queued(dom, id)) {
		if (write(log, dom->disk[0], size) != (ssize_t)size && ftruncate(log, 0))
			perror(path);
		/* The watcher has the lock until libvirt has queued the new id. */
		while (watched && (!ends_with_id(log, id) || flock(log, LOCK_SH | LOCK_NB)) && csv_mono_ms() < deadline)
			poll(NULL, 0, 1);
		flock(log, LOCK_UN); /* A child of libvirtd may have inherited the descriptor. */
	}
	close(log);
}

/* libvirt replaces the file by a rename, so a link keeps its content. */
bool csv_domain_keep_status(const struct csv_domain *dom)
{
	char status[PATH_MAX], kept[PATH_MAX];

	snprintf(status, sizeof(status), "/run/libvirt/qemu/%s.xml", dom->name);
	snprintf(kept, sizeof(kept), "/run/libvirt/qemu/%s.past/%020llu", dom->name, (unsigned long long)csv_mono_ns());
	if (!link(status, kept))
		return true;
	if (errno != ENOENT) /* The directory comes with the first watcher. */
		perror(kept);
	return false;
}

static bool status_has(const struct csv_domain *dom, const char *line_start, const char *attribute)
{
	csv_line_each(l, "/run/libvirt/qemu/%s.xml", dom->name) {
		if (!strncmp(l.text, line_start, strlen(line_start)))
			return strstr(l.text, attribute);
	}
	return false;
}

/* A snapshot detaches files too.  Its guest may be frozen, and libvirt unplugs nothing meanwhile. */
void csv_domain_note_detach(const struct csv_domain *dom)
{
	char message[CSV_HOOK_MESSAGE_MAX];

	if (!csv_domain_keep_status(dom) || !dom->ndisks || status_has(dom, "  <job ", " async='snapshot'"))
		return;
	if (!csv_domain_run_hook(dom, "detach", "end", message))
		fprintf(stderr, "%s\n", message);
}

/* A guest that runs has passed this check, and a commit may attach a base before the watcher has removed the list. */
const char *csv_domain_bare_base(const struct csv_domain *dom)
{
	char path[CSV_VM_PATH_MAX];

	if (!csv_domain_note_path(dom, CSV_VM_BASES, path))
		return NULL;
	CSV_RECORD_EACH(base, 0, "%s", path) {
		for (unsigned i = 0; i < dom->ndisks; i++)
			if (!strcmp(base.text, dom->disk[i]) && !status_has(dom, "<domstatus ", " state='running'"))
				return dom->disk[i];
	}
	return NULL;
}
