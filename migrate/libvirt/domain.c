/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "migrate/libvirt/domain.h"

#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/base/clock.h"
#include "lib/base/files.h"
#include "lib/base/hex.h"
#include "lib/host/mountfile.h"
#include "lib/host/statedir.h"
#include "lib/vm/vmfile.h"
#include "migrate/core/item.h"
#include "migrate/libvirt/inherited.h"
#include "migrate/libvirt/notes.h"
#include "migrate/source/request.h"
#include "migrate/target/disks.h"

#define ASK_MS 10000 /* what csvlockd can answer at once */
#define LOOK_MS 5    /* between two looks at what is being decided */
#define ASK_AGAIN_MS 500

struct link {
	struct csv_client *cl;
	char self[CSV_NODENAME_MAX + 1]; /* this node */
	int64_t ask_ms;			 /* when the source may be asked for the commit again */
};

void csv_domain_name(const char *name, const char *uuid, char vm[CSV_VMNAME_MAX + 1])
{
	bool fits = *name && *name != '.' && !strchr(name, '/') && strlen(name) <= CSV_VMNAME_MAX;

	snprintf(vm, CSV_VMNAME_MAX + 1, "%s", fits ? name : uuid);
}

const char *csv_domain_run_dir(const struct csv_domain *dom)
{
	return *dom->conf->run_dir ? dom->conf->run_dir : NULL;
}

/* ---- csvlockd ---- */

static void count(void *arg, const struct csv_mountfile *f)
{
	++*(unsigned *)arg;
}

/*
 * A host without csvlockd has its volumes for itself (lock=local): NOENT, and nothing is to be asked.  Where a
 * cluster's volume is mounted csvlockd has only died: NOCLUSTER.
 */
static enum csv_err dial(const struct csv_domain *dom, struct link *l, struct csv_why *why)
{
	struct csv_msg_welcome welcome;
	struct csv_why said;
	unsigned mounts = 0;
	enum csv_err err;

	csv_why_init(&said);
	err = csv_client_admin(csv_domain_run_dir(dom), ASK_MS, &l->cl, &welcome, &said);
	if (!err) {
		snprintf(l->self, sizeof(l->self), "%s", welcome.node);
		return CSV_OK;
	}
	if (err == CSV_NOCLUSTER)
		csv_mountfile_each(csv_domain_run_dir(dom), count, &mounts);
	if (err == CSV_NOCLUSTER && !mounts)
		return CSV_NOENT;
	return csv_fail(why, err, said.hint, "%s", said.text);
}

/* fn() with csvlockd, if the VM has disks and the host a cluster; else there is nothing to be asked. */
static enum csv_err ask(const struct csv_domain *dom, struct csv_why *why,
			enum csv_err (*fn)(const struct csv_domain *dom, struct link *l, struct csv_why *why))
{
	enum csv_err err;
	struct link l = { 0 };

	if (!dom->ndisks)
		return CSV_OK;
	err = dial(dom, &l, why);
	if (err)
		return err == CSV_NOENT ? CSV_OK : err;
	err = fn(dom, &l, why);
	csv_client_close(l.cl);
	return err;
}

/* ---- start ---- */

static enum csv_err name_process(const struct csv_domain *dom, pid_t pid, struct link *l, struct csv_why *why)
{
	struct csv_msg msg = { .type = CSV_MSG_VM_SET };

	msg.vm.pid = (uint32_t)pid;
	strcpy(msg.vm.name, dom->vm);
	return csv_client_call(l->cl, &msg, ASK_MS, NULL, NULL, why);
}

/* This VM has its disks elsewhere: right for one that migrates here, and for no other. */
static enum csv_err comes_here(const struct csv_domain *dom, struct link *l, const struct csv_disks *d,
			       struct csv_why *why)
{
	struct csv_request_answer last = { 0 };
	enum csv_err err = csv_request_last(l->cl, dom->vm, NULL, l->self, ASK_MS, &last, why);

	json_decref(last.json);
	if (err || (last.have && last.ho.state != CSV_HO_DONE))
		return err;
	return csv_fail(why, CSV_BUSY, "stop it there, or migrate it", "VM %s runs on node %s, which uses %.100s",
			dom->vm, d->node, d->path);
}

/* The VM runs nowhere: what was left of a migration is over, and must not be taken for the next one. */
static void end_older(const struct csv_domain *dom, struct link *l)
{
	struct csv_request_answer last = { 0 }, ended = { 0 };

	csv_request_last(l->cl, dom->vm, NULL, NULL, ASK_MS, &last, NULL);
	if (last.have && last.ho.state == CSV_HO_PREPARED)
		csv_request(l->cl, CSV_HO_REQ_ABORT, last.ho.id, ASK_MS, &ended, NULL);
	else if (last.have && last.ho.state == CSV_HO_ACTIVE)
		csv_request(l->cl, CSV_HO_REQ_FINISH, last.ho.id, ASK_MS, &ended, NULL);
	json_decref(last.json);
	json_decref(ended.json);
}

