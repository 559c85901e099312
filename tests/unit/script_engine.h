/* SPDX-License-Identifier: GPL-2.0-or-later */
/* An engine that records what the lock cache asks of it; the test plays csvlockd. One for a program. */
#ifndef TESTS_UNIT_SCRIPT_ENGINE_H
#define TESTS_UNIT_SCRIPT_ENGINE_H

#include <pthread.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <unistd.h>
#include <cmocka.h>

#include "eventually.h"
#include "fs/lock/engine.h"

struct script {
	struct csv_engine engine;
	/* What a request is told; NULL, OK: it is taken, and stands in the log. */
	enum csv_err (*answer)(struct csv_res res);
	/* How the log names a lock; NULL: by its type. */
	const char *(*name)(struct csv_res res);
	pthread_mutex_t mutex;
	char log[512]; /* "inode:PR open:EX? inode-NL": requests (? noqueue) and unlocks */
};
extern struct script script;

void script_begin(void);
void script_end(void);

void granted(struct csv_res res, enum csv_mode mode);
void denied(struct csv_res res); /* n2 has it */
void bast(struct csv_res res, enum csv_mode mode);

/* Adds "inode=EX" to the log: the lock's name, `sep`, the mode, `tail`. */
void script_note(struct csv_res res, char sep, enum csv_mode mode, const char *tail);
bool log_is(const char *want);
bool log_has(const char *part);

#define LOG(want) \
	do { \
		for (int ms = 0; !log_is(want) && ms < PATIENCE_MS; ms++) \
			usleep(1000); \
		assert_string_equal(script.log, want); \
	} while (0)
#define SETTLE() usleep(30000) /* longer than the minimum hold */

#endif
