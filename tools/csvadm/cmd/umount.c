/* SPDX-License-Identifier: GPL-2.0-or-later */
/* csvadm umount: unmounts and waits until csvfs has ended, so that the slot is clean when it returns. */
#include <dirent.h>
#include <errno.h>
#include <limits.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "lib/base/files.h"
#include "lib/client/farewell.h"
#include "lib/host/dead_mount.h"
#include "lib/host/mount_table.h"
#include "lib/host/mountfile.h"
#include "tools/csvadm/cli/ask.h"
#include "tools/csvadm/csvadm.h"
#include "tools/csvadm/volume/ending.h"
#include "tools/csvadm/volume/mounts.h"
#include "tools/csvadm/volume/volumes.h"

struct place {
	const char *asked;
	char dir[512];
	int flags; /* of umount2(2) */
	bool found;
	bool dead; /* its csvfs has died, and csvlockd wants to mount it again */
};

/* A process that has ended keeps its entry in /proc until its parent reaps it, but loses its program. */
static bool has_ended(pid_t pid)
{
	char path[32], first;

	snprintf(path, sizeof(path), "/proc/%d/exe", (int)pid);
	return readlink(path, &first, 1) < 0 && errno == ENOENT;
}

/* A mount whose csvfs has died: csvlockd gives it up when its file is gone. */
static void see_whether_dead(const struct csv_call *c, struct place *p)
{
	struct csv_mountfile *f = malloc(sizeof(*f));

	p->dead =
	    f && csv_mountfile_read(c->run_dir, p->dir, f) == CSV_OK && (!csv_mountfile_served(f) || has_ended(f->pid));
	free(f);
	p->found |= p->dead;
}

static enum csv_err unmount(struct csv_call *c, const struct place *p)
{
	bool covers_dead = csv_mount_depth(p->dir) > 1;

	if (p->dead) {
		csv_mountfile_remove(c->run_dir, p->dir);
		csv_dead_mount_unlock(p->dir);
	}
	/* Nobody who has something open in a dead mount can make use of it; and csvlockd may have taken it away. */
	if (!umount2(p->dir, UMOUNT_NOFOLLOW | p->flags | (p->dead ? MNT_DETACH : 0)) || (p->dead && errno == EINVAL)) {
		if (covers_dead)
			csv_dead_mount_remove(p->dir);
		return CSV_OK;
	}
	if (errno == EBUSY)
		return csv_fail(&c->why, CSV_BUSY, "close what is open there (csvadm handle list, fuser -vm)",
				"%s is in use", p->dir);
	return csv_fail(&c->why, csv_err_from_errno(errno), "", "%s: %s", p->dir, strerror(errno));
}

static enum csv_err locate(struct csv_call *c, struct place *p)
{
	char *real = realpath(p->asked, NULL), lun[PATH_MAX];
	CSV_ANSWER(a);

	p->found = csv_mount_at(real ? real : p->asked, lun, sizeof(lun));
	snprintf(p->dir, sizeof(p->dir), "%s", real ? real : p->asked);
	see_whether_dead(c, p);
	free(real);
	if (p->found || strchr(p->asked, '/'))
		goto out;
	csv_ask(c, &a, CSV_REQUEST(CSV_MSG_STATUS), NULL);
	csv_answer_each(&a, CSV_MSG_STATUS_VOLUME, m) {
		if (strcmp(m->volume.name, p->asked) != 0)
			continue;
		snprintf(p->dir, sizeof(p->dir), "%s", m->volume.mount);
		p->found = true;
	}
	csv_why_init(&c->why);
	see_whether_dead(c, p);
out:
	if (!p->found)
		return csv_fail(&c->why, CSV_NOENT, "", "no csvfs volume is mounted there");
	return CSV_OK;
}

/* Whether /proc/PID is `csvfs LUN DIR ...` for this directory, in our mount namespace. */
static bool serves(const char *pid, const char *dir)
{
	struct stat ours, theirs;
	char path[300];

	snprintf(path, sizeof(path), "/proc/%s/ns/mnt", pid);
	return csv_process_is_csvfs(pid) && !stat("/proc/self/ns/mnt", &ours) && !stat(path, &theirs) &&
	       ours.st_ino == theirs.st_ino && csv_process_has_argument(pid, dir);
}

/*
 * The csvfs that serves the directory; 0 if none is found.  The mount's file comes first, because a process that has
 * just started that csvfs, or has been started by it, can look the same.
 */
static pid_t pid_of_mount(const struct csv_call *c, const char *dir)
{
	struct csv_mountfile f;
	char name[16];

	if (csv_mountfile_read(c->run_dir, dir, &f) == CSV_OK && snprintf(name, sizeof(name), "%d", (int)f.pid) &&
	    serves(name, dir))
		return f.pid;
	csv_dir_each(p, "/proc")
		if (p.pid && serves(p.name, dir))
			return p.pid;
	return 0;
}