static enum csv_err may_start(const struct csv_domain *dom, struct link *l, struct csv_disks *disks,
			      struct csv_why *why)
{
	char drained[CSV_STATE_PATH_MAX];
	enum csv_err err = csv_disks_look(dom->disk, dom->ndisks, l->self, dom->vm, disks, why);

	if (err || !disks->images)
		return err;
	if (!access(csv_state_path(CSV_STATE_DRAINED, drained), F_OK))
		return csv_fail(why, CSV_BUSY, "csvadm node undrain ends that", "node %s is drained", l->self);
	if (*disks->node)
		return comes_here(dom, l, disks, why);
	if (!disks->here)
		end_older(dom, l);
	return CSV_OK;
}

/* QEMU is named first, because csvlockd takes the first process of an incoming VM for the one to watch. */
static enum csv_err start(const struct csv_domain *dom, struct link *l, struct csv_why *why)
{
	char path[PATH_MAX];
	bool announced = csv_domain_note_path(dom, CSV_VM_ARRIVING, path) && !unlink(path);
	struct csv_disks disks;
	enum csv_err err = may_start(dom, l, &disks, why);
	pid_t swtpm;

	if (err)
		return err;
	csv_domain_note(dom, CSV_VM_INACTIVE, *disks.node);
	csv_domain_note(dom, CSV_VM_STOPPED, true); /* also of one that is restored suspended, and migrates like that */
	err = name_process(dom, dom->pid, l, why);
	if (!err && disks.images && disks.images == disks.shared)
		err = csv_domain_lock_shared(dom, announced, why);
	swtpm = err ? 0 : csv_domain_find_tpm(dom, path);
	if (swtpm)
		err = name_process(dom, swtpm, l, why);
	return err || !swtpm ? err : csv_domain_hold_tpm(dom, path, why);
}

enum csv_err csv_domain_start(const struct csv_domain *dom, struct csv_why *why)
{
	csv_domain_open_holder(dom);
	return ask(dom, why, start);
}

/* ---- stop ---- */

void csv_domain_stopped(const struct csv_domain *dom)
{
	if (dom->ndisks)
		csv_domain_note(dom, CSV_VM_STOPPED, true);
}

/* ---- run ---- */

struct handles {
	uint64_t disk; /* inode number of the first disk; 0: it does not exist */
	unsigned n;    /* that may write */
	bool away;     /* one of them may not yet, or not now */
	bool gone;     /* nor ever again */
	bool open;     /* a handle, for reading or writing, is of `disk` */
};

static void on_handle(void *arg, const struct csv_msg *msg)
{
	const struct csv_msg_handle *h = &msg->handle;
	struct handles *hs = arg;

	if (msg->type != CSV_MSG_HANDLE)
		return;
	hs->open |= h->ino == hs->disk;
	if (!h->writable)
		return;
	hs->n++;
	hs->gone |= h->state == CSV_HANDLE_REVOKED;
	hs->away |= h->state != CSV_HANDLE_LEASED;
}

/* What the VM has open, as csvfs has told csvlockd. */
static enum csv_err look(const struct csv_domain *dom, struct link *l, struct handles *hs, struct csv_why *why)
{
	struct csv_msg msg = { .type = CSV_MSG_HANDLE_LIST };

	*hs = (struct handles){ .disk = hs->disk };
	strcpy(msg.handle.vm, dom->vm);
	return csv_client_call(l->cl, &msg, ASK_MS, on_handle, hs, why);
}

/*
 * libvirt makes the same call when a guest is to run and when a disk or an overlay is attached.  In the second case it
 * names a single file, which the VM does not have open yet.  *writes: the VM has other files open for writing.
 */
static enum csv_err look_whether_attached(const struct csv_domain *dom, struct link *l, bool *new_file, bool *writes,
					  struct csv_why *why)
{
	struct handles hs = { 0 };
	struct stat st;
	enum csv_err err;

	*new_file = *writes = false;
	if (dom->ndisks != 1)
		return CSV_OK;
	hs.disk = stat(dom->disk[0], &st) ? 0 : st.st_ino;
	err = look(dom, l, &hs, why);
	*new_file = !hs.open;
	*writes = hs.n;
	return err;
}

/*
 * What the VM's last handoff says.  OK: it is over, or has not begun; AGAIN: it is being decided.  The handles alone do
 * not tell: a QEMU whose guest has left has its disks open for reading.
 */
static enum csv_err as_source(struct link *l, const struct csv_msg_ho *ho, int timeout_ms, struct csv_why *why)
{
	struct csv_request_answer back = { 0 };
	enum csv_err err;

