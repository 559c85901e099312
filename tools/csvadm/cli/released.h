/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Which options each release had. The parser needs that, because a new option must not take over an abbreviation. */
#ifndef CSV_TOOLS_RELEASED_H
#define CSV_TOOLS_RELEASED_H

enum csv_release {
	CSV_RELEASE_0_1,
	CSV_RELEASE_0_2,
	CSV_RELEASE_0_3,
	CSV_RELEASE_NEXT, /* this version, which has everything in the table of commands */
	CSV_RELEASES,
};

/* `command` is "" for the global options. If `option` is NULL, the question is about the command itself. */
bool csv_release_has(enum csv_release release, const char *command, const char *option);

#endif
