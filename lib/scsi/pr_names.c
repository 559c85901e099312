/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Which sessions the registrations belong to: READ FULL STATUS (SPC-4 6.15.5) and its TransportIDs (SPC-4 7.6.4.6). */
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "lib/scsi/pr.h"

#define READ_FULL_STATUS 3
#define STATUS_MAX 0xfff0u /* the allocation length has 16 bits */
#define DESCRIPTOR_LEN 24u /* without its TransportID */
#define PROTOCOL_ISCSI 5
#define ISID_MARK ",i,0x"
#define ISID_DIGITS 12

struct registration {
	struct csv_pr_namesake session;
	char name[CSV_TRANSPORT_ID_MAX]; /* empty: not iSCSI */
};

/* Reads the descriptor at *at, and moves *at behind it.  False: there is no whole one. */
static bool next_registration(const uint8_t *status, size_t len, size_t *at, struct registration *r)
{
	const uint8_t *id;
	size_t id_len;
	char *mark;

	if (len - *at < DESCRIPTOR_LEN)
		return false;
	id = status + *at + DESCRIPTOR_LEN;
	id_len = csv_be_get(id - 4, 4);
	if (len - *at - DESCRIPTOR_LEN < id_len)
		return false;
	*r = (struct registration){ .session.key = csv_be_get(status + *at, 8) };
	*at += DESCRIPTOR_LEN + id_len;
	if (id_len <= 4 || id_len - 4 >= sizeof(r->name) || (id[0] & 0x0f) != PROTOCOL_ISCSI)
		return true;
	memcpy(r->name, id + 4, id_len - 4);
	mark = strstr(r->name, ISID_MARK);
	if (!mark)
		return true;
	*mark = 0;
	mark += strlen(ISID_MARK);
	if (strspn(mark, "0123456789abcdefABCDEF") == ISID_DIGITS)
		r->session.isid = strtoull(mark, NULL, 16);
	return true;
}

enum csv_err csv_pr_namesakes(struct csv_bdev *dev, uint64_t key, struct csv_pr_namesake list[CSV_PR_NAMESAKES],
			      unsigned *n)
{
	struct csv_scsi_port port = csv_scsi_port_of(dev);
	struct registration own = { 0 }, r;
	uint8_t *status = malloc(STATUS_MAX);
	size_t len = 0;
	enum csv_err err = status ? csv_pr_in(&port, READ_FULL_STATUS, status, STATUS_MAX, &len) : CSV_NOMEM;

	*n = 0;
	if (err != CSV_OK) {
		free(status);
		return err == CSV_NOTSUP || err == CSV_IO ? CSV_OK : err;
	}
	if (len > 8 + csv_be_get(status + 4, 4))
		len = 8 + csv_be_get(status + 4, 4);
	for (size_t at = 8; !*own.name && next_registration(status, len, &at, &r);)
		if (r.session.key == key)
			own = r;
	for (size_t at = 8; *own.name && *n < CSV_PR_NAMESAKES && next_registration(status, len, &at, &r);)
		if (!strcasecmp(r.name, own.name))
			list[(*n)++] = r.session;
	free(status);
	return CSV_OK;
}
