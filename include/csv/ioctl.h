/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * ioctl(2) on an open directory of a mounted volume.  First, what csvfs knows of a file in it as an image: by name and not
 * on the file itself, because a file whose flag changes may be open nowhere.  INFO is told of an open file as well, whose
 * name is then empty here: it may have none any more.  Little-endian as all of csvfs.
 */
#ifndef CSV_IOCTL_H
#define CSV_IOCTL_H

#include <assert.h>
#include <stdint.h>
#include <sys/ioctl.h>

#include "csv/attributes.h"
#include "csv/limits.h"

#define CSV_IMAGE_INFO 0u   /* anybody */
#define CSV_IMAGE_MARK 1u   /* owner or root: the file is an image from now on; EBUSY while anybody has it open */
#define CSV_IMAGE_UNMARK 2u /* the reverse; EBUSY while it is leased, too */
#define CSV_IMAGE_SHARE 3u  /* like MARK: several VMs may write the image at once; ENXIO if it has holes or shares blocks */
#define CSV_IMAGE_UNSHARE 4u /* the reverse; an image stays one */

struct csv_ioctl_image {
	char name[256];             /* in: a regular file in the directory, NUL-terminated; ".": the directory's own flag */
	uint32_t op;                /* in: CSV_IMAGE_* */
	/* out, as things are after op: */
	uint32_t image;             /* 1: has leases; of a directory: new files in it will */
	uint64_t extents;           /* pieces of the map that are not holes */
	/* A shared image that has no exclusive holder says SHARED.  Then alive is 1 while it has a writer. */
	uint32_t lease_mode;        /* enum csv_lease_mode; NONE: nobody's, and what follows tells of the last holder */
	uint32_t lease_run;         /* 1: the holder may have written */
	uint32_t lease_nodeid, lease_alive; /* alive: 0 if the holder is out, so that the lease may be taken */
	uint64_t lease_epoch;
	uint64_t lease_since;       /* Unix time, s; 0: never leased */
	char lease_vm[64], lease_node[64]; /* NUL-terminated */
};
static_assert(sizeof(struct csv_ioctl_image) == 432, "same on both sides");

#define CSV_IOC_IMAGE _IOWR('C', 0x51, struct csv_ioctl_image)

/* On any directory of a mounted volume, for root: what concerns the volume as a whole. */
#define CSV_VOLUME_FREEZE 0u /* returns when no node writes to the LUN any more */
#define CSV_VOLUME_THAW 1u   /* on the node that has frozen it */
#define CSV_VOLUME_GROW 2u   /* to what the LUN has become */
#define CSV_VOLUME_LABEL 3u  /* another name */
#define CSV_VOLUME_SLOT 4u   /* one slot more */
#define CSV_VOLUME_UPGRADE 5u /* enables clones, if every mounted node supports them */
#define CSV_VOLUME_IDENTIFY 6u /* only fills `uuid` and `volume`; `err` is ROFS if this mount can never write */
#define CSV_VOLUME_LAST CSV_VOLUME_IDENTIFY

struct csv_ioctl_volume {
	uint32_t op;                /* in: CSV_VOLUME_* */
	uint32_t seconds;           /* in: FREEZE: it thaws by itself after so long, 1 to CSV_FREEZE_MAX_S */
	/* out: */
	uint32_t err;               /* enum csv_err; else why and hint tell */
	uint32_t slots;             /* SLOT: how many there are now */
	uint64_t since;             /* Unix time at which it was frozen, s */
	uint64_t frozen_ms;         /* THAW: for how long */
	uint64_t old_size, size;    /* GROW: bytes, before and after */
	uint8_t uuid[16];             /* by which the volume is known */
	char volume[64];            /* its name; LABEL: in: the new one, NUL-terminated */
	char why[240], hint[160];   /* NUL-terminated */
};
static_assert(sizeof(struct csv_ioctl_volume) == 528, "same on both sides");

#define CSV_IOC_VOLUME _IOWR('C', 0x52, struct csv_ioctl_volume)
#define CSV_FREEZE_MAX_S 3600u

/*
 * On any directory of a mounted volume, for root: mount -o remount.  The caller has the options checked, passes `flags`
 * to mount(2), and then has them applied.
 */
struct csv_ioctl_remount {
	char options[4096];         /* in: as after -o, NUL-terminated */
	uint32_t apply;             /* in: 0: only check them */
	/* out: */
	uint32_t err;               /* enum csv_err; else why and hint tell */
	uint64_t flags;             /* MS_* */
	char why[240], hint[160];   /* NUL-terminated */
};
static_assert(sizeof(struct csv_ioctl_remount) == 4512, "same on both sides");

#define CSV_IOC_REMOUNT _IOWR('C', 0x53, struct csv_ioctl_remount)

/*
 * On any directory of a mounted volume: the part of a checkpoint that needs the open raw views (docs/CHECKPOINTS.md).  Each
 * operation exchanges two names in the folder of each disk.  The caller is root, or owns the files and may write the
 * folders.  It keeps the views open, if only with O_PATH.
 */
#define CSV_CHECKPOINT_CREATE 0u   /* `name` is the disk.  `other` is an empty file, which becomes its child */
#define CSV_CHECKPOINT_DELETE 1u   /* `name` is a layer of the disk, and is merged into its parent `other`; a signal stops it */
#define CSV_CHECKPOINT_REVERT 2u   /* `name` is the disk, which the caller has open for writing.  Nothing else changes */
#define CSV_CHECKPOINT_PROGRESS 3u /* of the DELETE that runs on the first disk */
/* Needs no view: `inode` is the folder's.  The caller has both files open for writing. */
#define CSV_CHECKPOINT_EXCHANGE 4u
#define CSV_CHECKPOINT_CREATE_ON_CUE 5u /* for root: CREATE, with the instant on CSV_IOC_CUE */
#define CSV_CHECKPOINT_DISKS_MAX 32u
#define CSV_CHECKPOINT_FILE_MAX 239u

