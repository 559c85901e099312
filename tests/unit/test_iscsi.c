/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The iSCSI back end against a real tgtd: names, secrets, I/O. */
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/stat.h>

#include "tests/unit/iscsi_rig.h"

static void io_done(struct csv_io *io, enum csv_err err)
{
	atomic_store((atomic_int *)io->arg, (int)err + 1);
}

static enum csv_err submit_wait(struct csv_bdev *dev, struct csv_io *io)
{
	atomic_int result = 0;

	io->done = io_done;
	io->arg = &result;
	csv_bdev_submit(dev, io);
	while (!atomic_load(&result))
		usleep(200);
	return (enum csv_err)(result - 1);
}

static void test_names(void **state)
{
	static const struct {
		const char *name;
		enum csv_err err;
		const char *text;
	} cases[] = {
		{ "iscsi://", CSV_USAGE, "no IQN" },
		{ "iscsi://host", CSV_USAGE, "no IQN" },
		{ "iscsi://host/iqn.x", CSV_USAGE, "no IQN" },
		{ "iscsi://host/iqn.x/", CSV_USAGE, "number" },
		{ "iscsi://host/iqn.x/abc", CSV_USAGE, "number" },
		{ "iscsi://host/iqn.x/-1", CSV_USAGE, "number" },
		{ "iscsi://host/iqn.x/1x", CSV_USAGE, "follows" },
		{ "iscsi:///iqn.x/1", CSV_USAGE, "host is empty" },
		{ "iscsi://a,,b/iqn.x/1", CSV_USAGE, "host is empty" },
		{ "iscsi://a,b,c,d,e/iqn.x/1", CSV_USAGE, "more than 4" },
		{ "iscsi://host/iqn.x/1?what=1", CSV_USAGE, "unknown option" },
		{ "iscsi://user%secret@host/iqn.x/1", CSV_USAGE, "secret" },
		{ "iscsi://host/iqn.x/1?password=x", CSV_USAGE, "secret" },
		{ "iscsi://host/iqn.x/1?chap=../x", CSV_USAGE, "unknown option" },
		{ "iscsi://host/iqn.x/1?chap=no-such-secret", CSV_NOENT, "no-such-secret" },
	};

	for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
		struct csv_bdev *dev;
		struct csv_why why;

		csv_why_init(&why);
		assert_int_equal(csv_bdev_open(cases[i].name, 0, &dev, &why), cases[i].err);
		if (!strstr(why.text, cases[i].text))
			fail_msg("%s: %s", cases[i].name, why.text);
		assert_true(why.hint[0] != 0);
		if (strcmp(cases[i].text, "secret") == 0)
			assert_non_null(strstr(why.hint, "/etc/csvfs/chap/"));
	}
}

static void test_round_trip(void **state)
{
	static const size_t lens[] = { 512, 4096, 65536, MIB, 5 * MIB + 512 };
	char *a = aligned_alloc(4096, 8 * MIB), *b = aligned_alloc(4096, 8 * MIB);
	struct csv_bdev *dev;

	NEEDS_TGT();
	dev = open_lun(TGT_LUN);
	assert_int_equal(dev->geo.size, SIZE);
	assert_int_equal(dev->geo.block, 512);
	print_message("tgtd: fua %d, discard %d\n", dev->geo.fua, dev->geo.discard);
	assert_true(dev->geo.discard);
	for (size_t l = 0; l < sizeof(lens) / sizeof(lens[0]); l++) {
		for (size_t shift = 0; shift <= 24; shift += 8) {
			uint64_t off = 512 * (l * 7 + 3);

			fill(a, 8 * MIB, l * 100 + shift);
			assert_int_equal(csv_bdev_write(dev, off, a + shift, lens[l], shift ? CSV_IO_FUA : 0), CSV_OK);
			memset(b, 0, 8 * MIB);
			assert_int_equal(csv_bdev_read(dev, off, b + shift, lens[l]), CSV_OK);
			assert_memory_equal(a + shift, b + shift, lens[l]);
		}
	}
	assert_int_equal(csv_bdev_flush(dev), CSV_OK);
	assert_int_equal(csv_bdev_read(dev, 100, b, 512), CSV_INVAL);
	assert_int_equal(csv_bdev_read(dev, SIZE, b, 512), CSV_INVAL);
	assert_int_equal(csv_bdev_generation(dev), 0);
	assert_int_equal(dev->stats.sessions, 1);
	csv_bdev_close(dev);
	free(a);
	free(b);
}

