/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The connection to csvlockd, at its end. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <semaphore.h>
#include <string.h>
#include <cmocka.h>

#include "lib/client/client.h"
#include "tests/unit/sock_lockd.h"

static sem_t both_sent, ended;
static char heard[512];
static bool late;

/* Refuses and closes, with a second record unread. */
static bool refuse(struct csv_msg *msg)
{
	struct csv_msg why = { .type = CSV_MSG_ERROR, .err = CSV_BUSY, .text = "it is a copy" };

	sem_wait(&both_sent);
	sock_lockd_send(&why);
	return false;
}

static void record(void *arg, const struct csv_msg *msg)
{
	strcpy(heard, msg->text);
}

static void lost(void *arg)
{
	late = !*heard;
	sem_post(&ended);
}

/* What csvlockd says before it closes is heard, whatever it left unread. */
static void last_words_are_heard(void **state)
{
	struct csv_client_events ev = { .record = record, .lost = lost };
	struct csv_msg_hello hello = { .role = CSV_ROLE_FS };
	struct csv_msg ask = { .type = CSV_MSG_LOCK };
	struct csv_msg_welcome welcome;
	struct csv_client *c;

	sem_init(&both_sent, 0, 0);
	sem_init(&ended, 0, 0);
	assert_int_equal(csv_client_open(sock_lockd_start(refuse, NULL), &hello, 60000, &c, &welcome, NULL), CSV_OK);
	assert_int_equal(csv_client_start(c, &ev), CSV_OK);
	assert_int_equal(csv_client_send(c, &ask), CSV_OK);
	assert_int_equal(csv_client_send(c, &ask), CSV_OK);
	sem_post(&both_sent);
	sem_wait(&ended);
	assert_string_equal(heard, "it is a copy");
	assert_false(late);
	csv_client_close(c);
	sock_lockd_stop();
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(last_words_are_heard),
	};

	return cmocka_run_group_tests_name("client", tests, NULL, NULL);
}
