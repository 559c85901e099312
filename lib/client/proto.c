/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "lib/client/proto.h"

const char *csv_msg_name(unsigned type)
{
	switch (type) {
#define CSV_MSG_CASE(n, name, text)                                                                                    \
	case n:                                                                                                        \
		return #name;
		CSV_MSG_LIST(CSV_MSG_CASE)
#undef CSV_MSG_CASE
	default:
		return "?";
	}
}

bool csv_msg_known(unsigned type)
{
	return *csv_msg_name(type) != '?';
}

const char *csv_out_reason_text(uint32_t reason)
{
#define TEXT(n, name, text) [n] = text,
	static const char *const texts[] = { CSV_OUT_LIST(TEXT) };
#undef TEXT

	return texts[reason < sizeof(texts) / sizeof(texts[0]) ? reason : CSV_OUT_UNKNOWN];
}
