/* SPDX-License-Identifier: GPL-2.0-or-later */
/* What a mounted csvfs knows of an image, as JSON. */
#ifndef CSV_TOOLS_IMAGE_H
#define CSV_TOOLS_IMAGE_H

#include <jansson.h>

#include "lib/vm/image.h"

/* Adds image, extents and lease{mode, node, vm, epoch, since, alive} to `out`. */
void csv_image_json(json_t *out, const struct csv_ioctl_image *image);

#endif
