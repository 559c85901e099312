/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Integers, GUIDs and text as they lie in containers.  VHD is big-endian, and VHDX is little-endian. */
#ifndef CSV_LIB_VHD_BYTES_H
#define CSV_LIB_VHD_BYTES_H

#include <endian.h>
#include <string.h>
#include <sys/param.h>

#include "lib/vhd/vhd.h"

#define KIB 1024ull
#define MIB (1024 * KIB)

/* glibc's roundup() cuts the result to 32 bits if the unit is an unsigned constant. */
#undef roundup
static inline uint64_t align_up(uint64_t value, uint64_t unit)
{
	return howmany(value, unit) * unit;
}

/* Defines get_le32(), put_be64() and so on, for any alignment. */
#define VHD_ACCESSORS(order, bits) \
	static inline uint##bits##_t get_##order##bits(const uint8_t *p) \
	{ \
		uint##bits##_t v; \
		memcpy(&v, p, sizeof(v)); \
		return order##bits##toh(v); \
	} \
	static inline void put_##order##bits(uint8_t *p, uint##bits##_t v) \
	{ \
		v = hto##order##bits(v); \
		memcpy(p, &v, sizeof(v)); \
	}
VHD_ACCESSORS(le, 16)
VHD_ACCESSORS(le, 32)
VHD_ACCESSORS(le, 64)
VHD_ACCESSORS(be, 16)
VHD_ACCESSORS(be, 32)
VHD_ACCESSORS(be, 64)

/* Signatures are stored without a NUL. */
static inline bool has_tag(const uint8_t *p, const char *tag)
{
	return !memcmp(p, tag, strlen(tag));
}

static inline void put_tag(uint8_t *p, const char *tag)
{
	while (*tag)
		*p++ = (uint8_t)*tag++;
}

static inline bool all_zero(const void *p, size_t len)
{
	return !len || (!*(const uint8_t *)p && !memcmp(p, (const uint8_t *)p + 1, len - 1));
}

/* Whether [off, off + len) lies below `end`, without overflow. */
static inline bool lies_below(uint64_t off, uint64_t len, uint64_t end)
{
	return off <= end && len <= end - off;
}

static inline bool same_id(const struct csv_vhd_id *a, const struct csv_vhd_id *b)
{
	return !memcmp(a, b, sizeof(*a));
}

struct csv_vhd_id vhd_id_random(void);
/* Accepts the text form with or without braces. */
bool vhd_id_parse(const char *text, struct csv_vhd_id *id);
/* VHDX stores the first three fields of a GUID little-endian. */
struct csv_vhd_id vhd_get_guid(const uint8_t *p);
void vhd_put_guid(uint8_t *p, const struct csv_vhd_id *id);

/* Converts up to the first NUL.  The result is "" if it does not fit.  Unpaired surrogates are kept. */
void vhd_from_utf16(const uint8_t *p, size_t len, bool big_endian, char *text, size_t room);
/* Returns the length in bytes, without a NUL; SIZE_MAX if the text is not UTF-8 or does not fit. */
size_t vhd_to_utf16(const char *text, bool big_endian, uint8_t *p, size_t room);
/* Compares file names as Windows does, without regard to letter case. */
bool vhd_same_name(const char *a, const char *b);
/* The part after the last slash or backslash. */
const char *vhd_base_name(const char *path);

#endif
