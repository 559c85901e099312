/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The session: log in, and end it when it is lost.
 *
 * libiscsi's automatic reconnect is off: it would resend everything at once, before
 * anybody has looked whether this host is fenced.  Its time-outs are not used either:
 * they do not run while it is disconnected, and a command that has timed out may
 * still be executed by the target later.  The only way to be rid of a command is its
 * answer or the end of its session.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/clock.h"
#include "lib/bdev/iscsi_impl.h"

#define CLAIM_TRIES 3u

void csv_iscsi_note_lost(struct iscsi_dev *d, const char *reason)
{
	if (d->lost)
		return;
	d->lost = true;
	snprintf(d->reason, sizeof(d->reason), "%s", reason);
}

void csv_iscsi_note_not_ready(struct iscsi_dev *d, uint64_t *since, const char *reason)
{
	if (!*since)
		*since = csv_mono_ms();
	if (!d->leave_ms || *since < d->leave_ms)
		d->leave_ms = *since;
	if (!d->lost)
		snprintf(d->reason, sizeof(d->reason), "the LUN is not accessible at %.60s: %s",
			 d->name.portal[d->portal], reason);
}

void csv_iscsi_drop(struct iscsi_dev *d)
{
	if (!d->ctx)
		return;
	if (d->up) {
		csv_list_each(struct iscsi_cmd, cmd, &d->inflight, link)
			if (cmd->op != CSV_IO_READ)
				d->unknown_writes = true;
		csv_bdev_generation_bump(&d->dev);
		d->lost_ms = csv_mono_ms() - d->silent_ms;
	}
	d->gate = false;
	d->lost = true; /* call-backs of cancelled commands must not start anything */
	iscsi_destroy_context(d->ctx);
	csv_iscsi_reclaim(d);
	d->ctx = NULL;
	d->leave_ms = 0;
	d->up = false;
	d->lost = false;
	d->nop_out = d->on_trial = false;
	csv_iscsi_forget_cleared(d);
}

static void login_cb(struct iscsi_context *ctx, int status, void *data, void *arg)
{
	struct iscsi_dev *d = arg;

	d->login_done = true;
	d->login_status = status;
	snprintf(d->login_error, sizeof(d->login_error), "%s", iscsi_get_error(ctx));
}

static struct iscsi_context *new_context(struct iscsi_dev *d)
{
	struct iscsi_context *ctx = iscsi_create_context(d->initiator);

	if (!ctx)
		return NULL;
	iscsi_set_noautoreconnect(ctx, 1);
	iscsi_set_session_type(ctx, ISCSI_SESSION_NORMAL);
	iscsi_set_targetname(ctx, d->name.target);
	csv_iscsi_set_isid(ctx, d->isid);
	if (d->chap.n)
		iscsi_set_initiator_username_pwd(ctx, d->chap.account[d->chap.current].user,
						 d->chap.account[d->chap.current].secret);
	else if (d->offers_chap) /* the target chooses the method None, and never sees this account */
		iscsi_set_initiator_username_pwd(ctx, "none", "none");
	if (*d->chap.target.user)
		iscsi_set_target_username_pwd(ctx, d->chap.target.user, d->chap.target.secret);
	return ctx;
}

/* Waits for login_cb(); false: time is up or libiscsi gave up. */
static bool wait_login(struct iscsi_dev *d, uint64_t deadline)
{
	d->login_done = false;
	while (!d->login_done) {
		uint64_t now = csv_mono_ms();

		if (d->lost || now >= deadline)
			return false;
		csv_iscsi_pump(d, deadline - now > 200 ? 200 : (unsigned)(deadline - now));
	}
	return true;
}

/* The part of libiscsi's text that says something: after its own framing, without the newline. */
static const char *reason_of(struct iscsi_dev *d)
{
	char *p = strstr(d->login_error, "socket error ");

	d->login_error[strcspn(d->login_error, "\n")] = 0;
	p = p ? p + strlen("socket error ") : d->login_error;
	p[strcspn(p, "(")] = 0;
	return p[0] ? p : "no answer";
}

static enum csv_err fail_to_reach(struct iscsi_dev *d, const char *portal, const char *reason, struct csv_why *why)
{
	return csv_fail(why, CSV_UNREACH, "check that the target runs and that the network to it is up",
			"cannot reach the iSCSI target %.64s at %.60s: %.60s", d->name.target, portal, reason);
}

