/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * What the destination of a handoff does before it says "prepared": compares the VM's
 * definition with the hash it was told and, for a migration, has the hook vm-launch
 * start the incoming VM.  Both in a child: the loop never waits for the LUN (L5).
 *
 * The hook is a file of this node, owned by root and writable by nobody else; nothing
 * that comes over the wire or lies on the volume is ever a command.
 */
#include <fcntl.h>
#include <linux/openat2.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "lib/base/hex.h"
#include "lib/host/program.h"
#include "lib/host/protect.h"
#include "lib/base/sha256.h"
#include "lib/vm/tls.h"
#include "lockd/daemon/daemon.h"
#include "lockd/vm/handoff.h"
#include "lockd/daemon/helper.h"

#define DEFINITION_MAX (1u << 20)
#define OUTPUT_MAX 4096u
#define HOOK_BUSY 3 /* exit codes of the hook: vm/launch/errors.py */
#define HOOK_KEPT 10
#define MISMATCH 120 /* exit codes of the child before it is the hook */
#define UNREADABLE 121
#define NO_HOOK 122

struct launch {
	struct csv_list link;
	struct csv_daemon *d;
	struct csv_ho_msg *armed; /* NULL: sent on */
	struct csv_helper helper;
	char output[OUTPUT_MAX];
	uint8_t id[CSV_HO_ID];
};

static struct csv_list launches = CSV_LIST_INIT(launches);

static void forget(struct launch *l)
{
	csv_list_del(&l->link);
	free(l->armed);
	free(l);
}

static void answer(struct launch *l, enum csv_err err, const char *why)
{
	struct csv_ho_msg *m = l->armed;

	l->armed = NULL;
	if (err) {
		m->event = CSV_HO_EV_REFUSED;
		m->err = err;
		snprintf(m->why, sizeof(m->why), "%s", why);
	}
	if (l->d->machine)
		csv_driver_handoff(l->d, m);
	free(m);
}

/* ---- in the child ---- */

/* The program that gives the VM its name lies beside csvlockd. */
static void name_registrar(void)
{
	char path[PATH_MAX];

	csv_find_program("csv-vm-exec", path);
	if (*path == '/')
		setenv("CSV_VM_EXEC", path, 0);
}

/* Hashes the definition if it is a regular file below the mount.  No link or device node leads root to the host. */
static bool hash_definition(const char *mount, const char *relative, uint64_t *size, uint8_t sum[32])
{
	struct open_how how = { .flags = O_PATH | O_CLOEXEC, .resolve = RESOLVE_BENEATH | RESOLVE_NO_MAGICLINKS };
	int root = open(mount, O_PATH | O_DIRECTORY | O_CLOEXEC);
	long fd = root < 0 ? -1 : syscall(SYS_openat2, root, relative, &how, sizeof(how));
	char handle[48];
	struct stat st;

	snprintf(handle, sizeof(handle), "/proc/self/fd/%ld", fd);
	return fd >= 0 && !fstat((int)fd, &st) && S_ISREG(st.st_mode) &&
	       csv_sha256_file(handle, DEFINITION_MAX, size, sum) == CSV_OK;
}

static _Noreturn void child(int out, const struct csv_ho_plan *p, const char *mount, const char *uri, const char *note)
{
	uint8_t sum[32];
	uint64_t size;
	char hook[PATH_MAX], definition[PATH_MAX], text[65];

	dup2(open("/dev/null", O_RDONLY | O_CLOEXEC), 0);
	dup2(out, 1);
	dup2(out, 2);
	if (!hash_definition(mount, p->definition, &size, sum))
		_exit(UNREADABLE);
	if (size != p->definition_size || memcmp(sum, p->definition_sha256, 32))
		_exit(MISMATCH);
	if (!p->launch)
		_exit(0);
	if (!csv_find_hook("vm-launch", hook))
		_exit(NO_HOOK);
	setenv("CSV_DEFINITION_SHA256", csv_hex(text, sum, sizeof(sum)), 1);
	setenv("CSV_INCOMING_FILE", note, 1);
	name_registrar();
	snprintf(definition, sizeof(definition), "%s/%s", mount, p->definition);
	csv_unprotect_self();
	execl(hook, hook, definition, uri, (char *)NULL);
	_exit(NO_HOOK);
}

