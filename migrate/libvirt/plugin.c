/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * csv.so: libvirt's lock manager for domains with disks on csvfs (qemu.conf: lock_manager = "csv").  Here are libvirt's
 * types and errors; domain.c does the work.
 *
 * Nothing changes after init, and no call keeps anything beyond its own vlock, so that any thread and a forked child
 * may make it.
 */
#include <dlfcn.h>
#include <jansson.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <uuid/uuid.h>

#include "migrate/libvirt/conf.h"
#include "migrate/libvirt/domain.h"
#include "migrate/libvirt/hook.h"
#include "migrate/libvirt/inherited.h"
#include "migrate/libvirt/lockdriver.h"
#include "migrate/libvirt/notes.h"
#include "migrate/target/disks.h"

static struct csv_domain_conf conf;
static vlock_report *report;
static const char *(*call_name)(void);

/* ---- errors ---- */

static int fail(int code, const struct csv_why *why)
{
	const char *sep = *why->hint ? "; " : "";

	if (report)
		report(VLOCK_FROM_LOCKING, code, __FILE__, __func__, __LINE__, "csvfs: %s%s%s", why->text, sep,
		       why->hint);
	else
		fprintf(stderr, "csv.so: %s%s%s\n", why->text, sep, why->hint);
	return -1;
}

static int answer(enum csv_err err, struct csv_why *why)
{
	if (err && !*why->text)
		csv_fail(why, err, "", "%s", csv_err_text(err));
	return err ? fail(VLOCK_ERR_BUSY, why) : 0;
}

/* ---- life ---- */

/*
 * libvirt does not start its QEMU driver if init fails, and then cannot manage even the domains that run.  So only an
 * incompatible interface is refused.  An unknown release with the known interface gets a warning.
 */
static enum csv_err check_version(unsigned int interface, struct csv_why *why)
{
	int (*get)(unsigned long *lib, const char *type, unsigned long *driver);
	unsigned long lib = 0;

	*(void **)&get = dlsym(RTLD_DEFAULT, VLOCK_GET_VERSION);
	if (!get || get(&lib, NULL, NULL))
		return csv_fail(why, CSV_NOTSUP, "", "this libvirt does not tell its version");
	if (VLOCK_MAJOR(interface) != VLOCK_MAJOR(VLOCK_VERSION))
		return csv_fail(
		    why, CSV_NOTSUP, "upgrade csvfs, or remove lock_manager from qemu.conf",
		    "libvirt %lu.%lu has version %u of the lock manager interface, and csv.so needs version %u",
		    VLOCK_MAJOR(lib), lib / 1000 % 1000, VLOCK_MAJOR(interface), VLOCK_MAJOR(VLOCK_VERSION));
	if (VLOCK_MAJOR(lib) < VLOCK_LIBVIRT_FIRST || VLOCK_MAJOR(lib) > VLOCK_LIBVIRT_LAST)
		fprintf(stderr,
			"csv.so: warning: csvfs supports libvirt %u.0 to %u.x, and this is %lu.%lu. Try a migration "
			"before you rely on it.\n",
			VLOCK_LIBVIRT_FIRST, VLOCK_LIBVIRT_LAST, VLOCK_MAJOR(lib), lib / 1000 % 1000);
	return CSV_OK;
}

static int init(unsigned int version, const char *config, unsigned int flags)
{
	struct csv_why why;
	enum csv_err err;

	csv_why_init(&why);
	*(void **)&report = dlsym(RTLD_DEFAULT, VLOCK_REPORT);
	*(void **)&call_name = dlsym(RTLD_DEFAULT, VLOCK_CALL_NAME);
	json_object_seed(0); /* now: a child that is forked while another thread does it would wait for that thread */
	err = check_version(version, &why);
	if (!err)
		err = csv_domain_conf_read(config, &conf, &why);
	return err ? fail(VLOCK_ERR_CONFIG, &why) : 0;
}

static int deinit(void)
{
	return 0;
}

/* ---- a domain and its disks ---- */

static void drop(struct vlock *l)
{
	struct csv_domain *dom = l->own;

	if (!dom)
		return;
	for (unsigned i = 0; i < dom->ndisks; i++) {
		free(dom->disk[i]);
		free(dom->socket[i]);
	}
	free(dom->disk);
	free(dom->socket);
	free(dom);
	l->own = NULL;
}