/* Without DPOFUA a FUA write is a write and a flush. */
static void test_emulated_fua(void **state)
{
	char buf[BLOCK];
	struct csv_bdev *dev;

	NEEDS_TGT();
	dev = open_lun(TGT_LUN);
	dev->geo.fua = false;
	fill(buf, BLOCK, 1);
	assert_int_equal(csv_bdev_write(dev, 0, buf, BLOCK, CSV_IO_FUA), CSV_OK);
	csv_bdev_close(dev);
}

static void test_vectors_and_discard(void **state)
{
	char *mem = malloc(MIB), back[BLOCK * 4], zero[BLOCK] = { 0 };
	struct iovec iov[1500];
	struct csv_io io = { .op = CSV_IO_WRITE, .off = 8192, .iov = iov };
	struct csv_bdev *dev;
	uint64_t len = 0;

	NEEDS_TGT();
	dev = open_lun(TGT_LUN);
	fill(mem, MIB, 4);
	/* More pieces than a command takes, of odd sizes. */
	for (io.niov = 0; io.niov < 1499; io.niov++, len += iov[io.niov - 1].iov_len)
		iov[io.niov] = (struct iovec){ mem + len, (size_t)(io.niov % 13 + 3) };
	iov[io.niov++] = (struct iovec){ mem + len, 512 - len % 512 };
	len += 512 - len % 512;
	io.len = len;
	assert_int_equal(submit_wait(dev, &io), CSV_OK);
	assert_true(len <= sizeof(back));
	assert_int_equal(csv_bdev_read(dev, 8192, back, len), CSV_OK);
	assert_memory_equal(back, mem, len);

	io = (struct csv_io){ .op = CSV_IO_DISCARD, .off = 8192, .len = BLOCK };
	assert_int_equal(submit_wait(dev, &io), CSV_OK);
	assert_int_equal(csv_bdev_read(dev, 8192, back, BLOCK), CSV_OK);
	assert_memory_equal(back, zero, BLOCK);
	csv_bdev_close(dev);
	free(mem);
}

/* Writes /etc/csvfs/chap/NAME and opens the LUN with it. */
static enum csv_err open_with_chap(const char *name, const char *text, mode_t mode, struct csv_why *why)
{
	char file[64], lun[128];
	struct csv_bdev *dev;
	enum csv_err err;
	int fd;

	snprintf(file, sizeof(file), "/etc/csvfs/chap/%s", name);
	snprintf(lun, sizeof(lun), TGT_LUN "?chap=%s", name);
	fd = open(file, O_WRONLY | O_CREAT | O_TRUNC, 0600);
	assert_int_equal(write(fd, text, strlen(text)), strlen(text));
	assert_int_equal(fchmod(fd, mode), 0);
	close(fd);
	csv_why_init(why);
	err = csv_bdev_open(lun, 0, &dev, why);
	if (err == CSV_OK)
		csv_bdev_close(dev);
	return err;
}

/* Needs a private /etc. */
static void expect_initiator_names(void)
{
	static const char *const forms[] = {
		"iqn.2026-01.org.example:N1\n",
		"## By open-iscsi\nInitiatorName=iqn.2026-01.org.example:N1\n",
		"\xef\xbb\xbf; ours\r\nInitiatorAlias=a\r\n  initiatorname = \"iqn.2026-01.org.example:N1\" # new\r\n",
	};
	char name[256];

	for (size_t i = 0; i < sizeof(forms) / sizeof(forms[0]); i++) {
		FILE *f = fopen("/etc/csvfs/initiatorname", "we");

		assert_true(f && fputs(forms[i], f) >= 0 && !fclose(f));
		csv_initiator_name(name, sizeof(name));
		assert_string_equal(name, "iqn.2026-01.org.example:N1");
	}
	unlink("/etc/csvfs/initiatorname");
}

