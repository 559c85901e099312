/* SPDX-License-Identifier: GPL-2.0-or-later */
/* What a handoff is about: the bundle, and the two lives between which it moves. */
#ifndef CSV_MIGRATE_PLAN_H
#define CSV_MIGRATE_PLAN_H

#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include "csv/err.h"
#include "csv/limits.h"
#include "migrate/core/route.h"

#define CSV_HO_ID 16u
#define CSV_HO_FILES_MAX 64u /* images of one VM */
#define CSV_HO_PARTS_MAX 7u  /* volumes besides the deciding one */
#define CSV_HO_PATH_MAX 512u
#define CSV_HO_URI_MAX 128u
#define CSV_HO_WHY_MAX 200u
#define CSV_HO_VOLUME_MAX 64u /* name of a volume, with its end */

/* One life of one mount: (slot, incarnation) of the volume, and where it lives. */
struct csv_ho_life {
	uint32_t nodeid;
	uint32_t slot;
	uint32_t incarnation;
	char node[CSV_NODENAME_MAX + 1];
};

struct csv_ho_file {
	uint32_t vol; /* its volume: 0 the deciding one, else part[vol - 1] */
	uint64_t ino;
	uint32_t gen;
	uint64_t epoch; /* of its lease: at prepare the source's, after each move the new holder's */
	uint64_t size;  /* bytes, as the last holder knew it */
	char path[CSV_HO_PATH_MAX];
};

/* Another volume of the bundle.  Node numbers and names are those of the deciding one. */
struct csv_ho_volume {
	uint8_t uuid[16];
	char name[CSV_HO_VOLUME_MAX];
	struct csv_ho_life src, dst;
};

/*
 * Fixed at prepare, the epochs and sizes aside.  Of a bundle over several volumes one decides (H8): the one of `uuid`,
 * `src` and `dst`.
 */
struct csv_ho_plan {
	uint8_t id[CSV_HO_ID];
	uint8_t uuid[16]; /* deciding volume */
	char volume[CSV_HO_VOLUME_MAX];
	char vm[CSV_VMNAME_MAX + 1];
	bool whole; /* these are all disks of the VM: one that it opens until the commit keeps them all here */
	struct csv_ho_life src, dst;
	char definition[CSV_HO_PATH_MAX]; /* inside the volume; empty: none */
	uint64_t definition_size;
	uint8_t definition_sha256[32];
	bool launch;              /* the destination starts the incoming VM */
	char uri[CSV_HO_URI_MAX]; /* where it listens: wish at prepare, truth once prepared; or a word of route.h */
	unsigned nparts;
	struct csv_ho_volume part[CSV_HO_PARTS_MAX];
	unsigned nfiles;
	struct csv_ho_file file[CSV_HO_FILES_MAX];
};

static inline const uint8_t *csv_ho_uuid(const struct csv_ho_plan *p, unsigned vol)
{
	return vol ? p->part[vol - 1].uuid : p->uuid;
}
static inline const char *csv_ho_volume_name(const struct csv_ho_plan *p, unsigned vol)
{
	return vol ? p->part[vol - 1].name : p->volume;
}
static inline struct csv_ho_life *csv_ho_src(struct csv_ho_plan *p, unsigned vol)
{
	return vol ? &p->part[vol - 1].src : &p->src;
}
static inline struct csv_ho_life *csv_ho_dst(struct csv_ho_plan *p, unsigned vol)
{
	return vol ? &p->part[vol - 1].dst : &p->dst;
}

/*
 * How long each part took, ms; 0: not known.  All are durations, each measured by one node's clock: the clocks of two
 * nodes have nothing to do with each other.
 */
struct csv_ho_times {
	double drain, journal, home; /* of the commit, at the source */
	double silence;              /* source: from the guest's last acknowledged write until the commit was done */
	double activate;             /* destination: from the order to take up until its answer */
	double first;                /* destination: from that order to the guest's first acknowledged write */
};

#endif
