/* SPDX-License-Identifier: GPL-2.0-or-later */
/* csvadm metrics: one sample in Prometheus's text format, on standard output or in a file. */
#include <errno.h>
#include <limits.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/host/replace.h"
#include "tools/csvadm/watch/prometheus.h"

struct scrape {
	struct csv_sample sample;
	struct csv_guests guests;
};

/* node_exporter runs as another user. */
static void print_readable(FILE *out, const void *arg)
{
	const struct scrape *scrape = arg;

	fchmod(fileno(out), 0644);
	csv_prometheus_print(out, &scrape->sample, &scrape->guests);
}

static enum csv_err write_file(struct csv_call *c, const char *path, const struct scrape *scrape)
{
	char fresh[PATH_MAX];
	enum csv_err err;
	struct stat st;

	if (!lstat(path, &st) && !S_ISREG(st.st_mode))
		return csv_fail(&c->why, CSV_INVAL, "name a file, such as DIR/csvfs.prom", "%s is not a regular file",
				path);
	/* The textfile collector reads only names that end in .prom. */
	err = snprintf(fresh, sizeof(fresh), "%s.%d.tmp", path, (int)getpid()) < (int)sizeof(fresh)
		  ? csv_replace_file(path, fresh, print_readable, scrape)
		  : CSV_NAMETOOLONG;
	if (err)
		return csv_fail(&c->why, err, "check that its directory exists, is writable and has free space",
				"cannot write %s: %s", path, csv_err_text(err));
	return CSV_OK;
}

enum csv_err csv_cmd_metrics(struct csv_call *c)
{
	struct scrape scrape;
	const char *path = csv_value(c, "--output");
	enum csv_err err;

	if (c->json)
		return csv_usage(c, "metrics have no JSON form; csvadm top and csvadm status have one");
	if (path && !*path)
		return csv_usage(c, "--output needs the name of a file");
	err = csv_sample_take(c, &scrape.sample);
	scrape.sample.has_votes = scrape.sample.lockd_up && csv_corosync_votes(&scrape.sample.votes);
	csv_guests_read(c->run_dir, &scrape.sample, &scrape.guests);
	if (!err && path && strcmp(path, "-") != 0) {
		err = write_file(c, path, &scrape);
	} else if (!err) {
		csv_prometheus_print(stdout, &scrape.sample, &scrape.guests);
		if (fflush(stdout) || ferror(stdout))
			err = csv_fail(&c->why, CSV_IO, "", "cannot write the metrics: %s", strerror(errno));
	}
	csv_guests_free(&scrape.guests);
	csv_sample_free(&scrape.sample);
	return err;
}
