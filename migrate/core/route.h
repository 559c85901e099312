/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The routes of a handoff: who asked for it, and how the source learns that the guest has left.  Between nodes and to
 * csvfs, a route travels as a word in place of the plan's uri, so the words must not change.
 */
#ifndef CSV_MIGRATE_ROUTE_H
#define CSV_MIGRATE_ROUTE_H

#include <string.h>

#define CSV_HO_IMPLICIT "implicit"
#define CSV_HO_IMPLICIT_MONITORED "implicit-monitored"

enum csv_ho_route {
	/* A client has prepared it.  The uri is an address, or empty. */
	CSV_HO_ROUTE_PREPARED,
	/*
	 * Nobody has asked for it.  QEMU on the destination has opened the disks to wait for a migration, and locks them
	 * when the guest comes (docs/internals/HANDOFF.md, Without a hook).
	 */
	CSV_HO_ROUTE_IMPLICIT,
	/* `csv-handoff fetch` has asked for it, and the source's csvlockd owes the commit. */
	CSV_HO_ROUTE_FETCHED,
	/* The same, but QEMU holds no write lock whose release could be seen. */
	CSV_HO_ROUTE_FETCHED_LOCKLESS,
	/* The source's QEMU takes no locks, but has a monitor (docs/internals/HANDOFF.md, Without locks). */
	CSV_HO_ROUTE_IMPLICIT_MONITORED,
	CSV_HO_ROUTE_FETCHED_MONITORED,
	CSV_HO_ROUTES,
};

static const struct csv_ho_route_row {
	const char *word;
	const char *shown; /* the uri that clients see; NULL: the plan's */
	bool monitored;	   /* QEMU's monitor tells whether the guest has left */
	bool fetched;	   /* it was fetched, and no monitor is asked */
} csv_ho_routes[CSV_HO_ROUTES] = {
	[CSV_HO_ROUTE_IMPLICIT] = { CSV_HO_IMPLICIT, CSV_HO_IMPLICIT },
	[CSV_HO_ROUTE_FETCHED] = { "fetched", "", .fetched = true },
	[CSV_HO_ROUTE_FETCHED_LOCKLESS] = { "fetched-lockless", "", .fetched = true },
	[CSV_HO_ROUTE_IMPLICIT_MONITORED] = { CSV_HO_IMPLICIT_MONITORED, CSV_HO_IMPLICIT, .monitored = true },
	[CSV_HO_ROUTE_FETCHED_MONITORED] = { "fetched-monitored", "", .monitored = true },
};

static inline enum csv_ho_route csv_ho_route(const char *uri)
{
	enum csv_ho_route route = CSV_HO_ROUTES - 1;

	while (route != CSV_HO_ROUTE_PREPARED && strcmp(uri, csv_ho_routes[route].word) != 0)
		route--;
	return route;
}

static inline bool csv_ho_is_monitored(const char *uri)
{
	return csv_ho_routes[csv_ho_route(uri)].monitored;
}

static inline bool csv_ho_is_fetched(const char *uri)
{
	return csv_ho_routes[csv_ho_route(uri)].fetched;
}

#endif
