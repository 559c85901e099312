/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * TLS on the source of a migration. QEMU gets its key anew each time, so the setting and the key may change while a VM
 * runs. The destination's half is vm/launch/tls.py.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "lib/text/json.h"
#include "lib/vm/tls.h"
#include "migrate/source/driver_int.h"

#define CREDENTIALS "csvfs-tls" /* the id of QEMU's object, on both ends */

static bool destination_uses_tls(const struct drive *d)
{
	return !strncmp(d->r->handoff.ho.uri, CSV_TLS_SCHEME, strlen(CSV_TLS_SCHEME));
}

static enum csv_err use_credentials(struct drive *d, const char *id)
{
	return csv_qmp_run(d->q, "migrate-set-parameters", json_pack("{ss}", "tls-creds", id), QMP_MS, NULL, d->why);
}

/* A VM that has arrived through TLS still has the credentials. */
static enum csv_err turn_off(struct drive *d)
{
	json_auto_t *parameters = csv_drive_query(d, "query-migrate-parameters");

	return csv_json_is(parameters, "tls-creds", CREDENTIALS) ? use_credentials(d, "") : CSV_OK;
}

/* A client reads its key when the object is created, so the descriptor is needed only until then. */
static enum csv_err add_credentials(struct drive *d, const json_t *added)
{
	json_t *object = json_pack("{ssssssss}", "qom-type", "tls-creds-psk", "id", CREDENTIALS, "endpoint", "client",
				   "username", CSV_TLS_USER);
	enum csv_err err;

	json_object_set_new(object, "dir", json_sprintf("/proc/self/fd/%d", (int)csv_json_int(added, "fd")));
	csv_qmp_run(d->q, "object-del", json_pack("{ss}", "id", CREDENTIALS), QMP_MS, NULL, NULL);
	err = csv_qmp_run(d->q, "object-add", object, QMP_MS, NULL, d->why);
	csv_qmp_run(d->q, "remove-fd", json_pack("{sO}", "fdset-id", json_object_get(added, "fdset-id")), QMP_MS, NULL,
		    NULL);
	return err;
}

static enum csv_err turn_on(struct drive *d, const struct csv_tls *tls)
{
	char dir[CSV_VM_PATH_MAX];
	json_t *added = NULL;
	enum csv_err err = csv_tls_export(tls, d->o->run_dir, d->o->vm, dir, d->why);
	int fd;

	if (err)
		return err;
	fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (fd < 0)
		return csv_fail(d->why, CSV_IO, "", "cannot open %s: %s", dir, strerror(errno));
	err = csv_qmp_add_fd(d->q, fd, QMP_MS, &added, d->why);
	close(fd);
	if (!err)
		err = add_credentials(d, added);
	json_decref(added);
	return err ? err : use_credentials(d, CREDENTIALS);
}

enum csv_err csv_drive_set_tls(struct drive *d, char uri[CSV_HO_URI_MAX])
{
	const char *announced = d->r->handoff.ho.uri;
	struct csv_tls tls;
	enum csv_err err = csv_tls_load(&tls, d->why);

	if (err)
		return err;
	if (tls.on != destination_uses_tls(d))
		return csv_fail(d->why, CSV_INVAL, "set [migration] tls in csvfs.conf to the same value on both",
				"%s requires TLS for migrations, but %s does not use it",
				tls.on ? "this node" : d->o->to, tls.on ? d->o->to : "this node");
	if (!tls.on) {
		snprintf(uri, CSV_HO_URI_MAX, "%s", announced);
		return turn_off(d);
	}
	snprintf(uri, CSV_HO_URI_MAX, "tcp:%s", announced + strlen(CSV_TLS_SCHEME));
	return turn_on(d, &tls);
}

void csv_drive_explain_tls_failure(struct drive *d)
{
	json_auto_t *info = destination_uses_tls(d) ? csv_drive_query(d, "query-migrate") : NULL;
	const char *text = csv_json_text(info, "error-desc");

	if (strstr(text, "TLS handshake"))
		csv_fail(d->why, CSV_IO, "both nodes need the same " CSV_TLS_KEY_FILE, "%s", text);
}
