/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Asks a node's csvlockd for its facts (lockd/vm/facts.h). */
#ifndef CSV_TOOLS_FACTS_H
#define CSV_TOOLS_FACTS_H

#include <jansson.h>

#include "lib/client/client.h"

/* An object with an array of values for each key, which the caller drops. NULL if the node does not answer. */
json_t *csv_facts_of(struct csv_client *cl, uint32_t nodeid, int timeout_ms);
/* The first value of a fact; "" if there is none. */
const char *csv_fact(const json_t *facts, const char *key);

#endif
