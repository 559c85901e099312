/* SPDX-License-Identifier: GPL-2.0-or-later */
/* One report of csvadm top: the rates between two samples. */
#ifndef CSV_TOOLS_WATCH_REPORT_H
#define CSV_TOOLS_WATCH_REPORT_H

#include <stdio.h>

#include "tools/csvadm/sample/sample.h"

/* Returns the JSON object that docs/MONITORING.md describes. The caller drops it. */
json_t *csv_top_report(const struct csv_sample *before, const struct csv_sample *now);

/* Draws a report (screen.c) in at most so many columns and lines. 0: no limit. */
void csv_top_draw(FILE *out, const json_t *report, unsigned width, unsigned height);

#endif
