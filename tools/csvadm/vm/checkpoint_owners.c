/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A checkpoint stays with its disk, so the disks of a VM can have checkpoints that are not this VM's.  A borrowed disk
 * has those of its owner, and a disk that has moved here has those of its former VM.
 *
 *	the checkpoint                                          revert   delete
 *	is this VM's, on a borrowed disk                        no       yes, as a backup must
 *	was taken for another VM that owns or uses the disk     no       no
 *	was taken for the disk's former VM                      no       yes
 *	has the name of a different checkpoint on another disk  no       as the rows above say
 *
 * With --disk, and for a libvirt domain, there is no definition to compare with, so only the last row applies.
 */
#include <stdio.h>
#include <string.h>

#include "csv/attributes.h"
#include "lib/base/try.h"
#include "tools/csvadm/vm/checkpoint.h"
#include "tools/csvadm/vm/users.h"
#include "vm/owner.h"

#define GIVE_HINT "correct the definition, or give the file to this VM with setfattr -x " CSV_XATTR_OWNER

/* A disk with its chain, or a part with its clones. */
struct subject {
	char path[PATH_MAX + CSV_CKPT_FILE_SIZE];
	const char *folder;
	const struct csv_ckpt *checkpoints;
	unsigned count;
	const struct csv_ckpt *named; /* the checkpoint of the command, or NULL */
};

/* False: `index` is past the last one. */
static bool get_subject(struct csv_ckpt_vm *vm, unsigned index, struct subject *s)
{
	const char *file;

	if (index < vm->ndisks) {
		struct csv_ckpt_disk *d = &vm->disks[index];

		*s = (struct subject){ "", d->folder, d->checkpoints, d->count, csv_ckpt_named(d, vm->name) };
		file = d->file;
	} else if (index < vm->ndisks + vm->nparts) {
		struct csv_ckpt_part *p = &vm->parts[index - vm->ndisks];

		*s = (struct subject){ "", p->folder, p->checkpoints, p->count, csv_ckpt_part_named(p, vm->name) };
		file = p->file;
	} else {
		return false;
	}
	snprintf(s->path, sizeof(s->path), "%.4095s/%.239s", s->folder, file);
	return true;
}

static bool is_taken_for(const struct csv_ckpt_vm *vm, const struct csv_ckpt *ckpt)
{
	return !strcmp(ckpt->vm, vm->target.name);
}

static enum csv_err refuse_borrowed(struct csv_ckpt_vm *vm, const struct subject *s)
{
	json_auto_t *record = csv_vm_owner_read(s->path);
	const char *owner = csv_vm_other_owner(&vm->defined, s->path, record);

	return owner ? csv_fail(&vm->c->why, CSV_BUSY, GIVE_HINT, "%.150s belongs to the VM %.63s", s->path, owner)
		     : CSV_OK;
}

/* A disk outside its VM's folder has no owner, and a copied definition has the UUID of an imported disk's owner. */
static enum csv_err refuse_if_still_used(struct csv_ckpt_vm *vm, const struct subject *s, const struct csv_ckpt *ckpt)
{
	json_auto_t *files = json_object();
	struct csv_call quiet = *vm->c;
	struct csv_vm_target taker;

	if (!csv_name_ok(ckpt->vm, CSV_VMNAME_MAX) || csv_vm_target(&quiet, ckpt->vm, &taker) ||
	    csv_vm_locate(&quiet, &taker) || !*taker.definition)
		return CSV_OK;
	csv_vm_add_uses(files, taker.definition, CSV_VM_USES_ANY, json_true());
	if (!json_object_get(files, s->path))
		return CSV_OK;
	return csv_fail(&vm->c->why, CSV_BUSY, "correct the definition, or run the command for that VM",
			"the checkpoint %s was taken for the VM %.63s, which also uses %.100s", ckpt->name, ckpt->vm,
			s->path);
}

static enum csv_err check_delete(struct csv_ckpt_vm *vm, const struct subject *s, const struct csv_ckpt *ckpt)
{
	/* The next command removes what an interrupted one has left, whoever runs it. */
	if (is_taken_for(vm, ckpt) || (!*ckpt->vm && ckpt->unfinished))
		return CSV_OK;
	TRY(refuse_borrowed(vm, s));
	return refuse_if_still_used(vm, s, ckpt);
}

/* The checkpoint's file still has the owner that its disk had then.  A copy of the file has none. */
static enum csv_err refuse_former(struct csv_ckpt_vm *vm, const struct subject *s)
{
	char path[sizeof(s->path)];
	json_auto_t *record = NULL;

	snprintf(path, sizeof(path), "%.4095s/%.239s", s->folder, s->named->file);
	record = csv_vm_owner_read(path);
	if (!csv_vm_owner_is_stranger(&vm->defined, record))
		return CSV_OK;
	return csv_fail(&vm->c->why, CSV_BUSY,
			"delete the checkpoint, or give that file to this VM with setfattr -x " CSV_XATTR_OWNER,
			"%.150s was taken for the VM %.63s", path, *s->named->vm ? s->named->vm : "that had the disk");
}

static enum csv_err check_revert(struct csv_ckpt_vm *vm, const struct subject *s)
{
	TRY(refuse_borrowed(vm, s));
	if (is_taken_for(vm, s->named))
		return CSV_OK;
	TRY(refuse_if_still_used(vm, s, s->named));
	return refuse_former(vm, s);
}

/* Sets *first to one of the checkpoint's files, or to NULL. */
static enum csv_err refuse_mixture(struct csv_ckpt_vm *vm, const struct csv_ckpt **first)
{
	struct subject s;

	*first = NULL;
	for (unsigned i = 0; get_subject(vm, i, &s); i++) {
		if (s.named && *first && !csv_ckpt_is_same(*first, s.named))
			return csv_fail(&vm->c->why, CSV_BUSY,
					"delete the one that came with a disk: name that disk with --disk in csvadm vm "
					"checkpoint delete",
					"%.80s and %.80s belong to different checkpoints of the same name",
					(*first)->file, s.named->file);
		*first = *first ?: s.named;
	}
	return CSV_OK;
}

enum csv_err csv_ckpt_check_owners(struct csv_ckpt_vm *vm, enum csv_ckpt_action action)
{
	const struct csv_ckpt *goal = NULL; /* of a revert */
	struct subject s;

	if (action == CSV_CKPT_CREATE)
		return CSV_OK;
	if (action == CSV_CKPT_REVERT)
		TRY(refuse_mixture(vm, &goal));
	for (unsigned i = 0; vm->defined.definition && get_subject(vm, i, &s); i++) {
		if (s.named)
			TRY(goal ? check_revert(vm, &s) : check_delete(vm, &s, s.named));
		for (unsigned k = 0; goal && vm->drop_later && k < s.count; k++)
			if (s.checkpoints[k].time_ns > goal->time_ns)
				TRY(check_delete(vm, &s, &s.checkpoints[k]));
	}
	for (unsigned i = 0; goal && get_subject(vm, i, &s); i++)
		if (s.named)
			TRY(csv_ckpt_refuse_backing(vm, s.path));
	return CSV_OK;
}
