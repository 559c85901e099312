/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "migrate/libvirt/inherited.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "csv/attributes.h"
#include "lib/base/files.h"
#include "lib/lock/lock_use.h"
#include "lib/vm/helpers.h"
#include "lib/vm/image.h"
#include "migrate/libvirt/notes.h"

#define NAME_BYTES (1ll << 62) /* far beyond any disk's end, where each VM's name has a byte */
#define TPM_STATES "/var/lib/libvirt/swtpm"
#define TPM_PIDS "/run/libvirt/qemu/swtpm"

/* Each domain locks its byte before it looks for another holder, so of two that start together at most one runs. */
enum csv_err csv_domain_lock_shared(const struct csv_domain *dom, bool arrives, struct csv_why *why)
{
	for (unsigned i = 0; i < dom->ndisks; i++) {
		struct flock byte = { .l_type = F_RDLCK,
				      .l_start = NAME_BYTES + (off_t)csv_res_vm(dom->vm).id,
				      .l_len = 1 };
		struct csv_ioctl_image image;
		int fd;

		if (csv_image_ask(dom->disk[i], CSV_IMAGE_INFO, &image, NULL) == CSV_INVAL)
			continue;
		fd = open(dom->disk[i], O_RDONLY);
		if (fd < 0 || fcntl(fd, F_OFD_SETLK, &byte))
			return csv_fail(why, csv_err_from_errno(errno), "", "cannot lock %.160s: %m", dom->disk[i]);
		byte.l_type = F_WRLCK;
		if (!arrives && (fcntl(fd, F_OFD_GETLK, &byte) || byte.l_type != F_UNLCK))
			return csv_fail(why, CSV_BUSY, "see csvadm vm list, and stop it there or migrate it",
					"VM %s runs on another node, and uses %.100s", dom->vm, dom->disk[i]);
	}
	return CSV_OK;
}

static bool has_argument(pid_t pid, const char *start)
{
	csv_argument_each(a, pid)
		if (!strncmp(a.text, start, strlen(start)))
			return true;
	return false;
}

/* libvirt shortens a domain's name for the pid file, so the process is known by its state's folder. */
pid_t csv_domain_find_tpm(const struct csv_domain *dom, char lock[PATH_MAX])
{
	static const char *const versions[] = { "tpm2", "tpm1.2" };
	char argument[128], pid[32];
	struct csv_ioctl_image image;

	for (size_t i = 0; i < sizeof(versions) / sizeof(versions[0]); i++) {
		const char *folder = argument + strlen("dir=");

		snprintf(argument, sizeof(argument), "dir=" TPM_STATES "/%s/%s", dom->uuid, versions[i]);
		snprintf(lock, PATH_MAX, "%s/.lock", folder);
		if (csv_image_ask(lock, CSV_IMAGE_INFO, &image, NULL))
			continue;
		csv_dir_each(e, TPM_PIDS)
			if (strstr(e.name, "-swtpm.pid") && csv_read_line(pid, sizeof(pid), TPM_PIDS "/%s", e.name) &&
			    has_argument((pid_t)strtol(pid, NULL, 10), argument))
				return (pid_t)strtol(pid, NULL, 10);
	}
	return 0;
}

/*
 * swtpm opens the file only when its guest starts or arrives.  An open descriptor shows the handoff that it will.  A
 * file that an older release uses on another node cannot be marked, and then libvirt's migration fails as it did there.
 */
enum csv_err csv_domain_hold_tpm(const struct csv_domain *dom, char lock[PATH_MAX], struct csv_why *why)
{
	char value[32 + CSV_VMNAME_MAX];
	struct csv_ioctl_image image;
	struct stat folder;

	if (!csv_image_ask(lock, CSV_IMAGE_INFO, &image, NULL) && !image.image)
		csv_image_ask(lock, CSV_IMAGE_MARK, &image, NULL);
	if (open(lock, O_RDWR | O_NOFOLLOW) < 0)
		return csv_fail(why, csv_err_from_errno(errno), "stop the domain that uses this TPM",
				"cannot open %.160s: %m", lock);
	*strrchr(lock, '/') = 0;
	if (stat(lock, &folder) ||
	    setxattr(lock, CSV_XATTR_NEEDED_ALL, value,
		     (size_t)snprintf(value, sizeof(value), "%llu %s", (unsigned long long)folder.st_ino, dom->vm), 0))
		return csv_fail(why, csv_err_from_errno(errno), "", "cannot protect the TPM state in %.160s: %m", lock);
	return CSV_OK;
}

static bool hand_over(const char *path)
{
	struct sockaddr_un address = { .sun_family = AF_UNIX };
	int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
	char done;
	bool taken;

	if (fd < 0)
		return false;
	snprintf(address.sun_path, sizeof(address.sun_path), "%s", path);
	taken =
	    !connect(fd, (struct sockaddr *)&address, sizeof(address)) && TEMP_FAILURE_RETRY(read(fd, &done, 1)) > 0;
	close(fd);
	return taken;
}

struct uses {
	const char *path;
	unsigned count;
};

static void count_use(void *arg, const struct csv_disk_helper *helper)
{
	struct uses *u = arg;
	char link[64];
	struct stat st, file;

	snprintf(link, sizeof(link), "/proc/%d/fd/%d", (int)helper->pid, helper->image);
	u->count += helper->process >= 0 && !stat(link, &st) && !stat(u->path, &file) && st.st_dev == file.st_dev &&
		    st.st_ino == file.st_ino;
}

enum csv_err csv_domain_check_direct(const struct csv_domain *dom, struct csv_why *why)
{
	for (unsigned i = 0; i < dom->ndisks; i++) {
		struct uses u = { .path = dom->disk[i] };

		csv_disk_helpers_each(csv_domain_run_dir(dom), dom->vm, count_use, &u);
		if (u.count > (dom->socket[i] != NULL))
			return csv_fail(why, CSV_INVAL, "give each disk its own image",
					"%.120s is already a direct disk of %s", dom->disk[i], dom->vm);
	}
	return CSV_OK;
}

enum csv_err csv_domain_open_direct(const struct csv_domain *dom, struct csv_why *why)
{
	for (unsigned i = 0; i < dom->ndisks; i++) {
		if (!dom->socket[i])
			continue;
		if (open(dom->disk[i], O_RDWR | O_DIRECT) < 0)
			return csv_fail(why, csv_err_from_errno(errno), "", "cannot open %.160s: %m", dom->disk[i]);
		if (!hand_over(dom->socket[i]))
			return csv_fail(
			    why, CSV_IO,
			    "install csvfs's hook for libvirt, or see the domain's .err file in /run/csvfs/vm",
			    "nothing serves the socket %.120s", dom->socket[i]);
	}
	return CSV_OK;
}

/* Without the socket, only the watcher holds those descriptors. */
void csv_domain_open_holder(const struct csv_domain *dom)
{
	struct sockaddr_un address = { .sun_family = AF_UNIX };
	char path[CSV_VM_PATH_MAX];
	int fd;

	if (!csv_domain_note_path(dom, CSV_VM_RESTORING, path) || access(path, F_OK) ||
	    !csv_domain_note_path(dom, CSV_VM_HOLDER, path) || strlen(path) >= sizeof(address.sun_path))
		return;
	strcpy(address.sun_path, path);
	unlink(path);
	fd = socket(AF_UNIX, SOCK_DGRAM, 0);
	if (fd >= 0 && (fchmod(fd, 0600) || bind(fd, (struct sockaddr *)&address, sizeof(address))))
		close(fd);
}
