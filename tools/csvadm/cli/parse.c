/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/cli/parse.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "lib/text/nearest.h"
#include "lib/text/number.h"
#include "tools/csvadm/cli/released.h"

#define TIMEOUT_MAX_S 3600u

/* The command line as one command would read it. */
struct reading {
	const struct csv_command *cmd; /* NULL: only global options are known */
	enum csv_release release;      /* whose meaning of an abbreviation is tried first */
	struct csv_given *given;
	char **plain; /* the words that are neither options nor their values */
	int ngiven, nplain;
	int nnames;	    /* how many of `plain` stand before a "--", so that they can name a command */
	bool help;	    /* the first word was "help" */
	bool ended;	    /* "--" has ended the options */
	struct csv_why why; /* the first mistake */
	const struct csv_option *unfinished; /* the last word is this option, without its value */
};

/* ---- options ---- */

/* The option of a list that has this name, or NULL. */
static const struct csv_option *find_spelled(const struct csv_option *list, const char *name, size_t len)
{
	for (const struct csv_option *o = list; o && o->name; o++)
		if (!strncmp(o->name, name, len) && !o->name[len])
			return o;
	return NULL;
}

/* The two lists of options, with the one that wins at this place of the line first. */
static void option_lists(const struct reading *r, const struct csv_option *lists[2])
{
	lists[r->nplain ? 0 : 1] = r->cmd ? r->cmd->options : NULL;
	lists[r->nplain ? 1 : 0] = csv_global_options;
}

static void unknown_option(struct reading *r, const char *word)
{
	const struct csv_option *lists[2];
	char name[64], hint[96] = "";
	struct csv_nearest near = { .word = name };

	snprintf(name, sizeof(name), "%s", word + strspn(word, "-"));
	name[strcspn(name, "=")] = 0;
	option_lists(r, lists);
	for (unsigned i = 0; i < 2; i++)
		for (const struct csv_option *o = lists[i]; o && o->name; o++)
			if (!(o->flags & CSV_OPTION_HIDDEN))
				csv_nearest_offer(&near, o->name);
	if (near.best)
		snprintf(hint, sizeof(hint), "did you mean --%s?", near.best);
	if (!r->why.err)
		csv_fail(&r->why, CSV_USAGE, hint, "unknown option %.*s", (int)strcspn(word, "="), word);
}

/* Counts the options that `name` could abbreviate in a release, at this place of the line. *g gets the last one. */
static unsigned match_prefix(const struct reading *r, enum csv_release release, const char *name, size_t len,
			     struct csv_given *g)
{
	const struct csv_option *lists[2];
	unsigned count = 0;

	if (!len || (r->cmd && !csv_release_has(release, r->cmd->name, NULL)))
		return 0;
	option_lists(r, lists);
	if (release == CSV_RELEASE_0_1) /* It took global options only before the command, and the others after it. */
		lists[1] = NULL;
	for (unsigned i = 0; i < 2 && !count; i++) {
		bool global = lists[i] == csv_global_options;

		for (const struct csv_option *o = lists[i]; o && o->name; o++) {
			if (!strncmp(o->name, name, len) &&
			    csv_release_has(release, global ? "" : r->cmd->name, o->name)) {
				*g = (struct csv_given){ .option = o, .global = global };
				count++;
			}
		}
	}
	return count;
}

static bool find_long(struct reading *r, const char *word, struct csv_given *g)
{
	size_t len = strcspn(word + 2, "=");
	const struct csv_option *lists[2];

	option_lists(r, lists);
	for (unsigned i = 0; i < 2; i++) {
		*g = (struct csv_given){ find_spelled(lists[i], word + 2, len),
					 .global = lists[i] == csv_global_options };
		if (g->option)
			return true;
	}
	for (unsigned i = 0; i < CSV_RELEASES; i++)
		if (match_prefix(r, (r->release + i) % CSV_RELEASES, word + 2, len, g) == 1)
			return true;
	if (match_prefix(r, CSV_RELEASE_NEXT, word + 2, len, g))
		csv_fail(&r->why, CSV_USAGE, "", "option %.*s is ambiguous", (int)len + 2, word);
	else
		unknown_option(r, word);
	return false;
}

static bool find_short(const struct reading *r, char letter, struct csv_given *g)
{
	const struct csv_option *lists[2];

	option_lists(r, lists);
	for (unsigned i = 0; i < 2; i++) {
		for (const struct csv_option *o = lists[i]; o && o->name; o++) {
			if (o->flags & CSV_OPTION_SHORT && o->key == letter) {
				*g = (struct csv_given){ .option = o, .global = lists[i] == csv_global_options };
				return true;
			}
		}
	}
	return false;
}