	if (ho->state < CSV_HO_PREPARED || ho->state == CSV_HO_DONE)
		return CSV_OK;
	if (ho->state == CSV_HO_PREPARED) {
		/* csvlockd's commit may be on its way: one of the two is ordered first, and the next look tells which.
		 */
		csv_request(l->cl, CSV_HO_REQ_ABORT, ho->id, timeout_ms, &back, NULL);
		json_decref(back.json);
	}
	if (ho->state != CSV_HO_ACTIVE)
		return CSV_AGAIN;
	err = csv_request(l->cl, CSV_HO_REQ_TAKEBACK, ho->id, timeout_ms, &back, why);
	json_decref(back.json);
	return err;
}

/* Whether the domain's process is the one that csvlockd has noted as waiting for this handoff (incoming.c). */
static bool has_waited_for(const struct csv_domain *dom, const struct csv_msg_ho *ho)
{
	char path[CSV_VM_PATH_MAX + 64], id[2 * CSV_HO_ID + 1], text[32];

	if (!csv_domain_note_path(dom, CSV_VM_STOPPED, path))
		return false;
	csv_hex(id, ho->id, CSV_HO_ID);
	sprintf(strrchr(path, '/'), "/../incoming/%s", id);
	return csv_read_line(text, sizeof(text), "%s", path) && strtol(text, NULL, 10) == dom->pid;
}

/*
 * The guest may be here before the commit has been ordered.  If the source has kept the disks, the guest may have gone
 * on there, so this copy of its memory must never run.  Its handles do not tell: QEMU may have opened them for reading
 * only.
 */
static enum csv_err as_destination(const struct csv_domain *dom, struct link *l, const struct csv_msg_ho *ho,
				   struct csv_why *why)
{
	struct csv_request_answer asked = { 0 };

	if (ho->outcome == CSV_HO_KEPT && has_waited_for(dom, ho))
		return csv_fail(why, CSV_BUSY, "resume the VM there, or start it again",
				"the disks of VM %s have stayed on node %s: %.120s", dom->vm, ho->src_node, ho->why);
	if (ho->state == CSV_HO_PREPARED && (ho->launch & CSV_HO_ITEM_EXPECTS) && (int64_t)csv_mono_ms() >= l->ask_ms) {
		l->ask_ms = (int64_t)csv_mono_ms() + ASK_AGAIN_MS;
		csv_request_expect(l->cl, ho->id, 0, ASK_MS, &asked, NULL);
		json_decref(asked.json);
	}
	return ho->state == CSV_HO_ACTIVE || ho->state == CSV_HO_DONE ? CSV_OK : CSV_AGAIN;
}

static enum csv_err settle(const struct csv_domain *dom, struct link *l, struct csv_why *why)
{
	struct csv_request_answer last = { 0 };
	enum csv_err err = csv_request_last(l->cl, dom->vm, l->self, l->self, ASK_MS, &last, why);

	if (!err && last.have)
		err = strcmp(last.ho.src_node, l->self) ? as_destination(dom, l, &last.ho, why)
							: as_source(l, &last.ho, dom->conf->decide_ms, why);
	json_decref(last.json);
	return err;
}

static enum csv_err bring(const struct csv_domain *dom, struct link *l, struct csv_why *why)
{
	int64_t deadline = (int64_t)csv_mono_ms() + dom->conf->decide_ms;
	struct handles hs = { 0 };
	enum csv_err err;

	for (;;) {
		err = settle(dom, l, why);
		if (!err)
			err = look(dom, l, &hs, why);
		if (err != CSV_AGAIN && (err || !hs.away))
			return err;
		if (!err && hs.gone)
			return csv_fail(why, CSV_BUSY, "csvadm handoff status tells where",
					"the disks of VM %s are on another node", dom->vm);
		if ((int64_t)csv_mono_ms() > deadline)
			return csv_fail(why, CSV_TIMEOUT, "csvadm handoff status tells; then resume it",
					"it is not decided yet which node has the disks");
		poll(NULL, 0, LOOK_MS);
	}
}

static enum csv_err run(const struct csv_domain *dom, struct link *l, struct csv_why *why)
{
	bool new_file, writes;
	enum csv_err err = look_whether_attached(dom, l, &new_file, &writes, why);

	if (err || (new_file && writes))
		return err;
	/* Before they are looked at again: what is prepared from now on waits for the next stop. */
	csv_domain_note(dom, CSV_VM_STOPPED, false);
	err = bring(dom, l, why);
	if (err)
		csv_domain_note(dom, CSV_VM_STOPPED, true);
	else if (!new_file)
		csv_domain_note(dom, CSV_VM_INACTIVE, false);
	return err;
}

enum csv_err csv_domain_runs(const struct csv_domain *dom, struct csv_why *why)
{
	const char *base = csv_domain_bare_base(dom);

	if (base)
		return csv_fail(why, CSV_BUSY, "repeat virsh snapshot-revert",
				"a revert has failed, and the snapshot's file %.140s has no overlay", base);
	csv_domain_note(dom, CSV_VM_HOLDER, false);
	csv_domain_keep_status(dom);
	if (dom->ndisks)
		csv_domain_note_resume(dom);
	return ask(dom, why, run);
}
