/* SPDX-License-Identifier: GPL-2.0-or-later */
/* SCSI commands on any port: tried again where the target asks for it. */
#include "lib/scsi/scsi.h"

#define BUSY_MS 5000 /* a path that is busy for longer counts as lost */

uint64_t csv_be_get(const uint8_t *p, unsigned bytes)
{
	uint64_t v = 0;

	for (unsigned i = 0; i < bytes; i++)
		v = v << 8 | p[i];
	return v;
}

void csv_be_put(uint8_t *p, unsigned bytes, uint64_t v)
{
	while (bytes-- > 0) {
		p[bytes] = (uint8_t)v;
		v >>= 8;
	}
}

static enum csv_scsi_answer final_answer(const struct csv_scsi_rule *rule)
{
	switch (rule->action) {
	case CSV_ACT_DONE:
		return CSV_SCSI_GOOD;
	case CSV_ACT_CONFLICT:
		return CSV_SCSI_CONFLICT;
	case CSV_ACT_REFUSED:
		return CSV_SCSI_REFUSED;
	case CSV_ACT_BUSY:
	case CSV_ACT_WAIT:
	case CSV_ACT_SWITCH:
		return CSV_SCSI_LOST;
	case CSV_ACT_RETRY:
	case CSV_ACT_FAIL:
		break;
	}
	return CSV_SCSI_ERROR;
}

bool csv_scsi_again(struct csv_scsi_port *port, const struct csv_scsi_cmd *cmd, struct csv_scsi_tries *tries,
		    enum csv_scsi_answer *answer)
{
	const struct csv_scsi_rule *rule = csv_scsi_rule(cmd);
	unsigned delay_ms;

	if (rule->events && port->event)
		port->event(port, rule);
	*answer = final_answer(rule);
	if (port->retries || !csv_scsi_may_retry(rule, tries, BUSY_MS, &delay_ms))
		return false;
	if (delay_ms)
		port->rest(port, delay_ms);
	return true;
}

enum csv_scsi_answer csv_scsi_run(struct csv_scsi_port *port, struct csv_scsi_cmd *cmd)
{
	struct csv_scsi_tries tries = { 0 };
	enum csv_scsi_answer answer;

	do {
		if (port->command(port, cmd) != CSV_OK)
			return CSV_SCSI_LOST;
	} while (csv_scsi_again(port, cmd, &tries, &answer));
	if (answer == CSV_SCSI_GOOD)
		cmd->status = CSV_SAM_GOOD;
	return answer;
}

static enum csv_err device_command(struct csv_scsi_port *port, struct csv_scsi_cmd *cmd)
{
	struct csv_bdev *dev = port->owner;

	return dev->ops->scsi(dev, cmd);
}

struct csv_scsi_port csv_scsi_port_of(struct csv_bdev *dev)
{
	return (struct csv_scsi_port){ .command = device_command, .owner = dev, .retries = true };
}

enum csv_err csv_scsi_err(enum csv_scsi_answer a)
{
	switch (a) {
	case CSV_SCSI_GOOD:
		return CSV_OK;
	case CSV_SCSI_CONFLICT:
		return CSV_CONFLICT;
	case CSV_SCSI_REFUSED:
		return CSV_NOTSUP;
	case CSV_SCSI_LOST:
		return CSV_UNREACH;
	case CSV_SCSI_ERROR:
		break;
	}
	return CSV_IO;
}
