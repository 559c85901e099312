/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef CSV_TOOLS_WATCH_PROMETHEUS_H
#define CSV_TOOLS_WATCH_PROMETHEUS_H

#include <stdio.h>

#include "tools/csvadm/vm/guests.h"
#include "tools/csvadm/sample/sample.h"

/* Writes the sample in Prometheus's text format 0.0.4. A value that is not known is left out, never given as 0. */
void csv_prometheus_print(FILE *out, const struct csv_sample *s, const struct csv_guests *guests);

#endif