/* How csvfs ended. What was over before, and is known, is a warning: there is nothing left to be done here. */
static enum csv_err tell(struct csv_call *c, const struct place *p, const struct csv_farewell *f)
{
	if (f->out)
		csv_warning(c, "the volume was already fenced or failed on this node; another node recovers its slot");
	else if (f->err)
		return csv_fail(&c->why, CSV_IO,
				"see csvfs's log; the next mount, or another node, replays the journal",
				"%s is unmounted, but csvfs could not leave volume %s clean", p->dir, f->volume);
	c->result = json_object();
	csv_out_str(c->result, "volume", f->volume);
	csv_out_str(c->result, "mount", p->dir);
	csv_out_u64(c->result, "slot", f->slot);
	csv_out_u64(c->result, "incarnation", f->incarnation);
	return CSV_OK;
}

/* A mount point without its csvfs: nobody can say what was mounted there. */
static void tell_dead(struct csv_call *c, const struct place *p)
{
	csv_warning(c, "the volume's csvfs was dead; the next mount, or another node, replays its journal");
	c->result = json_object();
	csv_out_str(c->result, "volume", NULL);
	csv_out_str(c->result, "mount", p->dir);
	json_object_set_new(c->result, "slot", json_null());
	json_object_set_new(c->result, "incarnation", json_null());
}

/* Everybody has closed the mount, or will: csvfs ends when the last of them has. */
static enum csv_err wait_end(struct csv_call *c, const struct place *p, pid_t pid, int pidfd, int ear)
{
	struct pollfd pf = { .fd = pidfd, .events = POLLIN };
	struct csv_farewell f;

	if (poll(&pf, 1, c->timeout_ms) == 0)
		return csv_fail(&c->why, CSV_TIMEOUT, "see its log", "csvfs has not ended after %d s",
				c->timeout_ms / 1000);
	if (ear < 0 || !csv_farewell_read(ear, pid, &f))
		return csv_fail(&c->why, CSV_IO,
				"see csvfs's log; the next mount, or another node, replays the journal",
				"%s is unmounted, but csvfs ended without reporting its result", p->dir);
	return tell(c, p, &f);
}

/* Whether any process still sees a csvfs mount of this device: a bind mount, or a copy in another mount namespace. */
static bool mounted_elsewhere(const char *device)
{
	csv_dir_each(p, "/proc")
		if (p.pid && csv_mount_seen_by(p.pid, device))
			return true;
	return false;
}

/* The device number alone does not tell: once a connection has ended, the next mount may get its number. */
static bool goes_on_serving(pid_t pid, int pidfd, const char *device)
{
	return mounted_elsewhere(device) && csv_process_has_connection(pid, pidfd);
}

/* as_helper: for umount(8), which succeeds when the mount point is free, also if csvfs has to go on serving others. */
static enum csv_err umount_and_wait(struct csv_call *c, const char *name, int flags, bool as_helper)
{
	struct place p = { .asked = name, .flags = flags };
	char device[CSV_MOUNT_DEVICE_SIZE];
	int pidfd = -1, ear = -1;
	enum csv_err err;
	pid_t pid;

	c->what = p.asked;
	err = locate(c, &p);
	if (err)
		return err;
	pid = p.dead ? 0 : pid_of_mount(c, p.dir);
	if (pid) {
		pidfd = (int)syscall(SYS_pidfd_open, pid, 0);
		ear = csv_farewell_listen(pid);
	}
	csv_mount_device(p.dir, device);
	err = unmount(c, &p);
	if (!err && pidfd >= 0 && !(as_helper && (flags & MNT_DETACH || goes_on_serving(pid, pidfd, device))))
		err = wait_end(c, &p, pid, pidfd, ear);
	else if (!err && (p.dead || !as_helper))
		tell_dead(c, &p);
	if (pidfd >= 0)
		close(pidfd);
	if (ear >= 0)
		close(ear);
	return err;
}

enum csv_err csv_cmd_umount(struct csv_call *c)
{
	static struct csv_mounted m; /* c->what points into it after the command has returned */
	const char *word = c->argv[1];
	enum csv_err err = umount_and_wait(c, word, 0, false);

	if (err != CSV_NOENT)
		return err;
	/* Neither a mount point nor a name that csvlockd knows: a file on a volume, or the name of a local one. */
	csv_why_init(&c->why);
	err = csv_volume_find_to_unmount(c, word, &m);
	if (!err)
		return umount_and_wait(c, m.dir, 0, false);
	if (err == CSV_NOENT && (*m.dir || !strchr(word, '/')))
		return err;
	csv_why_init(&c->why);
	return csv_fail(&c->why, CSV_NOENT, "", "no csvfs volume is mounted there");
}

enum csv_err csv_umount(struct csv_call *c, const char *dir, int flags)
{
	return umount_and_wait(c, dir, flags, true);
}
