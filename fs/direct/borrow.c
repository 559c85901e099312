/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "fs/direct/borrow.h"

#include <errno.h>
#include <sys/pidfd.h>
#include <unistd.h>

#include "fs/direct/mapping.h"
#include "fs/lease/vm.h"
#include "lib/base/descriptor.h"
#include "lib/base/try.h"

int borrow_process(uint32_t thread)
{
	return pidfd_open((pid_t)csv_process_of(thread), 0);
}

static enum csv_err borrow(int process, int number, int *fd)
{
	*fd = pidfd_getfd(process, number, 0);
	if (*fd >= 0)
		return CSV_OK;
	return errno == EPERM ? CSV_PERM : errno == EMFILE || errno == ENFILE ? CSV_NOMEM : CSV_INVAL;
}

static enum csv_err borrow_region(int process, const struct csv_queue_region *region, struct guest *g,
				  enum csv_err (*add)(struct guest *g, const struct csv_queue_region *region, int fd))
{
	enum csv_err err;
	int fd;

	TRY(borrow(process, region->fd, &fd));
	err = add(g, region, fd);
	close(fd);
	return err;
}

static enum csv_err read_table(int process, const struct csv_queue_region *from, void *table, size_t size)
{
	bool whole;
	int fd;

	TRY(borrow(process, from->fd, &fd));
	whole =
	    from->size >= size && mapping_safe_size(fd) && pread(fd, table, size, (off_t)from->offset) == (ssize_t)size;
	close(fd);
	return whole ? CSV_OK : CSV_INVAL;
}

enum csv_err borrow_memory(int process, const struct csv_ioctl_queue *ask, struct guest *g)
{
	struct csv_queue_region table[CSV_QUEUE_TABLE_MAX];
	bool has_table = ask->flags & CSV_QUEUE_TABLE;

	if (ask->nregions > (has_table ? CSV_QUEUE_TABLE_MAX : CSV_QUEUE_REGIONS_MAX))
		return CSV_INVAL;
	if (has_table)
		TRY(read_table(process, ask->region, table, ask->nregions * sizeof(*table)));
	for (unsigned i = 0; i < ask->nregions; i++)
		TRY(borrow_region(process, has_table ? &table[i] : &ask->region[i], g, guest_add));
	return ask->log.size ? borrow_region(process, &ask->log, g, guest_add_log) : CSV_OK;
}

enum csv_err borrow_rings(int process, const struct csv_ioctl_queue *ask,
			  struct csv_queue_ring rings[static CSV_QUEUE_SET_MAX], unsigned *count)
{
	const struct csv_queue_region table = { .size = ask->size * sizeof(*rings), .fd = ask->kick };

	*count = ask->flags & CSV_QUEUE_SET ? ask->size : 1;
	if (!*count || *count > CSV_QUEUE_SET_MAX)
		return CSV_INVAL;
	if (ask->flags & CSV_QUEUE_SET)
		return read_table(process, &table, rings, table.size);
	rings[0] = (struct csv_queue_ring){ ask->descriptors, ask->available, ask->used, ask->kick,
					    ask->call,	      ask->abandoned, ask->size };
	return CSV_OK;
}

static enum csv_err borrow_kind(int process, int number, const char *kind, int *fd)
{
	TRY(borrow(process, number, fd));
	if (csv_descriptor_is(*fd, kind))
		return CSV_OK;
	close(*fd);
	*fd = -1;
	return CSV_INVAL;
}

enum csv_err borrow_eventfd(int process, int number, int *fd)
{
	return borrow_kind(process, number, CSV_DESCRIPTOR_EVENTFD, fd);
}

enum csv_err borrow_stop(int process, int number, int *fd)
{
	enum csv_err err = borrow_kind(process, number, CSV_DESCRIPTOR_EPOLL, fd);

	return err == CSV_INVAL ? borrow_eventfd(process, number, fd) : err;
}
