/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Compares the images that a migrating VM has open on its two nodes, by volume, inode and generation.
 *
 * The destination lists its side in a report, which has the form of a plan: the handoff's volumes, and in file[] the
 * open images.  A file's epoch holds OPEN_ bits.  `whole` is set if a QEMU has opened them: QEMU opens all its disks
 * before it accepts a guest, whereas another program may open some after the commit.  `launch` is set if every csvfs
 * that has one of the files has CSV_HELLO_WAITS.
 */
#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>

#include "lib/text/path.h"
#include "lib/vm/openpath.h"
#include "lib/vm/scope.h"
#include "lockd/daemon/daemon.h"
#include "lib/client/hello.h"
#include "lib/host/program.h"
#include "lockd/vm/handoff.h"

#define NO_VOLUME UINT32_MAX
#define OPEN_WRITES 1u
#define OPEN_VIEW 2u /* csv_msg_handle.view */
#define OPEN_OWN 4u  /* the source need not know it */

/* A pass over the handles of one VM. */
struct scan {
	struct csv_daemon *d;
	const struct csv_ho_plan *plan;
	char vm[CSV_VMNAME_MAX + 1]; /* empty: it has nothing open */
	uint32_t pid;		     /* its process that has last opened a disk */
	enum csv_program_role role;
	uint32_t holder; /* a process with that role */
	void (*visit)(struct scan *s, const struct csv_msg_handle *h, const struct csv_ho_file *f, const char *mount);
	const struct csv_ho_file *wanted;
	struct csv_ho_plan *report;
	char *text;
	bool found, asked, old_csvfs;
	bool knows_strangers; /* the csvfs of the handle that is being visited */
};

static int index_of(const struct csv_ho_plan *p, const struct csv_ho_file *f)
{
	for (unsigned i = 0; i < p->nfiles; i++) {
		if (p->file[i].vol == f->vol && p->file[i].ino == f->ino && p->file[i].gen == f->gen)
			return (int)i;
	}
	return -1;
}

/* Sets the identity in *f.  Returns the handle's csvfs, or NULL if the handle does not count. */
static const struct csv_peer *identify(const struct scan *s, uint64_t peer, const struct csv_msg_handle *h,
				       struct csv_ho_file *f)
{
	const struct csv_peer *fs = csv_peer_find(s->d, peer);

	if (!fs || h->state == CSV_HANDLE_REVOKED)
		return NULL;
	f->vol = NO_VOLUME;
	f->ino = h->ino;
	f->gen = h->gen;
	for (unsigned vol = 0; vol <= s->plan->nparts; vol++) {
		if (!memcmp(csv_ho_uuid(s->plan, vol), fs->hello.uuid, sizeof(fs->hello.uuid)))
			f->vol = vol;
	}
	return fs;
}

struct writer {
	struct csv_daemon *d;
	uint32_t pid;
	bool found;
};

static void find_written(void *arg, uint64_t peer, const struct csv_msg_handle *h)
{
	static struct csv_ho_plan one = { .nfiles = 1 }; /* too large for the stack */
	struct writer *w = arg;
	const struct csv_peer *fs = csv_peer_find(w->d, peer);

	if (!fs || h->pid != w->pid ||
	    (h->state != CSV_HANDLE_LEASED && h->state != CSV_HANDLE_SHARED && h->state != CSV_HANDLE_PARKED))
		return;
	memcpy(one.uuid, fs->hello.uuid, sizeof(one.uuid));
	one.file[0] = (struct csv_ho_file){ .ino = h->ino, .gen = h->gen };
	w->found |= csv_machine_writes_on(w->d->machine, &one, w->d->conf.machine.nodeid);
}

/* A QEMU keeps -incoming for life.  It locks its disks for writing only when its guest has come. */
static bool runs_guest(struct csv_daemon *d, uint32_t pid)
{
	struct writer w = { .d = d, .pid = pid };

	csv_registry_each(d, false, find_written, &w);
	return w.found || csv_program_runs_guest((pid_t)pid);
}

/* Another VM may only read the disk, as a backup proxy does. */
static bool may_be_incoming(struct csv_daemon *d, const struct csv_msg_handle *h)
{
	return csv_program_is_incoming((pid_t)h->pid) && (h->state != CSV_HANDLE_OPEN || !runs_guest(d, h->pid));
}

