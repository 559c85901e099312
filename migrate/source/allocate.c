/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Proxmox VE gives swtpm a qcow2 image through the FUSE export of a qemu-storage-daemon.  The destination's daemon
 * reads the image's tables when the migration begins, and never again.  The source's swtpm still writes at the
 * switch-over.  If that allocates, as the first write after a snapshot does, the destination's write then ruins the
 * image.
 *
 * So the state is written once before the destination may open the image.  Later writes then leave the L1 table alone,
 * which is the only table that the destination has read by then.
 *
 * QEMU's export has one buffer for all requests, so two writes at the same time mix their data up (seen with QEMU 7.2).
 * Therefore each page is written alone, and swtpm is stopped meanwhile.  ptrace(2) lets it continue if we are killed.
 */
#include "migrate/source/allocate.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/ptrace.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "lib/vm/monitor.h"

#define STATE_MAX (1u << 20) /* swtpm keeps its states at the start of the file, and they are much smaller */

/* swtpm maps the same page.  One without data holds no state. */
static bool rewrite_page(unsigned char *page, size_t length)
{
	if (!*page && !memcmp(page, page + 1, length - 1))
		return true;
	*(volatile unsigned char *)page = *page;
	return !msync(page, length, MS_SYNC);
}

static bool rewrite_file(int fd)
{
	size_t page = (size_t)getpagesize(), size;
	unsigned char *map;
	bool stored = true;
	struct stat st;

	if (fstat(fd, &st))
		return false;
	size = st.st_size < STATE_MAX ? (size_t)st.st_size : STATE_MAX;
	map = mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
	if (map == MAP_FAILED)
		return false;
	for (size_t at = 0; at < size && stored; at += page)
		stored = rewrite_page(map + at, size - at < page ? size - at : page);
	munmap(map, size);
	return stored;
}

static enum csv_err rewrite(pid_t swtpm, const char *path, struct csv_why *why)
{
	char inside[CSV_MONITOR_PATH_SIZE + 32];
	enum csv_err err = CSV_OK;
	int fd;

	snprintf(inside, sizeof(inside), "/proc/%d/root%s", (int)swtpm, path);
	fd = open(inside, O_RDWR | O_CLOEXEC | O_NOFOLLOW);
	if (fd < 0 || !rewrite_file(fd))
		err = csv_fail(why, CSV_IO, "", "cannot write the TPM's state %s: %s", path, strerror(errno));
	if (fd >= 0)
		close(fd);
	return err;
}

enum csv_err csv_allocate_tpm(pid_t swtpm, struct csv_why *why)
{
	char path[CSV_MONITOR_PATH_SIZE];
	enum csv_err err;
	int status;

	if (!csv_tpm_state_of(swtpm, path))
		return CSV_OK;
	if (ptrace(PTRACE_SEIZE, swtpm, NULL, NULL) || ptrace(PTRACE_INTERRUPT, swtpm, NULL, NULL) ||
	    waitpid(swtpm, &status, __WALL) < 0)
		return csv_fail(why, CSV_IO, "", "cannot pause swtpm to protect its qcow2 image: %s; convert it to raw",
				strerror(errno));
	err = rewrite(swtpm, path, why);
	/* If a signal has stopped it first, it must still get that signal. */
	ptrace(PTRACE_DETACH, swtpm, NULL, WIFSTOPPED(status) && !(status >> 16) ? (long)WSTOPSIG(status) : 0l);
	return err;
}
