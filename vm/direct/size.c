/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "vm/direct/size.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/inotify.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "csv/attributes.h"
#include "lib/base/thread.h"
#include "lib/text/number.h"
#include "vm/direct/messages.h"
#include "vm/direct/queues.h"
#include "vm/direct/trouble.h"

#define POLL_S 1 /* if the host has no inotify instance left */

static struct {
	int image, changes;
} polled;

static void *poll_size(void *unused)
{
	for (off_t known = -1;; sleep(POLL_S)) {
		struct stat st;

		if (fstat(polled.image, &st) == 0 && st.st_size != known) {
			known = st.st_size;
			eventfd_write(polled.changes, 1);
		}
	}
	return NULL;
}

static int watch(int image)
{
	int changes = inotify_init1(IN_CLOEXEC | IN_NONBLOCK);
	pthread_t thread;
	char path[32];

	snprintf(path, sizeof(path), "/proc/self/fd/%d", image);
	if (inotify_add_watch(changes, path, IN_MODIFY) >= 0)
		return changes;
	descriptor_replace(&changes, must(eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK), "make an eventfd"));
	polled.image = image;
	polled.changes = changes;
	errno = csv_thread_start(&thread, poll_size, NULL);
	must(-errno, "start a thread");
	return changes;
}

static int measure(struct disk *d)
{
	struct stat st = { 0 };

	if (!d->limit && fstat(d->image, &st))
		return -1;
	d->capacity = roundup(d->limit ?: (uint64_t)st.st_size, SECTOR);
	return 0;
}

static uint64_t read_note(int image)
{
	char text[24] = "";
	uint64_t size = 0;

	if (fgetxattr(image, CSV_XATTR_GUEST_SIZE, text, sizeof(text) - 1) > 0)
		csv_number(text, 0, UINT64_MAX, &size);
	return size;
}

int size_open(struct disk *d, bool incoming)
{
	int changes = watch(d->image);

	must(measure(d), "read the image's size");
	d->told = d->capacity;
	d->noted = read_note(d->image);
	d->inherited = incoming && d->noted < d->capacity ? d->noted : 0;
	return changes;
}

/* The queues report a mount that has failed. */
void size_follow(struct disk *d, int changes)
{
	char events[4096];

	if (read(changes, events, sizeof(events)) > 0)
		measure(d);
}

/*
 * Leaves the size that the guest knows for the next QEMU, in case the guest migrates before it is told.  QEMU 7.2
 * interrupts the guest only if a size differs from the last that it has read itself.  So a destination first gives it
 * the noted size, and then announces the real one.  After an error, the next message of QEMU causes another try.
 */
static void write_note(struct disk *d)
{
	uint64_t known = d->inherited ?: d->told, note = known < d->capacity ? known : 0;
	char text[24];

	if (note == d->noted)
		return;
	snprintf(text, sizeof(text), "%" PRIu64, note);
	if (note ? fsetxattr(d->image, CSV_XATTR_GUEST_SIZE, text, strlen(text), 0) == 0
		 : !read_note(d->image) || fremovexattr(d->image, CSV_XATTR_GUEST_SIZE) == 0)
		d->noted = note;
}

/* QEMU ignores the notice while its rings are stopped, so each run repeats it. */
void size_announce(struct disk *d)
{
	if (d->told != d->capacity && queues_can_run(d))
		messages_notify(d);
	write_note(d);
}

uint64_t size_tell(struct disk *d)
{
	d->told = d->inherited ?: d->capacity;
	d->inherited = 0;
	return d->told;
}