static void test_chap(void **state)
{
	static const struct {
		const char *name, *text;
		enum csv_err err;
		const char *says;
	} cases[] = {
		{ "array", "user = joe\nsecret = verysecret123\n" },
		{ "array", "# the array\r\n\r\nPassword=verysecret123 \r\nusername: joe" },
		{ "array", "user joe\nverysecret123\n" },
		{ "array", "joe\nverysecret123\n" },
		{ "array", "joe verysecret123\n" },
		{ "array", "\xef\xbb\xbf  USER = \"joe\"\r\n; old\r\n\tSecret = 'verysecret123' # since May\r\n" },
		{ "array", "node.session.auth.authmethod = CHAP\nuser = joe\nsecret = verysecret123\n" },
		{ "array", "node.session.auth.username = joe\nnode.session.auth.password = verysecret123\n" },
		{ "array", "joe \"verysecret123\" ; since May\n" },
		{ "joe", "\xef\xbb\xbf\"verysecret123\"\r\n" },
		/* Quotes and # can be part of a secret. */
		{ "array", "user = bob\nsecret = \"quoted #secret\"\n" },
		{ "array", "user = \"bob\" # ours\nsecret = \"quoted #secret\"\n" },
		{ "array", "user = bob\nsecret = '\"quoted #secret\"'\n" },
		{ "array", "user = joe\nsecret = hushhush #1\n", CSV_ACCESS, "the quotes or comment in line 2" },
		{ "array", "user = joe\nsecret = x\ntarget_user = t\n", CSV_INVAL, "mutual CHAP needs" },
		/* The first line is the secret, and the file's name the user. */
		{ "joe", "verysecret123\n" },
		{ "joe", "verysecret123\nchanged in May\n" },
		{ "ann", "secret=with blank\n" },
		{ "joe", "secret = verysecret123\n" },
		{ "array", "verysecret123\n", CSV_ACCESS, "refuses the CHAP account in /etc/csvfs/chap/array" },
		{ "array", "user = joe\nsecret = hushhush\n", CSV_ACCESS, "refuses the CHAP account" },
		{ "array", "hushhush hushhush\n", CSV_ACCESS, "refuses the CHAP account" },
		{ "array", "", CSV_INVAL, "no CHAP secret in /etc/csvfs/chap/array" },
		{ "array", "user = joe\n", CSV_INVAL, "no CHAP secret" },
		{ "array", "user = joe\nsecret =\n", CSV_INVAL, "secret in /etc/csvfs/chap/array is empty" },
		{ "array", "user = joe\nsecret = x\nhushhush\n", CSV_INVAL, "line 3" },
	};
	struct csv_bdev *dev;
	struct csv_why why;

	NEEDS_TGT();
	tgt_chap("joe", "verysecret123");
	tgt_chap("ann", "'secret=with blank'");
	tgt_chap("bob", "'\"quoted #secret\"'");
	/* The mount namespace is the test's own. */
	assert_int_equal(mount("tmpfs", "/etc", "tmpfs", 0, NULL), 0);
	assert_true(!mkdir("/etc/csvfs", 0755) && !mkdir("/etc/csvfs/chap", 0700));
	for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
		enum csv_err err = open_with_chap(cases[i].name, cases[i].text, 0600, &why);

		if (err != cases[i].err || (err && (!strstr(why.text, cases[i].says) || !why.hint[0])))
			fail_msg("case %zu: %s: %s", i, csv_err_text(err), why.text);
		assert_null(strstr(why.text, "hushhush"));
	}
	assert_int_equal(rename("/etc/csvfs/chap", "/etc/moved") || setenv("CSV_CHAP_DIR", "/etc/moved", 1), 0);
	assert_int_equal(csv_bdev_open(TGT_LUN "?chap=ann", 0, &dev, &why), CSV_OK);
	csv_bdev_close(dev);
	assert_int_equal(rename("/etc/moved", "/etc/csvfs/chap") || unsetenv("CSV_CHAP_DIR"), 0);
	expect_initiator_names();
	assert_int_equal(open_with_chap("joe", "verysecret123\n", 0644, &why), CSV_ACCESS);
	assert_non_null(strstr(why.hint, "0600"));
	csv_why_init(&why);
	assert_int_equal(csv_bdev_open(TGT_LUN, 0, &dev, &why), CSV_ACCESS);
	assert_non_null(strstr(why.hint, "?chap=NAME"));
	assert_int_equal(umount("/etc"), 0);
}

static void assert_names_initiator(const struct csv_why *why)
{
	char name[224];

	csv_initiator_name(name, sizeof(name));
	if (!strstr(why->text, name))
		fail_msg("%s is not in: %s", name, why->text);
}

static void assert_login_refused(const char *target_account, const char *says)
{
	struct csv_why why;
	char text[200];

	snprintf(text, sizeof(text), "user = joe\nsecret = verysecret123\n%s", target_account);
	assert_int_equal(open_with_chap("array", text, 0600, &why), CSV_ACCESS);
	if (!strstr(why.text, says) || strstr(why.text, "secret123") || !strstr(why.hint, "target"))
		fail_msg("%s; %s", why.text, why.hint);
	assert_names_initiator(&why);
}

