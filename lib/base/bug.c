/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "lib/base/bug.h"

#ifdef CSV_BUGS
#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum csv_bug csv_bug_now = CSV_BUG_COUNT;
void (*csv_crash_hook)(void);

__attribute__((constructor)) static void bug_from_environment(void)
{
#define NAME_OF(name) #name,
	static const char *const names[] = { CSV_BUG_LIST(NAME_OF) };
	const char *name = getenv("CSV_BUG");

	for (unsigned i = 0; name && i < CSV_BUG_COUNT; i++)
		if (!strcmp(name, names[i]))
			csv_bug_on((enum csv_bug)i);
}

/* True: the file says so for this place.  It is gone then, unless it applies every time. */
static bool asked(const char *file, const char *work, const char *place, char how[8])
{
	char wanted[64], here[64];
	FILE *f = fopen(file, "re");
	bool yes;

	if (!f)
		return false;
	snprintf(here, sizeof(here), "%s.%s", work, place);
	yes = fscanf(f, "%63s %7s", wanted, how) == 2 && !strcmp(wanted, here);
	fclose(f);
	return yes && (!strcmp(how, "lies") || !strcmp(how, "deep") || !strcmp(how, "aside") || !unlink(file));
}

static void overflow_stack(void)
{
	for (;;)
		*(volatile char *)alloca(1024) = 0;
}

static void *abort_thread(void *arg)
{
	abort();
}

static void abort_in_another_thread(void)
{
	pthread_t thread;

	if (pthread_create(&thread, NULL, abort_thread, NULL) == 0)
		pthread_join(thread, NULL);
}

int csv_lie_here(const char *work, const char *place)
{
	const char *file = getenv("CSV_STOP_FILE");
	char how[8], held[256];

	if (!file || !asked(file, work, place, how))
		return 0;
	if (!strncmp(how, "lie", 3))
		return 1;
	if (!strcmp(how, "deep"))
		overflow_stack();
	if (!strcmp(how, "aside"))
		abort_in_another_thread();
	if (!strcmp(how, "die"))
		kill(getpid(), SIGKILL);
	snprintf(held, sizeof(held), "%s.held", file);
	close(open(held, O_WRONLY | O_CREAT | O_CLOEXEC, 0600));
	while (!access(held, F_OK))
		usleep(2000);
	return 0;
}

void csv_stop_here(const char *work, const char *place)
{
	csv_lie_here(work, place);
}
#else
/* ISO C wants a declaration in every file. */
typedef int csv_bug_none;
#endif
