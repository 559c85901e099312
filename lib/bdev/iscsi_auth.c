/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Who we are to the target: the initiator name. */
#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/crc32c.h"
#include "lib/text/textfile.h"
#include "lib/bdev/iscsi_impl.h"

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

void csv_initiator_name(char *name, size_t size)
{
	const char *env = getenv("CSV_INITIATOR");
	char line[256], host[64] = "localhost", id[64] = "";
	size_t k = 0;

	if (env && *env) {
		snprintf(name, size, "%s", env);
		return;
	}
	if (read_name("/etc/csvfs/initiatorname", line, sizeof(line))) {
		snprintf(name, size, "%.222s", line);
		return;
	}
	gethostname(host, sizeof(host) - 1);
	read_name("/etc/machine-id", id, sizeof(id));
	/* RFC 7143 4.2.7.2: lower case, digits, '-', '.', ':'. */
	for (size_t i = 0; host[i]; i++)
		if (isalnum((unsigned char)host[i]) || host[i] == '-' || host[i] == '.')
			host[k++] = (char)tolower((unsigned char)host[i]);
	host[k] = 0;
	/* machine-id(5) is not to be shown to others as it is. */
	snprintf(name, size, "iqn.2026-01.local.csvfs:%s.%08x", host, csv_crc32c(0, id, strlen(id)));
}