/* Login status class and detail, RFC 7143 11.13.5, which libiscsi gives as the last number of its text. */
static int login_status(const struct iscsi_dev *d)
{
	const char *open = strrchr(d->login_error, '(');

	return open ? atoi(open + 1) : 0;
}

/* libiscsi knows "moved temporarily" as a redirect, and reports "moved permanently" as an error. */
static bool redirected(struct iscsi_dev *d)
{
	return d->login_status == SCSI_STATUS_REDIRECT ||
	       (d->login_status != SCSI_STATUS_GOOD && login_status(d) >> 8 == 1 &&
		iscsi_get_target_address(d->ctx)[0]);
}

/* The user is not named: in a file of the oldest format that word could be part of the secret. */
static enum csv_err not_authenticated(struct iscsi_dev *d, const char *portal, struct csv_why *why)
{
	if (!d->chap.n)
		return csv_fail(
		    why, CSV_ACCESS,
		    "write user = USER and secret = SECRET into /etc/csvfs/chap/NAME (mode 0600) and append ?chap=NAME",
		    "the iSCSI target %.64s at %.60s requires CHAP", d->name.target, portal);
	if (d->chap.ambiguous_line)
		return csv_fail(
		    why, CSV_ACCESS, "check the user and the secret, and put a value with # or ; in quotes",
		    "the iSCSI target %.40s refuses the CHAP account in /etc/csvfs/chap/%.40s, both with and "
		    "without the quotes or comment in line %u",
		    d->name.target, d->name.chap, d->chap.ambiguous_line);
	return csv_fail(why, CSV_ACCESS,
			*d->chap.target.user
			    ? "check user and secret against the target's account, and enable mutual CHAP on the target"
			    : "check the lines user = USER and secret = SECRET against the target's account",
			"the iSCSI target %.64s at %.40s refuses the CHAP account in /etc/csvfs/chap/%s",
			d->name.target, portal, d->name.chap);
}

static enum csv_err refused(struct iscsi_dev *d, const char *portal, struct csv_why *why)
{
	/* libiscsi has no code for a target that fails mutual CHAP. Its texts for that name CHAP_N, CHAP_R or a CHAP
	 * name. */
	if (*d->chap.target.user && strstr(d->login_error, "CHAP"))
		return csv_fail(
		    why, CSV_ACCESS,
		    "check target_user and target_secret against the target's own account. If they are right, "
		    "another host may pose as the target",
		    "the iSCSI target %.64s at %.40s fails mutual CHAP with /etc/csvfs/chap/%s", d->name.target, portal,
		    d->name.chap);
	switch (login_status(d)) {
	case 0x0201:
		return not_authenticated(d, portal, why);
	case 0x0202:
		return csv_fail(why, CSV_ACCESS, "check initiator name and CHAP secret against the target's list",
				"the iSCSI target %.64s at %.60s refuses this node", d->name.target, portal);
	case 0x0203:
		return csv_fail(why, CSV_NOENT, "check the IQN, and that the target admits this initiator",
				"there is no iSCSI target %.100s at %.60s", d->name.target, portal);
	case 0x0301: /* LIO also says this of a name that it does not know */
		return csv_fail(why, CSV_UNREACH, "check the IQN, and that the target is enabled",
				"cannot reach the iSCSI target %.64s at %.60s: %.60s", d->name.target, portal,
				reason_of(d));
	default:
		return fail_to_reach(d, portal, reason_of(d), why);
	}
}

/* Targets admit initiators by name, so a failed login ends with that name. The rest is cut if there is no room. */
static enum csv_err name_initiator(const struct iscsi_dev *d, enum csv_err err, struct csv_why *why)
{
	char suffix[sizeof(why->text)];
	size_t length, room;

	if (!why)
		return err;
	snprintf(suffix, sizeof(suffix), " (initiator %.140s)", d->initiator);
	length = strlen(why->text);
	room = sizeof(why->text) - 1 - strlen(suffix);
	memcpy(why->text + (length < room ? length : room), suffix, strlen(suffix) + 1);
	return err;
}

/* One connection and login; REDIRECT leaves the new address in `to`. */
static enum csv_err attempt(struct iscsi_dev *d, const char *portal, uint64_t deadline, char *to, size_t size,
			    struct csv_why *why)
{
	uint64_t connect_by = csv_mono_ms() + CSV_RELAY_STEP_MS;