/* The VM is the one with the handoff's name.  At the destination it may instead be a QEMU that has one of the disks. */
static void find_vm(void *arg, uint64_t peer, const struct csv_msg_handle *h)
{
	struct scan *s = arg;
	bool named = !strcmp(h->vm, s->plan->vm), planned;
	struct csv_ho_file f;

	if (!identify(s, peer, h, &f))
		return;
	planned = index_of(s->plan, &f) >= 0;
	if (named) {
		if (planned || strcmp(s->vm, h->vm))
			s->pid = h->pid;
	} else if (planned && s->plan->dst.nodeid == s->d->conf.machine.nodeid && strcmp(s->vm, s->plan->vm) &&
		   (h->pid == s->pid || may_be_incoming(s->d, h))) {
		s->pid = h->pid;
	} else {
		return;
	}
	memcpy(s->vm, h->vm, sizeof(s->vm));
}

/* A handoff without a hook moves the files of one process only. */
static void visit_handle(void *arg, uint64_t peer, const struct csv_msg_handle *h)
{
	struct scan *s = arg;
	const struct csv_peer *fs;
	struct csv_ho_file f;

	if (strcmp(h->vm, s->vm) || (csv_ho_route(s->plan->uri) == CSV_HO_ROUTE_IMPLICIT && h->pid != s->pid))
		return;
	fs = identify(s, peer, h, &f);
	if (!fs)
		return;
	s->old_csvfs |= !(fs->hello.watched & CSV_HELLO_WAITS);
	s->knows_strangers = fs->hello.watched & CSV_HELLO_STRANGERS;
	s->visit(s, h, &f, fs->hello.mount);
}

static bool scan(struct scan *s)
{
	csv_registry_each(s->d, false, find_vm, s);
	if (*s->vm && s->visit)
		csv_registry_each(s->d, false, visit_handle, s);
	return s->found;
}

static void name_of(const struct csv_msg_handle *h, const char *mount, char path[CSV_HO_PATH_MAX])
{
	csv_open_path(h->pid, h->ino, h->view_node, mount, path, CSV_HO_PATH_MAX);
	if (!*path)
		snprintf(path, CSV_HO_PATH_MAX, "inode %llu", (unsigned long long)h->ino);
}

/* The end of a path, so that a message has room for its advice. */
static const char *tail(const char *path)
{
	return csv_path_tail(path, 64);
}

/*
 * A migration of Proxmox VE can copy local disks to new files on the volume.  Such a file takes no part in the handoff,
 * because the destination's VM has it from the start.
 */
static bool is_own(const struct scan *s, const struct csv_msg_handle *h)
{
	return csv_ho_is_monitored(s->plan->uri) && csv_scope_is_vm(h->vm) && !strcmp(h->vm, s->plan->vm) &&
	       s->knows_strangers && !h->stranger;
}

static void add_file(struct scan *s, const struct csv_msg_handle *h, const struct csv_ho_file *f, const char *mount)
{
	struct csv_ho_plan *r = s->report;
	int at = index_of(r, f);

	if (f->vol == NO_VOLUME || (at < 0 && r->nfiles == CSV_HO_FILES_MAX))
		return;
	if (at < 0) {
		at = (int)r->nfiles++;
		r->file[at] = (struct csv_ho_file){ .vol = f->vol, .ino = f->ino, .gen = f->gen };
	}
	r->file[at].epoch |=
	    (h->writable ? OPEN_WRITES : 0) | (h->view ? OPEN_VIEW : 0) | (is_own(s, h) ? OPEN_OWN : 0);
}

/* ---- source ---- */

static void find_plugged(struct scan *s, const struct csv_msg_handle *h, const struct csv_ho_file *f, const char *mount)
{
	char path[CSV_HO_PATH_MAX];

	if (s->found || !h->writable || h->state != CSV_HANDLE_LEASED || index_of(s->plan, f) >= 0)
		return;
	s->found = true;
	name_of(h, mount, path);
	snprintf(s->text, CSV_HO_WHY_MAX, "%.64s was opened since the handoff was prepared: prepare it again",
		 tail(path));
}

bool csv_files_plugged(struct csv_daemon *d, const struct csv_ho_plan *plan, char why[CSV_HO_WHY_MAX])
{
	return plan->whole && scan(&(struct scan){ .d = d, .plan = plan, .visit = find_plugged, .text = why });
}

bool csv_files_any_open(struct csv_daemon *d, const struct csv_ho_plan *plan)
{
	struct scan s = { .d = d, .plan = plan };

	scan(&s);
	return *s.vm;
}

