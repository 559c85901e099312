/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "vm/vmdef.h"

#include <ctype.h>
#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "lib/text/nearest.h"
#include "lib/text/number.h"
#include "lib/text/size.h"

#define FIX "correct the definition"
#define DIGITS "0123456789"
#define COUNT(array) (sizeof(array) / sizeof((array)[0]))

enum type {
	TEXT,
	KEYWORD,   /* letter case does not matter */
	CPU,	   /* QEMU's model names have capitals, but its generic ones do not */
	MEMORY,	   /* a bare number is MiB */
	SIZE,	   /* a bare number is bytes */
	PATH,	   /* relative to the definition */
	BOOT_PATH, /* or to the node's boot directory */
	COMMAND_LINE,
};

static const struct kind {
	const char *name;
	bool numbered;
	struct key {
		const char *name;
		enum type type;
	} key[CSV_VMDEF_KEYS + 1];
} kinds[] = {
	{ "vm",
	  false,
	  { { "name", TEXT },
	    { "memory", MEMORY },
	    { "cpus", TEXT },
	    { "accel", KEYWORD },
	    { "machine", KEYWORD },
	    { "cpu", CPU },
	    { "display", KEYWORD },
	    { "uuid", KEYWORD },
	    { "generation_id", KEYWORD },
	    { "clock", KEYWORD },
	    { "hyperv", KEYWORD },
	    { "agent", KEYWORD },
	    { "kernel", BOOT_PATH },
	    { "initrd", BOOT_PATH },
	    { "append", COMMAND_LINE } } },
	{ "disk",
	  true,
	  { { "path", PATH },
	    { "format", KEYWORD },
	    { "size", SIZE },
	    { "cache", KEYWORD },
	    { "shared", KEYWORD },
	    { "bus", KEYWORD },
	    { "io", KEYWORD },
	    { "serial", TEXT },
	    { "physical_sector_size", SIZE },
	    { "boot", TEXT } } },
	{ "cdrom", true, { { "path", PATH }, { "boot", TEXT } } },
	{ "uefi", false, { { "code", BOOT_PATH }, { "nvram", PATH }, { "secure_boot", KEYWORD } } },
	{ "tpm", false, { { "state", PATH } } },
	{ "nic", true, { { "bridge", TEXT }, { "mac", KEYWORD }, { "model", KEYWORD }, { "connected", KEYWORD } } },
	{ "serial", false, { { "log", TEXT } } },
};

struct parser {
	const char *path, *boot_dir;
	bool strict;
	csv_warn_fn *warn;
	struct csv_vmdef *def;
	struct csv_why *why;
	const struct kind *kind; /* of the current section; NULL: there is none, or it is unknown */
	struct csv_vmdef_section *section;
	bool in_disk; /* the current header is that of a disk, or a misspelling of one */
};

/* Only a disk's path, or a misspelling of it, counts. Other unknown lines may belong to a site's own hook. */
static void note_if_disk(struct parser *p, const struct csv_ini_line *l)
{
	struct csv_nearest nearest = { .word = l->key ? l->key : "path" };

	csv_nearest_offer(&nearest, "path");
	if (!p->def->doubtful_line && p->in_disk && nearest.best)
		p->def->doubtful_line = l->number;
}

/* Reports what only vm-launch refuses.  suggestion: a name, or NULL. */
static enum csv_err refuse(const struct parser *p, const struct csv_ini_line *l, const char *problem,
			   const char *suggestion)
{
	char hint[64] = FIX;

	if (!p->strict)
		return CSV_OK;
	if (suggestion)
		snprintf(hint, sizeof(hint), "did you mean %s?", suggestion);
	return csv_fail(p->why, CSV_INVAL, hint, "%.120s, line %u: [%.20s]%s%.30s: %s", p->path, l->number, l->section,
			l->key ? " " : "", l->key ? l->key : "", problem);
}

static void warn_literal(const struct parser *p, const struct csv_ini_line *l, const char *reason)
{
	char text[512];

	snprintf(text, sizeof(text),
		 "%.200s, line %u: all of the text counts as the value of %s, %s. Quote the value to say what you mean",
		 p->path, l->number, l->key, reason);
	if (p->warn)
		p->warn(NULL, text);
}

/* ---- values ---- */

static bool exists(const struct parser *p, enum type type, const char *name)
{
	int dir_len = *name == '/' ? 0 : (int)(strrchr(p->path, '/') - p->path);
	char path[2 * PATH_MAX];
	struct stat st;

	snprintf(path, sizeof(path), "%.*s/%s", dir_len, p->path, name);
	if (!lstat(path, &st))
		return true;
	if (type != BOOT_PATH || !p->boot_dir)
		return false;
	snprintf(path, sizeof(path), "%s/%s", p->boot_dir, name);
	return !lstat(path, &st);
}

