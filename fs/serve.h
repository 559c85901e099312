/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Serving a mount that is open. */
#ifndef CSV_SERVE_H
#define CSV_SERVE_H

#include "fs/mount.h"

/* Serves requests, and returns when the mount has gone and no request or handle is left. */
enum csv_err csv_mount_serve(struct csv_mount *m);

#endif
