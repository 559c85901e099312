/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Asks csvlockd for the state of its volumes, nodes and handles, and keeps the records for the caller to walk. */
#ifndef CSV_TOOLS_ASK_H
#define CSV_TOOLS_ASK_H

#include "tools/csvadm/csvadm.h"

struct csv_answer {
	struct csv_client *client; /* NULL until csv_ask() has reached csvlockd */
	struct csv_msg_welcome welcome;
	struct csv_msg *records; /* of all requests, in order; a volume's strings and a node's name and state end with 0 */
	size_t count;
};

/* Declares an empty answer. The end of its scope frees it and closes its connection. */
#define CSV_ANSWER(name) struct csv_answer name __attribute__((cleanup(csv_answer_free))) = { 0 }
#define CSV_REQUEST(...) (&(struct csv_msg){ .type = __VA_ARGS__ })
#define csv_answer_each(a, kind, m) \
	for (const struct csv_msg *m = csv_answer_next(a, kind, NULL); m; m = csv_answer_next(a, kind, m))

/*
 * Sends a request, such as CSV_REQUEST(CSV_MSG_STATUS), and adds its records to the answer. The first call connects.
 * The records that came before an error stay: after TIMEOUT, they are those of the volumes that do answer. `why` may be
 * NULL. Errors: those of csv_client_open() and csv_client_call(). A list of locks can be too long to keep: use a callback.
 */
enum csv_err csv_ask(const struct csv_call *c, struct csv_answer *a, struct csv_msg *request, struct csv_why *why);
/* The callback for csv_client_call(), for a caller that has a connection of its own. */
void csv_answer_add(void *answer, const struct csv_msg *msg);
/* The next record of a type, or NULL. If `after` is NULL, that is the first one. */
const struct csv_msg *csv_answer_next(const struct csv_answer *a, enum csv_msg_type type, const struct csv_msg *after);
void csv_answer_free(struct csv_answer *a);

#endif
