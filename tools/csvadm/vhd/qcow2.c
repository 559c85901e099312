/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The header is described in QEMU's docs/interop/qcow2. A user may have written it, so no name in it is followed. */
#include "tools/csvadm/vhd/qcow2.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/base/reserve.h"
#include "lib/base/try.h"
#include "lib/vm/qcow2_header.h"
#include "tools/csvadm/node/child.h"
#include "tools/csvadm/vhd/format.h"
#include "tools/csvadm/vhd/guard.h"
#include "tools/csvadm/vm/resize.h"
#include "tools/csvadm/volume/clones.h"

/* fdisk adds a partition table to an image that a guest uses as a raw disk, and leaves the header in place. */
bool csv_qcow2_is_meant(const char *path, const char *given)
{
	struct csv_format_guess guess;
	char real[PATH_MAX];

	if (given)
		return !strcasecmp(given, CSV_QCOW2);
	return realpath(path, real) && csv_format_has_suffix(real, "." CSV_QCOW2) &&
	       !csv_format_guess(real, &guess, NULL) && !memcmp(guess.head, CSV_QCOW2_MAGIC, 4) &&
	       memcmp(guess.head + 510, "\x55\xaa", 2) != 0;
}

enum csv_err csv_qcow2_size(const struct csv_chain *file, uint64_t *size, struct csv_why *why)
{
	struct csv_qcow2_header h;
	ssize_t length = pread(csv_vhd_file_fd(file->top.file), &h, sizeof(h), 0);

	if (length < 0)
		return csv_fail(why, csv_err_from_errno(errno), "", "cannot read the file: %m");
	if (length < (ssize_t)sizeof(h) || memcmp(h.magic, CSV_QCOW2_MAGIC, sizeof(h.magic)) != 0)
		return csv_fail(why, CSV_INVAL, "leave out --format, or correct it", "the file is not a qcow2 image");
	if (csv_qcow2_incompatible(&h) & CSV_QCOW2_EXTERNAL_DATA)
		return csv_fail(why, CSV_INVAL, "if you trust the image, use qemu-img resize",
				"the image has an external data file, which would be changed too");
	*size = be64toh(h.size);
	return CSV_OK;
}

/* The guard knows who uses a disk. */
static enum csv_err explain_failure(const char *path, const char *said, struct csv_why *why)
{
	const char *cause = strrchr(said, ':');
	struct csv_vhd_file *f;

	TRY(csv_guard_open(path, true, &f, why));
	f->ops->close(f);
	return csv_fail(why, strstr(said, strerror(ENOSPC)) ? CSV_NOSPC : CSV_IO,
			"check the volume's free space, and the image with qemu-img check",
			"qemu-img cannot enlarge the image: %s", cause ? cause + 1 + (cause[1] == ' ') : said);
}

/*
 * qemu-img takes the lease and the locks itself. It gets the file that was checked, and runs as its owner, who could
 * still add an external data file to the header.
 */
static enum csv_err grow_stopped(const struct csv_chain *file, uint64_t size, bool reserves, struct csv_why *why)
{
	enum { SETPRIV_WORDS = 4 };
	char user[32], image[128], bytes[24];
	const char *argv[] = { "setpriv",
			       user,
			       "--regid=65534",
			       "--clear-groups",
			       "qemu-img",
			       "resize",
			       reserves ? "--preallocation=falloc" : "--preallocation=off",
			       image,
			       bytes,
			       NULL };
	int inherited = dup(csv_vhd_file_fd(file->top.file));
	struct csv_child child = { 0 };
	struct stat st;
	enum csv_err err;

	if (inherited < 0 || fstat(inherited, &st)) {
		err = csv_fail(why, csv_err_from_errno(errno), "", "cannot pass the file to qemu-img: %m");
	} else {
		snprintf(user, sizeof(user), "--reuid=%u", st.st_uid);
		snprintf(image, sizeof(image),
			 "json:{\"driver\":\"qcow2\",\"backing\":null,"
			 "\"file\":{\"driver\":\"file\",\"filename\":\"/proc/self/fd/%d\"}}",
			 inherited);
		snprintf(bytes, sizeof(bytes), "%" PRIu64, size);
		err = csv_child_run(!geteuid() && st.st_uid ? argv : argv + SETPRIV_WORDS, &child, why);
	}
	if (inherited >= 0)
		close(inherited);
	return err || !child.status ? err : explain_failure(file->path, child.last, why);
}

enum csv_err csv_qcow2_grow(struct csv_call *c, const struct csv_chain *file, const struct csv_vm_target *vm,
			    uint64_t size)
{
	bool reserved = csv_space_of(csv_vhd_file_fd(file->top.file)) != CSV_SPACE_THIN;
	uint64_t old;

	if (!vm && reserved && !csv_qcow2_size(file, &old, NULL) && size > old &&
	    !csv_may_fit(csv_vhd_file_fd(file->top.file), size - old))
		return csv_fail(&c->why, CSV_NOSPC, "free some space, or choose a smaller size",
				"the volume has no room to reserve the new size");
	if (!vm)
		return grow_stopped(file, size, reserved, &c->why);
	TRY(csv_vm_resize(c, vm, file, CSV_QCOW2, size));
	if (reserved)
		csv_warning(c, "the new space is not reserved, because QEMU cannot do that for a running guest");
	return CSV_OK;
}
