/* SPDX-License-Identifier: GPL-2.0-or-later */
/* What lets different versions of csvlockd and its clients work together. COMPATIBILITY.md has the rules. */
#ifndef CSV_LIB_PROTO_H
#define CSV_LIB_PROTO_H

#include "csv/proto.h"

/* This build speaks every local protocol from this one up to CSV_PROTO_VERSION. */
#define CSV_PROTO_VERSION_MIN 7u

/* False for a record type that a later version has added. The receiver refuses it and keeps the connection. */
bool csv_msg_known(unsigned type);

#endif