	/* A dead portal must not keep a relay waiting. */
	if (connect_by > deadline || !(d->single || csv_iscsi_may_redirect(d)))
		connect_by = deadline;
	d->login_error[0] = 0;
	d->ctx = new_context(d);
	if (!d->ctx)
		return csv_fail(why, CSV_NOMEM, NULL, "out of memory");
	if (iscsi_connect_async(d->ctx, portal, login_cb, d)) {
		snprintf(d->login_error, sizeof(d->login_error), "%s", iscsi_get_error(d->ctx));
		return fail_to_reach(d, portal, reason_of(d), why);
	}
	if (!wait_login(d, connect_by) || d->login_status != SCSI_STATUS_GOOD)
		return fail_to_reach(d, portal, reason_of(d), why);
	if (d->route.relayed && csv_relay_greet(iscsi_get_fd(d->ctx), &d->route.relay, d->route.choice) != CSV_OK)
		return fail_to_reach(d, portal, "the relay does not serve this node", why);
	if (iscsi_login_async(d->ctx, login_cb, d) || !wait_login(d, deadline))
		return name_initiator(d, fail_to_reach(d, portal, "it does not answer the login", why), why);
	if (redirected(d))
		snprintf(to, size, "%s", iscsi_get_target_address(d->ctx));
	else if (d->login_status != SCSI_STATUS_GOOD)
		return name_initiator(d, refused(d, portal, why), why);
	return CSV_OK;
}

static bool is_same(const struct iscsi_account *a, const struct iscsi_account *b)
{
	return !strcmp(a->user, b->user) && !strcmp(a->secret, b->secret);
}

/* The secret may have been changed since the open.  A file that cannot be read leaves the accounts as they are. */
static bool read_new_accounts(struct iscsi_dev *d)
{
	struct iscsi_chap now = { 0 };
	bool is_new = false;

	if (*d->name.chap && csv_iscsi_chap_read(d->name.chap, &now, NULL) == CSV_OK) {
		is_new = !is_same(&now.target, &d->chap.target);
		for (unsigned i = 0; i < now.n; i++)
			is_new |= !is_same(&now.account[i], &d->chap.account[i]);
	}
	if (is_new)
		d->chap = now;
	explicit_bzero(&now, sizeof(now));
	return is_new;
}

/* attempt() with each account that the CHAP file can mean. */
static enum csv_err attempt_accounts(struct iscsi_dev *d, const char *portal, uint64_t deadline, char *to, size_t size,
				     struct csv_why *why)
{
	for (unsigned tried = 1;; tried++) {
		struct csv_why here;
		enum csv_err err;

		csv_why_init(&here);
		err = attempt(d, portal, deadline, to, size, &here);
		if (err == CSV_ACCESS && d->chap.n > 1)
			d->chap.current = (d->chap.current + 1) % d->chap.n;
		if (err == CSV_ACCESS && tried >= d->chap.n && read_new_accounts(d))
			tried = 0;
		if (err != CSV_ACCESS || tried >= d->chap.n)
			return err == CSV_OK ? err : csv_fail(why, err, here.hint, "%s", here.text);
		csv_iscsi_drop(d);
	}
}

/* The address itself: a name, or a portal that redirects, may lead elsewhere the next time. */
static void note_peer(struct iscsi_dev *d)
{
	char address[CSV_TCP_ADDRESS_SIZE];

	csv_tcp_peer(iscsi_get_fd(d->ctx), address);
	snprintf(d->peer, sizeof(d->peer), "%s", address);
	d->route.moved |= d->route.relayed || d->route.was_relayed;
	d->route.was_relayed = d->route.relayed;
	pthread_mutex_lock(&d->lock);
	if (!d->route.relayed)
		memcpy(d->direct_portal, address, sizeof(address));
	pthread_mutex_unlock(&d->lock);
}

static void note_trail(struct iscsi_dev *d)
{
	_Static_assert(sizeof(d->trail->writes_at) == sizeof(d->writes_at), "the same text");
	memcpy(d->trail->writes_at, d->writes_at, sizeof(d->writes_at));
	d->trail->relay = d->route.relay;
	d->trail->choice = d->route.choice;
	d->trail->relayed = d->route.relayed;
	d->trail->isid = d->isid;
	d->trail->offers_chap = d->offers_chap;
	d->trail->no_relays = d->route.forbidden;
	d->trail->writes = 0;
}