/* A file name may itself contain quotes or " #".  If a file has exactly the name that was typed, it is meant. */
static const char *path_of(const struct parser *p, const struct csv_ini_line *l, enum type type)
{
	if (!strcmp(l->literal, l->value) || !exists(p, type, l->literal))
		return l->value;
	if (*l->value && exists(p, type, l->value))
		warn_literal(p, l, "although a file also has the name without the quotes or the comment");
	return l->literal;
}

/* On a kernel's command line, # and ; are ordinary characters.  Only a quoted value can have a comment. */
static const char *command_line_of(const struct parser *p, const struct csv_ini_line *l)
{
	size_t len = strlen(l->value);

	if (!len || strncmp(l->literal, l->value, len) != 0)
		return l->value;
	if (l->literal[len])
		warn_literal(p, l, "including what follows # or ;");
	return l->literal;
}

static void lower(char *text, size_t len)
{
	for (size_t i = 0; i < len; i++)
		text[i] = (char)tolower((unsigned char)text[i]);
}

static void lower_generic_cpu(char *cpu)
{
	static const char *const generic[] = { "host", "max", "qemu64", "kvm64" };
	size_t len = strcspn(cpu, ",");

	for (size_t i = 0; i < COUNT(generic); i++) {
		if (strlen(generic[i]) == len && !strncasecmp(cpu, generic[i], len))
			lower(cpu, len);
	}
}

/* Returns a new string, or NULL without memory.  A size that is not understood stays as it is. */
static char *normal_value(const struct parser *p, const struct csv_ini_line *l, enum type type)
{
	char *value;
	uint64_t n;

	if (type == PATH || type == BOOT_PATH)
		return strdup(path_of(p, l, type));
	if (type == COMMAND_LINE)
		return strdup(command_line_of(p, l));
	if ((type == MEMORY || type == SIZE) && !csv_number(l->value, 0, UINT64_MAX, &n) && csv_size(l->value, &n))
		return asprintf(&value, "%" PRIu64, type == MEMORY ? n >> 20 : n) < 0 ? NULL : value;
	value = strdup(l->value);
	if (value && type == KEYWORD)
		lower(value, strlen(value));
	if (value && type == CPU)
		lower_generic_cpu(value);
	return value;
}

static const char *problem_of(const char *value, enum type type)
{
	for (const char *c = value; *c; c++) {
		if (iscntrl((unsigned char)*c))
			return "must be one line without control characters";
	}
	if ((type == MEMORY || type == SIZE) && value[strspn(value, DIGITS)])
		return "not a size such as 512M, 2G or 1.5GiB";
	return NULL;
}

/* ---- lines ---- */

static enum csv_err add_setting(struct parser *p, const struct csv_ini_line *l)
{
	struct csv_nearest nearest = { .word = l->key };
	struct csv_vmdef_section *s = p->section;
	const char *problem = NULL;
	const struct key *k;
	unsigned i = 0;

	if (!p->kind) {
		note_if_disk(p, l);
		return refuse(p, l, "there are no section headers above this line", "to start with [vm]");
	}
	for (k = p->kind->key; k->name && strcmp(k->name, l->key) != 0; k++)
		csv_nearest_offer(&nearest, k->name);
	if (!k->name) {
		note_if_disk(p, l);
		return refuse(p, l, "unknown key", nearest.best);
	}
	while (i < s->n && s->setting[i].key != k->name)
		i++;
	if (i < s->n) {
		note_if_disk(p, l);
		problem = "the key already exists in this section";
	} else {
		s->n++;
	}
	free(s->setting[i].value);
	s->setting[i] = (struct csv_vmdef_setting){ k->name, normal_value(p, l, k->type) };
	if (!s->setting[i].value)
		return csv_fail(p->why, CSV_NOMEM, "", "out of memory");
	if (!problem)
		problem = problem_of(s->setting[i].value, k->type);
	return problem ? refuse(p, l, problem, NULL) : CSV_OK;
}

/* Fills in kind, name and number.  False: the header is not of this kind. */
static bool match_header(const char *header, const struct kind *kind, struct csv_vmdef_section *s)
{
	size_t len = strlen(kind->name);
	uint64_t number = 0;

	if (strncmp(header, kind->name, len) != 0)
		return false;
	header += len + csv_text_blanks(header + len);
	if (kind->numbered ? strlen(header) > 2 || !csv_number(header, 0, 99, &number) : *header)
		return false;
	*s = (struct csv_vmdef_section){ .kind = kind->name, .number = (unsigned)number };
	snprintf(s->name, sizeof(s->name), "%.8s%s%.2s", kind->name, *header ? " " : "", header);
	return true;
}

static enum csv_err refuse_header(struct parser *p, const struct csv_ini_line *l)
{
	char word[16], header[24];
	struct csv_nearest nearest = { .word = word };