/* Notes an option. Its value is `attached` or else `next`. Returns 1 if it has used `next`. */
static int take(struct reading *r, struct csv_given g, const char *attached, const char *next)
{
	const struct csv_option *o = g.option;

	g.value = attached ? attached : o->value ? next : NULL;
	r->unfinished = o->value && !g.value ? o : NULL;
	if (r->unfinished)
		csv_fail(&r->why, CSV_USAGE, "", "option --%s needs a value (%s)", o->name, o->value);
	else if (!o->value && g.value)
		csv_fail(&r->why, CSV_USAGE, "", "option --%s takes no value", o->name);
	else
		r->given[r->ngiven++] = g;
	return g.value && !attached;
}

/* Reads a word that begins with a dash. Returns 1 if it has used `next` as a value. */
static int read_option(struct reading *r, const char *word, const char *next)
{
	const char *equals = strchr(word, '=');
	struct csv_given g = { 0 };

	if (word[1] == '-')
		return find_long(r, word, &g) ? take(r, g, equals ? equals + 1 : NULL, next) : 0;
	/* "-to" is a mistyped --to rather than -t with the value "o". */
	if (r->cmd && find_spelled(r->cmd->options, word + 1, strcspn(word + 1, "="))) {
		unknown_option(r, word);
		return 0;
	}
	for (const char *p = word + 1; *p; p++) {
		if (!find_short(r, *p, &g)) {
			unknown_option(r, word);
			break;
		}
		if (g.option->value)
			return take(r, g, p[1] ? p + 1 : NULL, next);
		take(r, g, NULL, NULL);
	}
	return 0;
}

/* A command without options of its own takes the name of an existing file as it is, even with a leading dash. */
static bool is_option(const struct reading *r, const char *word)
{
	if (r->ended || word[0] != '-' || !word[1])
		return false;
	return !(r->nplain && r->cmd && r->cmd->operands && !r->cmd->options && !access(word, F_OK));
}

static void read_line(struct reading *r, const struct csv_command *cmd, int argc, char **argv)
{
	*r = (struct reading){ .cmd = cmd, .release = r->release, .given = r->given, .plain = r->plain };
	csv_why_init(&r->why);
	for (int i = 1; i < argc; i++) {
		if (!r->ended && !strcmp(argv[i], "--")) {
			r->ended = r->nplain > 0;
		} else if (is_option(r, argv[i])) {
			i += read_option(r, argv[i], i + 1 < argc ? argv[i + 1] : NULL);
		} else if (!r->nplain && !strcmp(argv[i], "help")) {
			r->help = true;
		} else {
			r->plain[r->nplain++] = argv[i];
			r->nnames += !r->ended;
		}
	}
}

/* ---- commands ---- */

const char *csv_command_verb(const struct csv_command *cmd, const char *noun)
{
	size_t len = strlen(noun);

	return !strncmp(cmd->name, noun, len) && cmd->name[len] == ' ' ? cmd->name + len + 1 : NULL;
}

/* How many words of the line are the name of its command; 0 if the line names another. */
static int name_words(const struct reading *r)
{
	const char *verb = r->nnames > 1 ? csv_command_verb(r->cmd, r->plain[0]) : NULL;

	if (verb)
		return strcmp(verb, r->plain[1]) ? 0 : 2;
	return r->nnames && !strchr(r->cmd->name, ' ') && !strcmp(r->cmd->name, r->plain[0]);
}

/*
 * Only the command knows which options take a value, so the line is read once for each command. A reading without
 * mistakes wins, and then the longer name: "migrate history" is a command, and "migrate --to n2 history" moves a VM.
 */
static const struct csv_command *find_command(struct reading *r, int argc, char **argv)
{
	const struct csv_command *best = NULL;
	int best_score = 0;

	csv_command_each(cmd) {
		int score;

		read_line(r, cmd, argc, argv);
		score = name_words(r);
		if (score && !r->why.err)
			score += 2;
		if (score > best_score) {
			best = cmd;
			best_score = score;
		}
	}
	return best;
}

static bool is_noun(const char *word)
{
	csv_command_each(cmd)
		if (csv_command_verb(cmd, word))
			return true;
	return false;
}

/* The command whose second word is closest to `word`, among those of `noun` or, if that is NULL, among all. */
static const char *nearest_verb(const char *noun, const char *word)
{
	struct csv_nearest near = { .word = word };
	const char *name = NULL;

	csv_command_each(cmd) {
		const char *verb = strchr(cmd->name, ' ');

		if (!verb || (noun && !csv_command_verb(cmd, noun)))
			continue;
		csv_nearest_offer(&near, verb + 1);
		if (near.best == verb + 1)
			name = cmd->name;
	}
	return name;
}