static void find_living(struct scan *s, const struct csv_msg_handle *h, const struct csv_ho_file *f, const char *mount)
{
	s->found |= !h->pid || !kill((pid_t)h->pid, 0) || errno != ESRCH;
}

bool csv_files_opener_lives(struct csv_daemon *d, const struct csv_ho_plan *plan)
{
	return scan(&(struct scan){ .d = d, .plan = plan, .visit = find_living });
}

static void find_role(struct scan *s, const struct csv_msg_handle *h, const struct csv_ho_file *f, const char *mount)
{
	if (!s->holder && csv_program_role_by_name((pid_t)h->pid) == s->role)
		s->holder = h->pid;
}

pid_t csv_files_holder(struct csv_daemon *d, const struct csv_ho_plan *plan, enum csv_program_role role)
{
	struct scan s = { .d = d, .plan = plan, .visit = find_role, .role = role };

	scan(&s);
	return (pid_t)s.holder;
}

static void find_any_handle(void *arg, uint64_t peer, const struct csv_msg_handle *h)
{
	struct scan *s = arg;

	s->found |= !strcmp(h->vm, s->plan->vm);
}

bool csv_files_vm_has_ended(struct csv_daemon *d, const struct csv_ho_plan *plan)
{
	struct scan s = { .d = d, .plan = plan };

	csv_registry_each(d, false, find_any_handle, &s);
	return !s.found;
}

static void find_in_qemu(struct scan *s, const struct csv_msg_handle *h, const struct csv_ho_file *f, const char *mount)
{
	s->found |= f->vol == s->wanted->vol && f->ino == s->wanted->ino && csv_program_is_qemu((pid_t)h->pid);
}

/* swtpm opens its file only when the TPM's state arrives. */
static bool opens_late(struct csv_daemon *d, const struct csv_ho_plan *plan, const struct csv_ho_file *f)
{
	return csv_ho_is_monitored(plan->uri) &&
	       !scan(&(struct scan){ .d = d, .plan = plan, .visit = find_in_qemu, .wanted = f });
}

bool csv_files_have_tpm(struct csv_daemon *d, const struct csv_ho_plan *plan)
{
	for (unsigned i = 0; i < plan->nfiles; i++)
		if (opens_late(d, plan, &plan->file[i]))
			return true;
	return false;
}

bool csv_files_missing(struct csv_daemon *d, const struct csv_ho_plan *plan, const struct csv_ho_plan *report,
		       char why[CSV_HO_WHY_MAX])
{
	for (unsigned i = 0; i < plan->nfiles && report->nfiles < CSV_HO_FILES_MAX; i++) {
		if (index_of(report, &plan->file[i]) >= 0 || opens_late(d, plan, &plan->file[i]))
			continue;
		snprintf(why, CSV_HO_WHY_MAX,
			 "the VM writes %.64s, but the destination has not opened that file: start it there with the "
			 "disks that it uses now",
			 tail(plan->file[i].path));
		return true;
	}
	return false;
}

/* The registry lacks a file that became an image after the VM had opened it, so the process is asked as well. */
static void find_wanted(struct scan *s, const struct csv_msg_handle *h, const struct csv_ho_file *f, const char *mount)
{
	struct csv_msg_handle other = { .pid = h->pid, .ino = s->wanted->ino };
	char path[CSV_HO_PATH_MAX];

	if (s->found || f->vol != s->wanted->vol)
		return;
	s->found = f->ino == s->wanted->ino && f->gen == s->wanted->gen;
	if (s->found || h->pid != s->pid || s->asked)
		return;
	s->asked = true;
	csv_open_path(other.pid, other.ino, 0, mount, path, sizeof(path));
	s->found = *path;
}

bool csv_files_foreign(struct csv_daemon *d, const struct csv_ho_plan *plan, const struct csv_ho_plan *report,
		       bool starting, char why[CSV_HO_WHY_MAX])
{
	for (unsigned i = 0; i < report->nfiles; i++) {
		const struct csv_ho_file *f = &report->file[i];
		bool writes = f->epoch & OPEN_WRITES;

		/* Proxmox VE opens a whole chain for writing, but writes only its top. */
		if (index_of(plan, f) >= 0 || f->epoch & OPEN_OWN || (!writes && starting) ||
		    (scan(&(struct scan){ .d = d, .plan = plan, .visit = find_wanted, .wanted = f })))
			continue;
		snprintf(why, CSV_HO_WHY_MAX, "the destination has opened %.64s, but the VM does not %s that file: %s",
			 tail(f->path), writes ? "write" : "use",
			 writes ? "start it there with the disks that it uses now"
				: "use the same disks there; if it is no disk, move it off the volume");
		return true;
	}
	return false;
}

