/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Starts and stops corosync, its quorum device and csvlockd: through systemd if it runs, and directly otherwise. */
#ifndef CSV_TOOLS_SETUP_SERVICES_H
#define CSV_TOOLS_SETUP_SERVICES_H

#include "tools/csvadm/csvadm.h"

enum csv_service { CSV_COROSYNC, CSV_LOCKD, CSV_QDEVICE, CSV_DLM /* only with systemd */ };

bool csv_has_systemd(void);
/* NOENT if corosync-qdevice is not installed. */
enum csv_err csv_service_check_qdevice(struct csv_why *why);
/* NOENT if the program of this Debian package is not in PATH. */
enum csv_err csv_service_check_package(const char *program, const char *package, struct csv_why *why);
/* NOTSUP if the running kernel neither has the module nor can load it. */
enum csv_err csv_service_check_module(const char *module, struct csv_why *why);

/* Whether systemd starts the unit at each boot. */
bool csv_unit_is_enabled(const char *unit);
bool csv_service_runs(struct csv_call *c, enum csv_service service);
/* Enables the service for the next boot, and starts it unless it runs. With `restart`, a running one is restarted. */
enum csv_err csv_service_start(struct csv_call *c, enum csv_service service, bool restart);
/* Stops the service, and disables it for the next boot. */
enum csv_err csv_service_stop(struct csv_call *c, enum csv_service service);
/* Waits until csvlockd has connected to the corosync of that cluster and, if asked, until it has quorum. */
enum csv_err csv_services_wait(struct csv_call *c, const char *cluster, bool quorum);

#endif
