/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * What libvirt and a lock manager plugin know of each other.  libvirt installs no header for this; its
 * src/locking/lock_driver.h is the same in 9.0 and 11.3.  tests/unit/test_lockdriver.c compares this file with the
 * plugin that libvirt itself ships.
 *
 * All calls return 0, or -1 after an error was reported to libvirt.  They come in any thread of libvirtd, several at a
 * time for different domains, and `acquire` with REGISTER_ONLY in a forked child that will be QEMU.
 */
#ifndef CSV_LIBVIRT_LOCKDRIVER_H
#define CSV_LIBVIRT_LOCKDRIVER_H

#include <assert.h>
#include <stddef.h>

/* The major versions of libvirt that csvfs supports. */
#define VLOCK_LIBVIRT_FIRST 9u
#define VLOCK_LIBVIRT_LAST 11u
/* Of the interface: major * 1000000 + minor * 1000 + micro, as in virGetVersion(). Only a new major is incompatible. */
#define VLOCK_VERSION 1000000u
#define VLOCK_MAJOR(version) ((version) / 1000000)

/* Types of a parameter's value. */
enum vlock_param_type { VLOCK_STRING, VLOCK_CSTRING, VLOCK_INT, VLOCK_LONG, VLOCK_UINT, VLOCK_ULONG, VLOCK_DOUBLE, VLOCK_UUID };

struct vlock_param {
	int type; /* enum vlock_param_type */
	const char *key;
	union {
		int i;
		unsigned int u;
		long long l;
		unsigned long long ul;
		double d;
		const char *s; /* STRING, CSTRING */
		unsigned char uuid[16];
	} value;
};

/* make: the kind of object. Of a domain the parameters are uuid, name, id, pid and (not always) uri. */
#define VLOCK_OBJECT_DOMAIN 0u
#define VLOCK_MAKE_STARTED 1u /* the domain is just being started */

/* add: a disk by its path, or a <lease> of the domain's definition. */
#define VLOCK_DISK 0u
#define VLOCK_LEASE 1u
#define VLOCK_READONLY 1u
#define VLOCK_SHARED 2u

/* acquire */
#define VLOCK_REGISTER_ONLY 1u /* QEMU is about to be started, with its guest stopped */
#define VLOCK_RESTRICT 2u      /* the caller will ask for nothing more */

struct vlock;
struct vlock_driver {
	unsigned int version; /* VLOCK_VERSION */
	unsigned int flags;   /* 1: a migration cannot do without the state text */
	/* config: path of qemu-NAME.conf, which need not be there. */
	int (*init)(unsigned int version, const char *config, unsigned int flags);
	int (*deinit)(void);
	int (*make)(struct vlock *l, unsigned int object, size_t nparams, struct vlock_param *param, unsigned int flags);
	void (*drop)(struct vlock *l);
	int (*add)(struct vlock *l, unsigned int type, const char *name, size_t nparams, struct vlock_param *param,
		   unsigned int flags);
	/*
	 * The guest is to run (or, REGISTER_ONLY, to be made), or a disk to be attached.  state: what the last release or
	 * inquire said, on the source of a migration if there was one; NULL: nothing.  *fd: nothing of ours.
	 */
	int (*acquire)(struct vlock *l, const char *state, unsigned int flags, int on_loss, int *fd);
	/* The guest has stopped; it may be told twice. *state is then libvirt's to free(3). state NULL: a disk was detached. */
	int (*release)(struct vlock *l, char **state, unsigned int flags);
	/* A running guest begins to migrate away. */
	int (*inquire)(struct vlock *l, char **state, unsigned int flags);
};

/* What add, acquire, release and inquire work on, from make to drop. */
struct vlock {
	struct vlock_driver *driver;
	void *own; /* the plugin's */
};

#if __SIZEOF_POINTER__ == 8
static_assert(sizeof(struct vlock_param) == 32 && offsetof(struct vlock_param, value) == 16, "as in libvirt 9.0");
static_assert(sizeof(struct vlock_driver) == 72 && offsetof(struct vlock_driver, inquire) == 64, "as in libvirt 9.0");
#endif

/* Name of the one symbol that libvirt looks for. */
extern struct vlock_driver virLockDriverImpl;

/* Functions of libvirt that the plugin looks up: only the first is public. */
#define VLOCK_GET_VERSION "virGetVersion"    /* int (unsigned long *version, const char *, unsigned long *) */
#define VLOCK_CALL_NAME "virThreadJobGet"    /* const char *(void): the call that this thread serves */
#define VLOCK_REPORT "virReportErrorHelper" /* see vlock_report */
typedef void vlock_report(int domain, int code, const char *file, const char *func, size_t line, const char *fmt, ...)
    __attribute__((format(printf, 6, 7)));
#define VLOCK_FROM_LOCKING 42 /* domain */
#define VLOCK_ERR_BUSY 87     /* code: the domain cannot have what it needs */
#define VLOCK_ERR_CONFIG 67   /* code: the configuration asks for what there is not */

#endif