void csv_iscsi_open_gate(struct iscsi_dev *d)
{
	d->unknown_writes = false;
	snprintf(d->writes_at, sizeof(d->writes_at), "%s", d->peer);
	if (d->trail && !d->succeeds)
		note_trail(d);
	d->answers.last_ns = csv_mono_ns();
	d->gate = true;
}

bool csv_iscsi_left_elsewhere(const struct iscsi_dev *d)
{
	return d->unknown_writes && (!d->peer[0] || strcmp(d->peer, d->writes_at) != 0);
}

enum csv_err csv_iscsi_login(struct iscsi_dev *d, int index, uint64_t deadline, struct csv_why *why)
{
	const char *portal = d->route.relayed ? d->route.relay.address : d->name.portal[index], *text;
	char from[256], to[256] = "";
	enum csv_err err;

	d->portal = index;
	snprintf(from, sizeof(from), "%s", portal);
	for (int hops = 0; hops < 3; hops++) {
		d->lost = false;
		to[0] = 0;
		err = attempt_accounts(d, from, deadline, to, sizeof(to), why);
		if (err != CSV_OK || !to[0] || d->route.relayed) /* a relay serves only its own portals */
			break;
		csv_iscsi_drop(d);
		snprintf(from, sizeof(from), "%s", to);
	}
	if (err == CSV_OK && to[0])
		err = fail_to_reach(d, portal, "it redirects in a circle", why);
	if (err == CSV_OK) {
		d->up = true;
		note_peer(d);
		csv_iscsi_heard(d);
		__atomic_fetch_add(&d->dev.stats.sessions, 1, __ATOMIC_RELAXED);
		err = csv_iscsi_address_lun(d, why);
	}
	if (err == CSV_OK) {
		err = csv_iscsi_test_ready(d, true, &text);
		if (err != CSV_OK)
			csv_fail(
			    why, err,
			    "check the LUN's number and state on the target, and that it is mapped to this initiator",
			    "LUN %d of %.64s at %.40s is not ready: %.40s (initiator %s)", d->name.lun, d->name.target,
			    from, text, d->initiator);
	}
	if (err != CSV_OK)
		csv_iscsi_drop(d);
	return err;
}

/* The session so far has only read, so its end is no loss, and the new one is not counted. */
enum csv_err csv_iscsi_claim(struct iscsi_dev *d, const char *node)
{
	uint64_t generation = csv_bdev_generation(&d->dev), sessions = d->dev.stats.sessions;
	uint64_t isid = csv_iscsi_isid_of_mount(d->initiator, node, d->name.lun);
	struct iscsi_login login;
	enum csv_err err = CSV_UNREACH;

	if (d->succeeds)
		return d->route.forbidden ? CSV_NOTSUP : CSV_OK;
	csv_iscsi_copy_login(d, &login);
	login.isid = isid;
	login.offers_chap = d->port.tgtd;
	csv_iscsi_logout(d);
	/* A login that fails once must not turn redirected I/O off for the life of the mount. */
	for (unsigned tries = 0; err != CSV_OK && err != CSV_NOTSUP && tries < CLAIM_TRIES; tries++)
		err = csv_iscsi_find_replacement(&login);
	d->isid = isid;
	d->offers_chap = login.offers_chap;
	d->route.forbidden = err != CSV_OK;
	explicit_bzero(&login, sizeof(login));
	if (csv_iscsi_login(d, d->portal, csv_mono_ms() + ISCSI_LOGIN_MS, NULL) != CSV_OK)
		return CSV_UNREACH;
	__atomic_store_n(&d->dev.generation, generation, __ATOMIC_SEQ_CST);
	__atomic_store_n(&d->dev.stats.sessions, sessions, __ATOMIC_RELAXED);
	csv_iscsi_open_gate(d);
	return err == CSV_OK ? err : CSV_NOTSUP;
}

void csv_iscsi_logout(struct iscsi_dev *d)
{
	uint64_t deadline = csv_mono_ms() + 1000;

	if (d->up && !d->lost && iscsi_logout_async(d->ctx, login_cb, d) == 0)
		wait_login(d, deadline);
	csv_iscsi_drop(d);
}