/* A container and its view have one inode, but a guest that gets one in place of the other ruins the disk. */
bool csv_files_views_differ(struct csv_daemon *d, const struct csv_ho_plan *plan, const struct csv_ho_plan *report,
			    char why[CSV_HO_WHY_MAX])
{
	static struct csv_ho_plan own; /* too large for the stack */

	own.nfiles = 0;
	scan(&(struct scan){ .d = d, .plan = plan, .visit = add_file, .report = &own });
	for (unsigned i = 0; i < own.nfiles; i++) {
		const struct csv_ho_file *f = &own.file[i];
		int at = report ? index_of(report, f) : -1, planned = index_of(plan, f);
		bool view = f->epoch & OPEN_VIEW;

		if (view && !report) {
			snprintf(why, CSV_HO_WHY_MAX,
				 "the VM uses the raw view of a VHD or VHDX, but %s has not confirmed that it has "
				 "views: upgrade csvfs there",
				 plan->dst.node);
			return true;
		}
		if (at < 0 || view == !!(report->file[at].epoch & OPEN_VIEW))
			continue;
		snprintf(why, CSV_HO_WHY_MAX,
			 "%.64s is open as a raw view on the %s, but as the file itself on the %s: end the path in "
			 "@raw on both nodes",
			 tail(planned >= 0 ? plan->file[planned].path : report->file[at].path),
			 view ? "source" : "destination", view ? "destination" : "source");
		return true;
	}
	return false;
}

/* ---- destination ---- */

void csv_files_incoming(struct csv_daemon *d, const struct csv_ho_plan *plan, struct csv_ho_plan *report)
{
	struct scan s = { .d = d, .plan = plan, .visit = add_file, .report = report };

	report->nparts = plan->nparts;
	report->nfiles = 0;
	scan(&s);
	report->launch = *s.vm && !s.old_csvfs;
	report->whole = *s.vm && (plan->launch || csv_program_is_incoming((pid_t)s.pid));
}

static void name_file(struct scan *s, const struct csv_msg_handle *h, const struct csv_ho_file *f, const char *mount)
{
	int at = index_of(s->report, f);

	if (at >= 0 && index_of(s->plan, f) < 0)
		name_of(h, mount, s->report->file[at].path);
}

void csv_files_name(struct csv_daemon *d, const struct csv_ho_plan *plan, struct csv_ho_plan *report)
{
	scan(&(struct scan){ .d = d, .plan = plan, .visit = name_file, .report = report });
}

bool csv_files_equal(const struct csv_ho_plan *a, const struct csv_ho_plan *b)
{
	for (unsigned i = 0; i < a->nfiles; i++) {
		int at = index_of(b, &a->file[i]);

		if (at < 0 || b->file[at].epoch != a->file[i].epoch)
			return false;
	}
	return a->nfiles == b->nfiles && a->whole == b->whole && a->launch == b->launch;
}

static void find_leased(struct scan *s, const struct csv_msg_handle *h, const struct csv_ho_file *f, const char *mount)
{
	s->found |= h->state == CSV_HANDLE_LEASED && index_of(s->plan, f) >= 0;
}

pid_t csv_files_incoming_qemu(struct csv_daemon *d, const struct csv_ho_plan *plan)
{
	struct scan s = { .d = d, .plan = plan, .visit = find_leased };

	/* Without locks and without KVM, only its name tells that a QEMU runs no other guest. */
	if (scan(&s) || !*s.vm || (csv_ho_is_monitored(plan->uri) && strcmp(s.vm, plan->vm) != 0))
		return 0;
	return csv_program_is_incoming((pid_t)s.pid) && !runs_guest(d, s.pid) ? (pid_t)s.pid : 0;
}

pid_t csv_files_named_process(struct csv_daemon *d, const struct csv_ho_plan *plan)
{
	struct scan s = { .d = d, .plan = plan };

	scan(&s);
	return *s.vm && !strcmp(s.vm, plan->vm) ? (pid_t)s.pid : 0;
}
