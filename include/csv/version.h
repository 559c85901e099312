/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The version of csvfs. The programs, the man pages and the packages all take it from here. */
#ifndef CSV_VERSION_H
#define CSV_VERSION_H

#define CSV_VERSION "0.4.0"

#endif