static int make(struct vlock *l, unsigned int object, size_t nparams, struct vlock_param *param, unsigned int flags)
{
	struct csv_domain *dom = calloc(1, sizeof(*dom));
	const char *name = "";
	char uuid[37] = "";
	struct csv_why why;

	csv_why_init(&why);
	if (!dom)
		return answer(CSV_NOMEM, &why);
	for (size_t i = 0; i < nparams; i++) {
		if (!strcmp(param[i].key, "uuid"))
			uuid_unparse_lower(param[i].value.uuid, uuid);
		else if (!strcmp(param[i].key, "name"))
			name = param[i].value.s;
		else if (!strcmp(param[i].key, "pid"))
			dom->pid = param[i].value.i;
	}
	if (object != VLOCK_OBJECT_DOMAIN || !*name || !*uuid) {
		free(dom);
		csv_fail(&why, CSV_INVAL, "", "only domains with a name and a UUID can have disks");
		return fail(VLOCK_ERR_CONFIG, &why);
	}
	csv_domain_name(name, uuid, dom->vm);
	snprintf(dom->name, sizeof(dom->name), "%s", name);
	memcpy(dom->uuid, uuid, sizeof(uuid));
	dom->conf = &conf;
	l->own = dom;
	return 0;
}

static const char *text_of(const char *key, size_t nparams, const struct vlock_param *param)
{
	for (size_t i = 0; i < nparams; i++)
		if (!strcmp(param[i].key, key) && param[i].value.s)
			return param[i].value.s;
	return "";
}

static bool append(char ***list, unsigned count, const char *text)
{
	char **longer = reallocarray(*list, count + 1, sizeof(*longer));

	if (!longer)
		return false;
	*list = longer;
	longer[count] = text ? strdup(text) : NULL;
	return longer[count] || !text;
}

/* libvirt says nothing of a vhostuser disk, so a <lease> names the image, with the disk's socket as its key. */
static int add(struct vlock *l, unsigned int type, const char *name, size_t nparams, struct vlock_param *param,
	       unsigned int flags)
{
	struct csv_domain *dom = l->own;
	bool direct = type == VLOCK_LEASE && !strcmp(text_of("lockspace", nparams, param), "csvfs");
	struct csv_why why;

	csv_why_init(&why);
	if (type != VLOCK_DISK && !direct) {
		csv_fail(&why, CSV_NOTSUP, "remove it from the domain: csvfs keeps a lease for each image by itself",
			 "<lease> is for other lock managers");
		return fail(VLOCK_ERR_CONFIG, &why);
	}
	if (flags & VLOCK_READONLY)
		return 0;
	if (flags & VLOCK_SHARED && csv_disks_check_shareable(name, dom->vm, &why))
		return answer(CSV_LEASED, &why);
	if (!append(&dom->disk, dom->ndisks, direct ? text_of("path", nparams, param) : name))
		return answer(CSV_NOMEM, &why);
	if (!append(&dom->socket, dom->ndisks, direct ? name : NULL)) {
		free(dom->disk[dom->ndisks]);
		return answer(CSV_NOMEM, &why);
	}
	dom->ndisks++;
	return 0;
}

/* ---- what happens to it ---- */

/* Only the name of libvirt's call tells a new disk from the target of a block job, which may be an outdated file. */
static bool refuses_hot_plug(const struct csv_domain *dom)
{
	const char *call = call_name ? call_name() : NULL;
	char message[CSV_HOOK_MESSAGE_MAX];

	if (!call || !strstr(call, "DomainAttachDevice") || csv_domain_run_hook(dom, "plug", "begin", message))
		return false;
	if (report)
		report(VLOCK_FROM_LOCKING, VLOCK_ERR_CONFIG, __FILE__, __func__, __LINE__, "%s", message);
	else
		fprintf(stderr, "%s\n", message);
	return true;
}

static int acquire(struct vlock *l, const char *state, unsigned int flags, int on_loss, int *fd)
{
	const struct csv_domain *dom = l->own;
	bool starts = flags & VLOCK_REGISTER_ONLY, may_attach = dom->ndisks == 1 && !dom->socket[0];
	struct csv_why why;

	csv_why_init(&why);
	if ((starts || may_attach) && csv_domain_check_direct(dom, &why))
		return fail(VLOCK_ERR_CONFIG, &why);
	if (starts)
		return answer(csv_domain_start(dom, &why) ?: csv_domain_open_direct(dom, &why), &why);
	if (may_attach && refuses_hot_plug(dom))
		return -1;
	return answer(csv_domain_runs(dom, &why), &why);
}

/* libvirt goes on whatever we say: its destination asks whose the disks are, and so does the source if that fails. */
static int release(struct vlock *l, char **state, unsigned int flags)
{
	const struct csv_domain *dom = l->own;

	if (!state) /* a disk is detached: QEMU has closed it, and the guest runs */
		csv_domain_note_detach(dom);
	else
		csv_domain_stopped(dom);
	return 0;
}

static int inquire(struct vlock *l, char **state, unsigned int flags)
{
	if (state)
		*state = NULL;
	return 0;
}

__attribute__((visibility("default"))) struct vlock_driver virLockDriverImpl = {
	.version = VLOCK_VERSION,
	.init = init,
	.deinit = deinit,
	.make = make,
	.drop = drop,
	.add = add,
	.acquire = acquire,
	.release = release,
	.inquire = inquire,
};