/* Copies the first word of a command that is closest to `word`. Returns false if none is close. */
static bool nearest_first_word(const char *word, char best[CSV_COMMAND_NAME_MAX])
{
	struct csv_nearest near = { .word = word };

	csv_command_each(cmd) {
		char first[CSV_COMMAND_NAME_MAX];

		snprintf(first, sizeof(first), "%.*s", (int)strcspn(cmd->name, " "), cmd->name);
		csv_nearest_offer(&near, first);
		if (near.best == first)
			near.best = strcpy(best, first);
	}
	return near.best != NULL;
}

static enum csv_err unknown_command(struct csv_call *c, const struct reading *r)
{
	const char *first = r->plain[0], *second = r->nplain > 1 ? r->plain[1] : "", *meant;
	char word[CSV_COMMAND_NAME_MAX], hint[120] = "see csvadm help all";
	bool noun = is_noun(first);

	if (noun) {
		meant = nearest_verb(first, second);
		snprintf(hint, sizeof(hint), "see csvadm %s --help", first);
	} else if (nearest_first_word(first, word)) {
		meant = nearest_verb(word, second);
		meant = meant ? meant : word;
	} else { /* "drain" for "node drain", or "list node" for "node list" */
		meant = nearest_verb(nearest_first_word(second, word) && is_noun(word) ? word : NULL, first);
	}
	if (meant)
		snprintf(hint, sizeof(hint), "did you mean csvadm %s?", meant);
	return csv_fail(&c->why, CSV_USAGE, hint, "unknown command '%.60s%s%.60s'", first, noun ? " " : "",
			noun ? second : "");
}

/* ---- the call ---- */

static enum csv_err set_globals(struct csv_call *c, const struct reading *r, struct csv_line *line)
{
	enum csv_err err = CSV_OK;
	uint64_t seconds;

	line->help = r->help;
	for (const struct csv_given *g = r->given; g < r->given + r->ngiven; g++) {
		int key = g->global ? g->option->key : 0;

		c->json |= key == 'j';
		line->help |= key == 'h';
		line->version |= key == 'V';
		if (key == 'c')
			c->config = g->value;
		else if (key == 'r')
			c->run_dir = g->value;
		else if (key == 't' && csv_number(g->value, 1, TIMEOUT_MAX_S, &seconds))
			c->timeout_ms = (int)seconds * 1000;
		else if (key == 't')
			err = csv_usage(c, "--timeout %.40s: not a number of seconds from 1 to %u", g->value,
					TIMEOUT_MAX_S);
	}
	return err;
}

/* Compares the number of operands with the command's syntax, such as "LUN DIR" or "[PATH...]". */
static enum csv_err check_operands(struct csv_call *c, char **operands, int count)
{
	const char *syntax = c->command->operands ? c->command->operands : "";
	int n = 0;

	for (; *syntax; n++) {
		int len = (int)strcspn(syntax, " ");

		if (n >= count && *syntax != '[')
			return csv_usage(c, "the argument %.*s is missing", len, syntax);
		if (memmem(syntax, (size_t)len, "...", 3))
			return CSV_OK;
		syntax += len + (syntax[len] == ' ');
	}
	return count > n ? csv_usage(c, "unexpected argument '%.80s'", operands[n]) : CSV_OK;
}

static bool append_to_list(char **list, const char *value)
{
	char *joined;

	if (asprintf(&joined, "%s%s%s", *list ? *list : "", *list && **list && *value ? "," : "", value) < 0)
		return false;
	free(*list);
	*list = joined;
	return true;
}

/* Gives the command its own options and its operands. Each occurrence of a list option gets the whole list. */
static enum csv_err hand_over(struct csv_call *c, struct reading *r, struct csv_line *line)
{
	const struct csv_option *options = c->command->options;
	struct csv_given *end = r->given;

	for (const struct csv_given *g = r->given; g < r->given + r->ngiven; g++) {
		if (g->global)
			continue;
		assert(g->option - options < CSV_OPTIONS_MAX);
		if (g->option->flags & CSV_OPTION_LIST && !append_to_list(&line->lists[g->option - options], g->value))
			return CSV_NOMEM;
		*end++ = *g;
	}
	for (struct csv_given *g = r->given; g < end; g++)
		g->value = line->lists[g->option - options] ?: g->value;
	end->option = NULL;
	r->plain[r->nplain] = NULL;
	c->given = r->given;
	c->argv = r->plain + name_words(r) - 1;
	c->argc = r->nplain - name_words(r) + 1;
	return CSV_OK;
}

