/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Who we are to the target: the initiator name. */
#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/base/crc32c.h"
#include "lib/text/textfile.h"
#include "lib/bdev/iscsi_impl.h"
#include "lib/host/replace.h"
#include "lib/host/statedir.h"

#define REMEMBERED "initiatorname" /* in the state directory */
#define SUFFIX_SIZE 10

static char kept[CSV_INITIATOR_SIZE];

/* The first word of a file, bare or after "InitiatorName=" as open-iscsi writes it.  Comments and other keys are
 * skipped. */
static bool read_name(const char *path, char *name, size_t size)
{
	char *text, *rest, *line;

	*name = 0;
	csv_text_load(path, &text, NULL);
	for (rest = text; !*name && (line = strsep(&rest, "\n"));) {
		line = csv_text_trim(line);
		if (!strncasecmp(line, "InitiatorName", 13))
			line = csv_text_trim(line + 13 + strspn(line + 13, " \t=:"));
		else if (!strncasecmp(line, "InitiatorAlias", 14))
			continue;
		line = csv_text_unquote(line);
		snprintf(name, size, "%.*s", (int)strcspn(line, " \t"), line);
	}
	free(text);
	return *name;
}

/* machine-id(5) is not to be shown to others as it is. */
static void machine_suffix(char suffix[SUFFIX_SIZE])
{
	char id[64];

	read_name("/etc/machine-id", id, sizeof(id));
	snprintf(suffix, SUFFIX_SIZE, ".%08x", csv_crc32c(0, id, strlen(id)));
}

/* A copy of this host's disk has the file too, but another machine id, and needs a name of its own. */
static bool read_remembered(char name[CSV_INITIATOR_SIZE])
{
	char path[CSV_STATE_PATH_MAX], suffix[SUFFIX_SIZE];

	machine_suffix(suffix);
	return read_name(csv_state_path(REMEMBERED, path), name, CSV_INITIATOR_SIZE) && strrchr(name, '.') &&
	       !strcmp(strrchr(name, '.'), suffix);
}

static void derive(char name[CSV_INITIATOR_SIZE])
{
	char host[64] = "localhost", suffix[SUFFIX_SIZE];
	size_t k = 0;

	gethostname(host, sizeof(host) - 1);
	/* RFC 7143 4.2.7.2: lower case, digits, '-', '.', ':'. */
	for (size_t i = 0; host[i]; i++)
		if (isalnum((unsigned char)host[i]) || host[i] == '-' || host[i] == '.')
			host[k++] = (char)tolower((unsigned char)host[i]);
	host[k] = 0;
	machine_suffix(suffix);
	snprintf(name, CSV_INITIATOR_SIZE, "iqn.2026-01.local.csvfs:%s%s", host, suffix);
}

static bool read_chosen(char name[CSV_INITIATOR_SIZE])
{
	const char *env = getenv("CSV_INITIATOR");

	if (!env || !*env)
		return read_name("/etc/csvfs/initiatorname", name, CSV_INITIATOR_SIZE);
	snprintf(name, CSV_INITIATOR_SIZE, "%s", env);
	return true;
}

void csv_initiator_name(char *name, size_t size)
{
	char found[CSV_INITIATOR_SIZE];

	if (!*kept && !read_chosen(found) && !read_remembered(found))
		derive(found);
	snprintf(name, size, "%s", *kept ? kept : found);
}

void csv_initiator_keep(const char *name)
{
	char present[CSV_INITIATOR_SIZE];

	csv_initiator_name(present, sizeof(present));
	snprintf(kept, sizeof(kept), "%s", *name ? name : present);
}

static void print_name(FILE *out, const void *name)
{
	fprintf(out, "%s\n", (const char *)name);
	fchmod(fileno(out), 0644); /* csvadm shows the name to every user */
}

void csv_initiator_remember(void)
{
	char name[CSV_INITIATOR_SIZE], path[CSV_STATE_PATH_MAX], fresh[CSV_STATE_PATH_MAX + 16];

	if (read_chosen(name) || read_remembered(name))
		return;
	csv_initiator_name(name, sizeof(name));
	mkdir(csv_state_path("", path), 0755);
	snprintf(fresh, sizeof(fresh), "%s.%d", csv_state_path(REMEMBERED, path), (int)getpid());
	csv_replace_file(path, fresh, print_name, name);
}