	snprintf(word, sizeof(word), "%.*s", (int)strcspn(l->section, " -_." DIGITS), l->section);
	for (size_t i = 0; i < COUNT(kinds); i++)
		csv_nearest_offer(&nearest, kinds[i].name);
	for (size_t i = 0; i < COUNT(kinds); i++) {
		if (nearest.best == kinds[i].name)
			snprintf(header, sizeof(header), "[%.8s%s]", kinds[i].name, kinds[i].numbered ? " NUMBER" : "");
	}
	p->in_disk = nearest.best && !strcmp(nearest.best, "disk");
	return refuse(p, l, "unknown section", nearest.best ? header : NULL);
}

static enum csv_err add_section(struct parser *p, const struct csv_ini_line *l)
{
	struct csv_vmdef_section s, *all;
	struct csv_vmdef *def = p->def;
	size_t at = 0;

	p->kind = NULL;
	for (size_t i = 0; !p->kind && i < COUNT(kinds); i++)
		p->kind = match_header(l->section, &kinds[i], &s) ? &kinds[i] : NULL;
	if (!p->kind)
		return refuse_header(p, l);
	p->in_disk = !strcmp(p->kind->name, "disk");
	if (strchr(l->value, '=')) {
		note_if_disk(p, l);
		if (p->strict)
			return refuse(p, l, "a setting needs a line of its own", NULL);
	}
	for (; at < def->n && def->section[at].number <= s.number; at++) {
		p->section = &def->section[at];
		if (!strcmp(p->section->name, s.name))
			return refuse(p, l, "the section already exists", NULL);
	}
	all = reallocarray(def->section, def->n + 1, sizeof(*all));
	if (!all)
		return csv_fail(p->why, CSV_NOMEM, "", "out of memory");
	memmove(all + at + 1, all + at, (def->n++ - at) * sizeof(*all));
	all[at] = s;
	def->section = all;
	p->section = &all[at];
	return CSV_OK;
}

static enum csv_err parse(struct parser *p, const struct csv_ini *ini)
{
	enum csv_err err = CSV_OK;

	*p->def = (struct csv_vmdef){ 0 };
	for (size_t i = 0; !err && i < ini->n; i++)
		err = ini->line[i].key ? add_setting(p, &ini->line[i]) : add_section(p, &ini->line[i]);
	if (err)
		csv_vmdef_free(p->def);
	return err;
}

enum csv_err csv_vmdef_parse(const struct csv_ini *ini, const char *path, const char *boot_dir, csv_warn_fn *warn,
			     struct csv_vmdef *def, struct csv_why *why)
{
	struct parser p = { .path = path, .boot_dir = boot_dir, .strict = true, .warn = warn, .def = def, .why = why };

	return parse(&p, ini);
}

enum csv_err csv_vmdef_read(const char *path, struct csv_vmdef *def, struct csv_why *why)
{
	char real[PATH_MAX];
	struct parser p = { .path = real, .def = def, .why = why };
	struct csv_ini ini;
	enum csv_err err;
	struct stat st;

	*def = (struct csv_vmdef){ 0 };
	if (!realpath(path, real))
		return csv_fail(why, CSV_NOENT,
				errno == EIO || errno == ENOTCONN ? "see the state of its volume in csvadm status"
								  : "check the path of the definition",
				"%.160s: cannot be read: %m", path);
	/* One FIFO under vms/ would otherwise block every command that lists the VMs.  /dev/null is an empty file. */
	if (!stat(real, &st) && !S_ISREG(st.st_mode) && strcmp(real, "/dev/null"))
		return csv_fail(why, CSV_INVAL, "", "the definition %s is not a regular file", path);
	err = csv_ini_load(real, &ini, why);
	if (err)
		return err == CSV_INVAL || err == CSV_NOMEM ? err : CSV_NOENT;
	err = parse(&p, &ini);
	csv_ini_free(&ini);
	return err;
}

void csv_vmdef_free(struct csv_vmdef *def)
{
	for (size_t i = 0; i < def->n; i++) {
		for (unsigned k = 0; k < def->section[i].n; k++)
			free(def->section[i].setting[k].value);
	}
	free(def->section);
	*def = (struct csv_vmdef){ 0 };
}

const char *csv_vmdef_value(const struct csv_vmdef_section *section, const char *key)
{
	for (unsigned i = 0; i < section->n; i++) {
		if (!strcmp(section->setting[i].key, key))
			return section->setting[i].value;
	}
	return NULL;
}

const char *csv_vmdef_get(const struct csv_vmdef *def, const char *section, const char *key)
{
	for (size_t i = 0; i < def->n; i++) {
		if (!strcmp(def->section[i].name, section))
			return csv_vmdef_value(&def->section[i], key);
	}
	return NULL;
}