static enum csv_err report_mistake(struct csv_call *c, const struct reading *r)
{
	if (*r->why.hint)
		return csv_fail(&c->why, CSV_USAGE, r->why.hint, "%s", r->why.text);
	return csv_usage(c, "%s", r->why.text);
}

static enum csv_err without_command(struct csv_call *c, const struct reading *r, struct csv_line *line)
{
	line->all = line->help && r->nplain == 1 && !strcmp(r->plain[0], "all");
	if (line->all)
		return CSV_OK;
	if (r->nplain && (r->nplain > 1 || !is_noun(r->plain[0])))
		return unknown_command(c, r);
	if (r->nplain)
		snprintf(line->noun, sizeof(line->noun), "%s", r->plain[0]);
	return r->why.err && !line->help ? report_mistake(c, r) : CSV_OK;
}

static enum csv_err parse(struct csv_call *c, struct reading *r, int argc, char **argv, struct csv_line *line)
{
	const struct csv_command *cmd = find_command(r, argc, argv);
	enum csv_err err;

	read_line(r, cmd, argc, argv);
	err = set_globals(c, r, line);
	if (err || line->version)
		return err;
	if (!cmd)
		return without_command(c, r, line);
	c->command = cmd;
	c->what = cmd->name;
	if (line->help)
		return CSV_OK;
	if (r->why.err)
		return report_mistake(c, r);
	err = check_operands(c, r->plain + name_words(r), r->nplain - name_words(r));
	return err ? err : hand_over(c, r, line);
}

/*
 * Two releases can disagree about an abbreviation: "lun check LUN --t 5" is from 0.2.0 and sets --timeout, and
 * "lun check LUN --t" is from 0.3.0 and means --takeover. The oldest release in which the line has no mistake decides.
 */
static void choose_release(struct reading *r, int argc, char **argv)
{
	for (r->release = CSV_RELEASE_0_1; r->release < CSV_RELEASE_NEXT; r->release++) {
		struct csv_call trial = { 0 };
		struct csv_line line = { 0 };
		enum csv_err err = parse(&trial, r, argc, argv, &line);

		csv_line_free(&line);
		if (!err)
			return;
	}
}

/* `line` owns the memory. */
static bool reading_alloc(struct reading *r, int argc, char **argv, struct csv_line *line)
{
	size_t letters = 1;

	for (int i = 0; i < argc; i++)
		letters += strlen(argv[i]) + 1; /* a word can hold one short option in each letter */
	*line =
	    (struct csv_line){ .given = calloc(letters, sizeof(*r->given)), .words = calloc(letters, sizeof(char *)) };
	*r = (struct reading){ .release = CSV_RELEASE_NEXT, .given = line->given, .plain = line->words };
	return r->given && r->plain;
}

enum csv_err csv_parse(struct csv_call *c, int argc, char **argv, struct csv_line *line)
{
	struct reading r;

	if (!reading_alloc(&r, argc, argv, line))
		return CSV_NOMEM;
	choose_release(&r, argc, argv);
	return parse(c, &r, argc, argv, line);
}

bool csv_parse_position(struct csv_call *c, int argc, char **argv, struct csv_position *at)
{
	struct csv_line line;
	struct reading r;
	bool ok = reading_alloc(&r, argc, argv, &line);

	if (ok) {
		c->command = find_command(&r, argc, argv);
		read_line(&r, c->command, argc, argv);
		set_globals(c, &r, &line);
		*at = (struct csv_position){ .option = r.unfinished,
					     .first = r.nplain ? r.plain[0] : NULL,
					     .words = r.nplain };
		at->operands = c->command ? r.nplain - name_words(&r) : 0;
	}
	csv_line_free(&line);
	return ok;
}

void csv_line_free(struct csv_line *line)
{
	for (unsigned i = 0; i < CSV_OPTIONS_MAX; i++)
		free(line->lists[i]);
	free(line->given);
	free(line->words);
}

enum csv_err csv_run(const struct csv_call *c, struct csv_call *sub, const char *const words[])
{
	struct csv_line line;
	enum csv_err err;
	int count = 0;

	*sub = (struct csv_call){
		.config = c->config, .run_dir = c->run_dir, .timeout_ms = c->timeout_ms, .exit_code = -1
	};
	csv_why_init(&sub->why);
	while (words[count])
		count++;
	err = csv_parse(sub, count, (char **)(uintptr_t)words, &line);
	sub->what = c->what;
	if (!err)
		err = sub->argv ? sub->command->run(sub) : csv_usage(sub, "no command was given");
	csv_line_free(&line);
	sub->given = NULL;
	sub->argv = NULL;
	sub->what = c->what;
	return err;
}
