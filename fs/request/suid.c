/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Set-id bits and capabilities go when the data change: what somebody writes must never run as somebody else.  The
 * rules are the kernel's (setattr_should_drop_suidgid), which leaves them to us in a direct write and, where the group
 * may not execute, forgets about set-group-id for a filesystem in user space.
 */
#include "fs/meta/privs.h"
#include "fs/request/steps.h"

static bool in_group(struct csv_freq *r, uint32_t gid)
{
	bool found = r->ctx.uid == 0 || r->ctx.gid == gid;
	struct csv_acl_caller who = { 0 };

	if (!found)
		(void)freq_caller(r, &who);
	for (unsigned i = 0; i < who.n && !found; i++)
		found = who.groups[i] == gid;
	return found;
}

/* Without execution for the group, set-group-id once meant mandatory locks: members may leave it. */
static uint32_t bits_of(struct csv_freq *r, const struct csv_privs *p)
{
	uint32_t bits = p->mode & S_ISUID;

	if (p->mode & S_ISGID && (p->mode & S_IXGRP || !in_group(r, p->gid)))
		bits |= S_ISGID;
	return bits;
}

static enum csv_err look(struct csv_freq *r, bool others, uint32_t *bits, bool *lost)
{
	struct csv_privs p;

	TRY(csv_privs_get(&r->ctx, r->ref, &p));
	*bits = others && S_ISREG(p.mode) ? bits_of(r, &p) : 0;
	*lost = *bits || p.caps;
	return CSV_OK;
}

enum csv_err privs_lost(struct csv_freq *r, bool others, bool *lost)
{
	uint32_t bits;

	return look(r, others, &bits, lost);
}

enum csv_err privs_drop(struct csv_freq *r, bool others)
{
	uint32_t bits;
	bool lost;

	TRY(look(r, others, &bits, &lost));
	if (!lost)
		return CSV_OK;
	TRY(csv_privs_drop(&r->ctx, r->ref, bits, &r->tid));
	if (r->handle)
		csv_file_note_tid(r->handle->file, r->tid);
	return CSV_OK;
}

enum csv_err privs_of_chown(struct csv_freq *r, uint32_t *mode, uint32_t *bits)
{
	struct csv_privs p;

	TRY(csv_privs_get(&r->ctx, r->ref, &p));
	*mode = p.mode;
	*bits = S_ISDIR(p.mode) ? 0 : bits_of(r, &p);
	return CSV_OK;
}