static void test_mutual_chap(void **state)
{
	static const char right[] = "target_user = san\ntarget_secret = othersecret123\n";
	struct csv_why why;
	char text[200];

	NEEDS_TGT();
	assert_int_equal(mount("tmpfs", "/etc", "tmpfs", 0, NULL), 0);
	assert_true(!mkdir("/etc/csvfs", 0755) && !mkdir("/etc/csvfs/chap", 0700));
	assert_login_refused(right, "fails mutual CHAP"); /* the target admits everybody */
	tgt_chap("joe", "verysecret123");
	assert_login_refused(right, "CHAP"); /* it has no account of its own */
	tgt_chap_outgoing("san", "othersecret123");
	snprintf(text, sizeof(text), "user = joe\nsecret = verysecret123\n%s", right);
	assert_int_equal(open_with_chap("array", text, 0600, &why), CSV_OK);
	assert_int_equal(open_with_chap("array", "user = joe\nsecret = verysecret123\n", 0600, &why), CSV_OK);
	assert_login_refused("target_user = san\ntarget_secret = wrongsecret123\n", "fails mutual CHAP");
	assert_login_refused("target_user = nas\ntarget_secret = othersecret123\n", "fails mutual CHAP");
	assert_int_equal(umount("/etc"), 0);
}

static void test_open_errors(void **state)
{
	struct csv_bdev *dev;
	struct csv_why why;
	uint64_t t0;

	NEEDS_TGT();
	csv_why_init(&why);
	assert_int_equal(csv_bdev_open("iscsi://127.0.0.1/" TGT_IQN "/9", 0, &dev, &why), CSV_NOENT);
	assert_names_initiator(&why);
	csv_why_init(&why);
	assert_int_equal(csv_bdev_open("iscsi://127.0.0.1/iqn.2026-01.no.such/1", 0, &dev, &why), CSV_NOENT);
	assert_non_null(strstr(why.text, "iqn.2026-01.no.such"));
	assert_names_initiator(&why);

	/* The first portal is down, the second works. */
	csv_bdev_close(open_lun("iscsi://127.0.0.9:3261,127.0.0.1/" TGT_IQN "/1"));

	tgt_kill();
	/* A refusal is not retried. That would make every attempt slow, which a busy machine does not. */
	for (int attempt = 0;; attempt++) {
		assert_true(attempt < 3);
		t0 = now_ms();
		csv_why_init(&why);
		assert_int_equal(csv_bdev_open(TGT_LUN, 0, &dev, &why), CSV_UNREACH);
		if (now_ms() - t0 < 2000)
			break;
	}
	assert_non_null(strstr(why.text, "Connection refused"));
	assert_null(strchr(why.text, '\n'));
	print_message("%s; %s\n", why.text, why.hint);

	/* It accepts but says nothing. */
	tgt_start();
	tgt_freeze();
	csv_why_init(&why);
	assert_int_equal(csv_bdev_open(TGT_LUN, 0, &dev, &why), CSV_UNREACH);
	assert_non_null(strstr(why.text, "does not answer the login"));
	print_message("%s\n", why.text);
	tgt_thaw();
}

static void test_many_in_flight(void **state)
{
	char *w = aligned_alloc(4096, 16 * MIB), *r = aligned_alloc(4096, 16 * MIB);
	struct csv_bdev_batch *batch;
	struct csv_bdev *dev;
	uint64_t t0;

	NEEDS_TGT();
	dev = open_lun(TGT_LUN);
	fill(w, 16 * MIB, 77);
	t0 = now_ms();
	assert_int_equal(csv_bdev_batch_begin(dev, &batch), CSV_OK);
	for (size_t i = 0; i < 4096; i++)
		csv_bdev_batch_write(batch, i * BLOCK, w + i * BLOCK, BLOCK, 0);
	assert_int_equal(csv_bdev_batch_wait(batch), CSV_OK);
	print_message("4096 writes of 4 KiB: %d ms\n", (int)(now_ms() - t0));
	t0 = now_ms();
	assert_int_equal(csv_bdev_batch_begin(dev, &batch), CSV_OK);
	for (size_t i = 0; i < 4096; i++)
		csv_bdev_batch_read(batch, i * BLOCK, r + i * BLOCK, BLOCK);
	assert_int_equal(csv_bdev_batch_wait(batch), CSV_OK);
	print_message("4096 reads of 4 KiB: %d ms\n", (int)(now_ms() - t0));
	assert_memory_equal(w, r, 16 * MIB);
	csv_bdev_close(dev);
	free(w);
	free(r);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_names),	    WITH_TGT(test_round_trip),	   WITH_TGT(test_emulated_fua),
		WITH_TGT(test_vectors_and_discard), WITH_TGT(test_many_in_flight), WITH_TGT(test_chap),
		WITH_TGT(test_mutual_chap),	    WITH_TGT(test_open_errors),
	};

	return RIG_RUN(tests);
}
