/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/setup/node.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/env.h"
#include "lib/base/hex.h"
#include "lib/host/mountfile.h"
#include "tools/csvadm/setup/address.h"
#include "tools/csvadm/setup/etc.h"
#include "tools/csvadm/setup/services.h"

#define COROSYNC_KEY_BYTES 256 /* as corosync-keygen makes it */
#define TLS_KEY_BYTES 32

static enum csv_err load_keys(struct csv_setup *s, struct csv_why *why)
{
	size_t size = 0;
	char *text;
	enum csv_err err = csv_etc_read(CSV_TLS_KEY_FILE, &text, &size, why);

	if (text && size >= sizeof(s->keys.tls))
		err = csv_fail(why, CSV_INVAL,
			       "keep only the line that starts with csvfs:", CSV_TLS_KEY_FILE " is too long");
	else if (text)
		memcpy(s->keys.tls, text, size + 1);
	free(text);
	if (err || s->kind != CSV_SETUP_MANAGED)
		return err;
	err = csv_etc_read(CSV_COROSYNC_KEY, &text, &size, why);
	if (text) /* corosync reads no more than this either */
		csv_hex(s->keys.corosync, text,
			size < sizeof(s->keys.corosync) / 2 ? size : sizeof(s->keys.corosync) / 2);
	free(text);
	return err;
}

static enum csv_setup_kind kind_of(const struct csv_setup *s)
{
	if (s->file.managed)
		return CSV_SETUP_MANAGED;
	if (s->live.running && !csv_coroconf_is_sample(&s->live.conf))
		return CSV_SETUP_FOREIGN;
	return s->text && *s->text && !csv_coroconf_is_sample(&s->file) ? CSV_SETUP_FOREIGN : CSV_SETUP_NONE;
}

enum csv_err csv_setup_load(struct csv_setup *s, struct csv_why *why)
{
	enum csv_err err;
	bool malformed;

	free(s->text);
	memset(s, 0, sizeof(*s));
	if (geteuid())
		return csv_fail(why, CSV_PERM, "run it as root", "this command needs root");
	err = csv_etc_read(CSV_COROSYNC_CONF, &s->text, NULL, why);
	if (err)
		return err;
	malformed = s->text && !csv_coroconf_parse(s->text, &s->file);
	csv_corosync_query(&s->live);
	s->kind = kind_of(s);
	err = load_keys(s, why);
	if (!err && malformed && s->file.managed)
		err = csv_fail(why, CSV_INVAL, "run corosync -t to find the line",
			       CSV_COROSYNC_CONF " has a syntax error");
	if (!err)
		err = csv_settings_read(&s->migration, why);
	if (!err && s->live.silent)
		err = csv_fail(why, CSV_TIMEOUT, "read corosync's log, and restart corosync if it hangs",
			       "corosync does not answer");
	return err;
}

enum csv_err csv_setup_check_utf8(const char *text, struct csv_why *why)
{
	json_t *string = json_string(text);

	if (!string)
		return csv_fail(why, CSV_INVAL, "save it as UTF-8, and run the command again",
				CSV_COROSYNC_CONF " is not UTF-8");
	json_decref(string);
	return CSV_OK;
}

struct csv_coro_node *csv_setup_self(struct csv_coroconf *conf)
{
	for (unsigned i = 0; i < conf->count; i++)
		if (csv_address_is_local(conf->node[i].address[0], NULL))
			return &conf->node[i];
	return NULL;
}

void csv_setup_make_keys(struct csv_cluster_keys *keys)
{
	struct csv_env *env = csv_env_system();
	uint8_t bytes[COROSYNC_KEY_BYTES];
	char hex[2 * TLS_KEY_BYTES + 1];

	if (!*keys->corosync) {
		env->random(env, bytes, COROSYNC_KEY_BYTES);
		csv_hex(keys->corosync, bytes, COROSYNC_KEY_BYTES);
	}
	if (!*keys->tls) {
		env->random(env, bytes, TLS_KEY_BYTES);
		csv_hex(hex, bytes, TLS_KEY_BYTES);
		snprintf(keys->tls, sizeof(keys->tls), CSV_TLS_USER ":%s\n", hex);
	}
}

void csv_setup_make_id(char id[CSV_SETUP_ID_SIZE])
{
	struct csv_env *env = csv_env_system();
	uint8_t bytes[CSV_SETUP_ID_SIZE / 2];

	env->random(env, bytes, sizeof(bytes));
	csv_hex(id, bytes, sizeof(bytes));
}

enum csv_err csv_setup_write_cluster(const struct csv_setup *old, const char *text, const struct csv_cluster_keys *keys,
				     struct csv_why *why)
{
	uint8_t key[sizeof(keys->corosync) / 2];
	size_t size = strlen(keys->corosync) / 2;
	enum csv_err err = CSV_OK;