/* ---- its end ---- */

/* The value of "key": in the hook's one JSON object: a number, or a string without escapes. */
static bool field(const char *text, const char *key, char *value, size_t size)
{
	char quoted[32];
	const char *at, *end;

	snprintf(quoted, sizeof(quoted), "\"%s\":", key);
	at = strstr(text, quoted);
	if (!at)
		return false;
	at += strlen(quoted);
	at += strspn(at, " ");
	end = *at == '"' ? strchr(++at, '"') : at + strspn(at, "0123456789");
	if (!end || end == at || (size_t)(end - at) >= size)
		return false;
	memcpy(value, at, (size_t)(end - at));
	value[end - at] = 0;
	return true;
}

static void last_line(const char *text, char *line, size_t size)
{
	size_t len = strlen(text);
	const char *at;

	while (len && text[len - 1] == '\n')
		len--;
	for (at = text + len; at > text && at[-1] != '\n'; at--)
		;
	snprintf(line, size, "%.*s", (int)(text + len - at), at);
}

static enum csv_err error_of(int code)
{
	return code == HOOK_BUSY ? CSV_BUSY : code == HOOK_KEPT ? CSV_KEPT : CSV_IO;
}

static void failed(struct launch *l, int status)
{
	int code = WIFEXITED(status) ? WEXITSTATUS(status) : -1;
	char why[CSV_HO_WHY_MAX];

	if (code == MISMATCH) {
		answer(l, CSV_DAMAGED, "the VM's definition read here is not the one that was sent");
	} else if (code == UNREADABLE) {
		answer(l, CSV_NOENT, "the VM's definition cannot be read");
	} else if (code == NO_HOOK) {
		answer(l, CSV_PERM, "no hook vm-launch that belongs to root and only root can write");
	} else if (WIFSIGNALED(status) && WTERMSIG(status) == SIGKILL) {
		snprintf(why, sizeof(why), "vm-launch took longer than %u s, or was killed", CSV_LAUNCH_MS / 1000);
		answer(l, CSV_IO, why);
	} else {
		last_line(l->output, why, sizeof(why));
		answer(l, error_of(code), *why ? why : "vm-launch did not answer");
	}
}

/* A site's own hook may know nothing of TLS. */
static bool lacks_tls(const char *uri)
{
	struct csv_tls tls;

	return (csv_tls_load(&tls, NULL) || tls.on) && strncmp(uri, CSV_TLS_SCHEME, strlen(CSV_TLS_SCHEME)) != 0;
}

static void ended(void *arg, int status)
{
	struct launch *l = arg;
	const struct csv_handoff *h;
	char text[32];

	if (!WIFEXITED(status) || WEXITSTATUS(status)) {
		csv_incoming_note(l->d, l->id, 0);
		failed(l, status);
		forget(l);
		return;
	}
	h = l->d->machine ? csv_ho_find(csv_machine_handoffs(l->d->machine), l->id) : NULL;
	if (h && h->plan.launch) {
		bool told = field(l->output, "pid", text, sizeof(text));

		csv_incoming_note(l->d, l->id, told ? (pid_t)strtol(text, NULL, 10) : 0);
		field(l->output, "incoming", l->armed->plan.uri, sizeof(l->armed->plan.uri));
	}
	if (h && h->plan.launch && lacks_tls(l->armed->plan.uri))
		answer(l, CSV_INVAL, "the hook vm-launch did not set up TLS, which [migration] tls requires");
	else
		answer(l, CSV_OK, "");
	forget(l);
}

/* ---- the beginning ---- */

static const struct csv_peer *volume_of(struct csv_daemon *d, const uint8_t *uuid)
{
	csv_list_each(const struct csv_peer, p, &d->peers, link) {
		if (p->role == CSV_ROLE_FS && !p->closing && !memcmp(p->hello.uuid, uuid, 16))
			return p;
	}
	return NULL;
}

