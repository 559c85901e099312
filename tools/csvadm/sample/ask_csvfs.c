/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Reads the statistics socket of every csvfs (lib/client/stats.h), all at once, so that a silent one delays no other.
 */
#include <dirent.h>
#include <errno.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <unistd.h>

#include "lib/base/log.h"
#include "tools/csvadm/sample/sample.h"

#define PIECE 65536u

struct answer {
	char *data;
	size_t size;
};

struct asking {
	struct pollfd *fds; /* fd -1: the answer is complete */
	struct answer *answers;
	size_t n, open;
};

static enum csv_err connect_all(struct asking *a, const char *run_dir)
{
	struct sockaddr_un address;
	const struct dirent *e;
	DIR *dir;

	if (!csv_stats_address(run_dir, "", &address))
		return CSV_OK;
	dir = opendir(address.sun_path);
	if (!dir)
		return errno == EACCES ? CSV_ACCESS : CSV_OK;
	while ((e = readdir(dir))) {
		int fd = *e->d_name != '.' && csv_stats_address(run_dir, e->d_name, &address)
			     ? csv_stats_connect(&address)
			     : -1;

		if (fd < 0)
			continue;
		a->fds = reallocarray(a->fds, a->n + 1, sizeof(*a->fds));
		a->answers = reallocarray(a->answers, a->n + 1, sizeof(*a->answers));
		CSV_ASSERT(a->fds && a->answers);
		a->fds[a->n] = (struct pollfd){ .fd = fd, .events = POLLIN };
		a->answers[a->n++] = (struct answer){ 0 };
	}
	closedir(dir);
	a->open = a->n;
	return CSV_OK;
}

/* False: the stream has ended. */
static bool read_more(int fd, struct answer *answer)
{
	ssize_t n;

	answer->data = realloc(answer->data, answer->size + PIECE);
	CSV_ASSERT(answer->data);
	n = read(fd, answer->data + answer->size, PIECE);
	if (n > 0)
		answer->size += (size_t)n;
	return n > 0 || (n < 0 && (errno == EAGAIN || errno == EINTR));
}

static void read_all(struct asking *a, uint64_t until_ns)
{
	for (uint64_t now; a->open && (now = csv_mono_ns()) < until_ns;) {
		if (poll(a->fds, a->n, (int)((until_ns - now) / 1000000) + 1) <= 0)
			continue;
		for (size_t i = 0; i < a->n; i++) {
			if (!a->fds[i].revents || read_more(a->fds[i].fd, &a->answers[i]))
				continue;
			close(a->fds[i].fd);
			a->fds[i].fd = -1;
			a->open--;
		}
	}
}

/* An answer that is cut short or malformed counts as none. Records of a later version are longer than ours. */
static enum csv_err take_answer(struct csv_sample *s, const struct answer *answer)
{
	struct csv_stats_header h;
	struct csv_stats_volume stats;
	struct csv_sample_volume *v;
	struct csv_stats_disk disk = { 0 };
	const char *disks;

	if (answer->size < sizeof(h))
		return CSV_OK;
	memcpy(&h, answer->data, sizeof(h));
	if (h.magic != CSV_STATS_MAGIC || h.err)
		return h.magic == CSV_STATS_MAGIC && h.err == CSV_PERM ? CSV_PERM : CSV_OK;
	if (h.volume_size < sizeof(stats) || h.disk_size < CSV_STATS_DISK_MIN ||
	    answer->size != sizeof(h) + h.volume_size + (uint64_t)h.disks * h.disk_size)
		return CSV_OK;
	memcpy(&stats, answer->data + sizeof(h), sizeof(stats));
	v = csv_sample_add(s, &stats.status);
	if (!v)
		return CSV_OK;
	stats.status = v->stats.status;
	v->stats = stats;
	v->detailed = true;
	disks = answer->data + sizeof(h) + h.volume_size;
	for (size_t i = 0; i < h.disks; i++) {
		memcpy(&disk, disks + i * h.disk_size, MIN(h.disk_size, sizeof(disk)));
		csv_sample_add_disk(v, &disk);
	}
	return CSV_OK;
}

enum csv_err csv_sample_ask_csvfs(struct csv_sample *s, const char *run_dir, int timeout_ms)
{
	struct asking a = { 0 };
	enum csv_err err = connect_all(&a, run_dir);

	read_all(&a, csv_mono_ns() + (uint64_t)timeout_ms * 1000000);
	for (size_t i = 0; i < a.n; i++) {
		if (take_answer(s, &a.answers[i]))
			err = CSV_PERM;
		if (a.fds[i].fd >= 0)
			close(a.fds[i].fd);
		free(a.answers[i].data);
	}
	free(a.fds);
	free(a.answers);
	return err;
}