	for (size_t i = 0; i < size; i++)
		key[i] = (uint8_t)strtoul((char[]){ keys->corosync[2 * i], keys->corosync[2 * i + 1], 0 }, NULL, 16);
	if (old->kind == CSV_SETUP_NONE)
		err = csv_etc_backup(CSV_COROSYNC_CONF, 0644, why);
	/* An interrupted join may have written the cluster's key already, and no copy of that must stay after a leave.
	 */
	if (!err && old->kind == CSV_SETUP_NONE && !csv_etc_has_content(CSV_COROSYNC_KEY, key, size))
		err = csv_etc_backup(CSV_COROSYNC_KEY, 0400, why);
	if (!err)
		err = csv_etc_write(CSV_COROSYNC_KEY, key, size, 0400, why);
	return err ? err : csv_etc_write(CSV_COROSYNC_CONF, text, strlen(text), CSV_ETC_KEEP_MODE, why);
}

enum csv_err csv_setup_write_migration(const struct csv_migration_conf *m, const char *key, struct csv_why *why)
{
	enum csv_err err = csv_etc_write(CSV_TLS_KEY_FILE, key, strlen(key), 0600, why);

	return err ? err : csv_settings_write(m, why);
}

enum csv_err csv_setup_erase(const struct csv_setup *s, struct csv_why *why)
{
	enum csv_err err = csv_settings_write(&(struct csv_migration_conf){ 0 }, why);

	if (!err)
		err = csv_etc_remove(CSV_TLS_KEY_FILE, why);
	if (err || s->kind != CSV_SETUP_MANAGED)
		return err;
	err = csv_etc_remove(CSV_COROSYNC_KEY, why);
	return err ? err : csv_etc_restore(CSV_COROSYNC_CONF, why);
}

static void note_mount(void *dir, const struct csv_mountfile *f)
{
	snprintf(dir, PATH_MAX, "%s", f->dir);
}

enum csv_err csv_setup_refuse_mounts(struct csv_call *c, const char *verb, const char *action, struct csv_why *why)
{
	char dir[PATH_MAX] = "", hint[160];

	csv_mountfile_each(c->run_dir, note_mount, dir);
	if (!*dir)
		return CSV_OK;
	snprintf(hint, sizeof(hint), "run csvadm %s %.80s before you %s", verb, dir, action);
	return csv_fail(why, CSV_BUSY, hint, "a volume is mounted on %.200s", dir);
}

/*
 * csvlockd reads the migration address only when it starts, and an interrupted command may have written it. So an idle
 * csvlockd is always restarted. One that serves volumes is left to the administrator.
 */
enum csv_err csv_setup_start(struct csv_call *c, const struct csv_setup *old, uint64_t version)
{
	bool idle = !csv_setup_refuse_mounts(c, "", "", NULL);
	/* A node that was removed and joins again is no member, so the reload has not reached it. */
	bool outdated = old->kind == CSV_SETUP_NONE || csv_coroconf_is_sample(&old->live.conf) ||
			(idle && version && old->live.conf.version != version);
	struct csv_migration_conf now;
	enum csv_err err = csv_settings_read(&now, &c->why);

	if (!err && !idle && strcmp(now.address, old->migration.address) != 0)
		csv_warning(c, "restart csvlockd to make it use the migration address %s", now.address);
	if (!err && old->kind != CSV_SETUP_FOREIGN)
		err = csv_service_start(c, CSV_COROSYNC, outdated);
	return err ? err : csv_service_start(c, CSV_LOCKD, idle);
}

enum csv_err csv_setup_report(struct csv_call *c)
{
	struct csv_setup s = { 0 };
	enum csv_err err = csv_setup_load(&s, &c->why);
	json_t *nodes;

	free(s.text);
	if (err)
		return err;
	if (s.live.conf.has_witness && s.live.conf.count % 2 && s.kind == CSV_SETUP_MANAGED)
		csv_warning(c, "the witness does not help an odd number of nodes; run csvadm cluster witness remove");
	nodes = json_array();
	for (unsigned i = 0; i < s.live.conf.count; i++) {
		json_t *node = json_object();

		csv_out_str(node, "name", s.live.conf.node[i].name);
		csv_out_u64(node, "id", s.live.conf.node[i].id);
		csv_out_str(node, "address", s.live.conf.node[i].address[0]);
		json_object_set_new(node, "online", json_boolean(s.live.member[i]));
		json_array_append_new(nodes, node);
	}
	c->result = json_object();
	csv_out_str(c->result, "cluster", s.live.conf.cluster);
	json_object_set_new(c->result, "adopted", json_boolean(s.kind == CSV_SETUP_FOREIGN));
	json_object_set_new(c->result, "quorate", json_boolean(s.live.quorate));
	csv_out_str(c->result, "migration_address", s.migration.address);
	json_object_set_new(c->result, "nodes", nodes);
	csv_out_str(c->result, "witness", s.live.conf.witness);
	return CSV_OK;
}