struct csv_ioctl_checkpoint {
	uint32_t op, ndisks;        /* in */
	/* out: */
	uint32_t err;               /* enum csv_err; else why and hint tell */
	uint32_t permille;          /* PROGRESS */
	uint64_t held_us;           /* the longest time for which I/O was held */
	char why[240], hint[160];   /* NUL-terminated */
	struct csv_ioctl_checkpoint_disk {
		uint64_t inode;     /* in: st_ino of the disk's view */
		char name[CSV_CHECKPOINT_FILE_MAX + 1], other[CSV_CHECKPOINT_FILE_MAX + 1]; /* in: NUL-terminated */
	} disk[CSV_CHECKPOINT_DISKS_MAX];
};
static_assert(sizeof(struct csv_ioctl_checkpoint) == 16040, "same on both sides");

#define CSV_IOC_CHECKPOINT _IOWR('C', 0x60, struct csv_ioctl_checkpoint)

/* On an open container (docs/internals/VHD.md, "Parents and children").  The argument is one of these. */
#define CSV_CHAIN_MAINTAIN 0u /* while this descriptor is open, its process may open a parent for writing */
#define CSV_CHAIN_RELINK 1u   /* owner, writer or root: the parent that the header's paths lead to is recorded */
#define CSV_CHAIN_CHANGE 2u /* writer: a merge is about to change this parent.  EBUSY: a qcow2 image depends on it */

#define CSV_IOC_CHAIN _IOW('C', 0x61, uint32_t)

/* On an open file: a number by which the same user can name this descriptor in CSV_IOC_CLONE, until it is closed. */
#define CSV_IOC_TOKEN _IOR('C', 0x62, uint64_t)

/*
 * On any directory of a mounted volume (docs/internals/CLONES.md).  Each target gets its source's blocks, all as they are
 * at one instant.  A target is an empty file from O_TMPFILE, which the caller links afterwards.
 */
#define CSV_CLONE_THIN 1u   /* a source may lose the guarantee of its reserved space; otherwise the error is NOSPC */
#define CSV_CLONE_SETTLE 2u /* clones nothing: each source releases its retired extents, and owns what it alone has */
/*
 * For root: the instant is taken on CSV_IOC_CUE.  Other clones on the volume wait meanwhile, so after CSV_CLONE_CUE_S
 * without the cue the error is TIMEOUT.  The targets are then still empty.
 */
#define CSV_CLONE_ON_CUE 4u
#define CSV_CLONE_CUE_S 20u
#define CSV_CLONE_FILES_MAX 512u

struct csv_ioctl_clone {
	uint32_t flags, count;      /* in */
	/* out: */
	uint32_t err;               /* enum csv_err; else why and hint tell */
	uint32_t failed;            /* the file that the error is about; `count` if it is about none */
	uint64_t held_us;           /* the longest time for which a write was held */
	char why[240], hint[160];   /* NUL-terminated */
	struct csv_ioctl_clone_file {
		uint64_t from, to;  /* in: tokens */
	} file[CSV_CLONE_FILES_MAX];
};
static_assert(sizeof(struct csv_ioctl_clone) == 8616, "same on both sides");

#define CSV_IOC_CLONE _IOWR('C', 0x63, struct csv_ioctl_clone)

/* On an open file: its extents, in order.  All numbers count blocks of 4096 bytes. */
#define CSV_EXTENTS_COUNTED 1u /* fill in `refs` */
#define CSV_EXTENTS_SPACE 2u   /* list nothing, and return the file's enum csv_space in `count` */
#define CSV_EXTENTS_MAX 500u
#define CSV_EXTENTS_END UINT64_MAX

struct csv_ioctl_extents {
	uint64_t next;              /* in: 0, or what the last call has returned; out: CSV_EXTENTS_END at the end */
	uint32_t flags;             /* in */
	uint32_t count;             /* out */
	struct csv_ioctl_extent {
		uint64_t first;     /* in the file.  From CSV_RETIRED_FIRST on, the file no longer shows the blocks */
		uint64_t phys, len;
		uint32_t flags;     /* CSV_EXTENT_* of include/csv/disk.h */
		uint32_t refs;
	} extent[CSV_EXTENTS_MAX];
};
static_assert(sizeof(struct csv_ioctl_extents) == 16016, "same on both sides");

#define CSV_IOC_EXTENTS _IOWR('C', 0x64, struct csv_ioctl_extents)

/*
 * On any directory of a mounted volume, for root, while another thread is in a request that takes its instant on cue.
 * Release 0.3.0 answers ENOTTY, and has no such requests.
 */
#define CSV_CUE_AWAIT 0u /* waits briefly until the request has its locks, and needs only the cue */
#define CSV_CUE_GIVE 1u  /* returns when the request has taken its instant, or has failed */

struct csv_ioctl_cue {
	uint64_t inode;             /* in: st_ino of a clone's first target, or of a checkpoint's first view */
	uint32_t op;                /* in */
	uint32_t found;             /* out: 1 if the request was waiting for the cue, else 0 */
};
static_assert(sizeof(struct csv_ioctl_cue) == 16, "same on both sides");

#define CSV_IOC_CUE _IOWR('C', 0x66, struct csv_ioctl_cue)

#endif