/* Where the incoming VM is to listen: as the request wishes, else as this node's configuration says. */
static bool choose_uri(const struct csv_daemon *d, const struct csv_ho_plan *p, char *uri, size_t size)
{
	const char *wish = p->uri, *address = d->conf.migration_address;

	if (!p->launch)
		return true;
	if (!strncmp(wish, "tcp:", 4) && wish[4] && wish[4] != ':') {
		const char *host_end = wish[4] == '[' ? strchr(wish, ']') : wish + 4;
		bool port = host_end && strchr(host_end, ':');

		snprintf(uri, size, "%s%s", wish, port ? "" : ":0");
		return true;
	}
	if (*wish || !*address)
		return false;
	snprintf(uri, size, *address != '[' && strchr(address, ':') ? "tcp:[%s]:0" : "tcp:%s:0", address);
	return true;
}

/* False: there is no child. */
static bool spawn(struct launch *l, const struct csv_ho_plan *p, const char *mount, const char *uri)
{
	char note[256];
	pid_t pid;

	csv_incoming_path(l->d, l->id, note, sizeof(note));
	pid = csv_helper_fork(&l->helper, CSV_LAUNCH_MS);
	if (!pid)
		child(l->helper.fd, p, mount, uri, note);
	return pid > 0;
}

/* Only below the mount. */
static bool stays_inside(const char *rel)
{
	size_t len = strlen(rel);

	return *rel != '/' && strncmp(rel, "../", 3) && !strstr(rel, "/../") &&
	       !(len >= 2 && !strcmp(rel + len - 2, ".."));
}

static bool is_launching(const uint8_t *id)
{
	csv_list_each(struct launch, launch, &launches, link) {
		if (!memcmp(launch->id, id, CSV_HO_ID))
			return true;
	}
	return false;
}

void csv_launch_start(struct csv_daemon *d, struct csv_ho_msg *armed)
{
	const struct csv_handoff *h = csv_ho_find(csv_machine_handoffs(d->machine), armed->id);
	const struct csv_peer *fs = h ? volume_of(d, h->plan.uuid) : NULL;
	struct launch *l;
	char uri[CSV_HO_URI_MAX + 80] = "";

	/* Asked again while the hook runs, because the csvfs has attached anew: the hook's answer serves both. */
	if (is_launching(armed->id)) {
		free(armed);
		return;
	}
	/* Asked again after we were restarted: what our predecessor has started cannot tell us where it listens. */
	if (csv_incoming_renew(d, armed))
		return;
	l = calloc(1, sizeof(*l));
	CSV_ASSERT(l);
	l->d = d;
	l->armed = armed;
	l->helper = (struct csv_helper){
		.loop = d->loop, .ended = ended, .arg = l, .text = l->output, .size = sizeof(l->output), .leads = true
	};
	memcpy(l->id, armed->id, CSV_HO_ID);
	csv_list_push_back(&launches, &l->link);
	if (!fs) {
		forget(l); /* gone meanwhile */
		return;
	}
	if (!stays_inside(h->plan.definition)) {
		answer(l, CSV_INVAL, "the definition is not on the volume");
	} else if (h->plan.launch && !*h->plan.definition) {
		answer(l, CSV_INVAL, "a VM without definition cannot be started");
	} else if (!choose_uri(d, &h->plan, uri, sizeof(uri))) {
		answer(l, CSV_INVAL,
		       "where to listen is not known: give --uri tcp:IP, or [migration] address in csvfs.conf");
	} else if (!spawn(l, &h->plan, fs->hello.mount, uri)) {
		answer(l, CSV_NOMEM, "vm-launch cannot be started");
	} else {
		return;
	}
	forget(l);
}

void csv_launch_free(struct csv_daemon *d)
{
	csv_list_drain(struct launch, l, &launches, link) {
		csv_helper_kill(&l->helper);
		forget(l);
	}
}
