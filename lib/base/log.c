/* SPDX-License-Identifier: GPL-2.0-or-later */
#include <pthread.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <syslog.h>
#include <time.h>
#include <unistd.h>

#include "lib/base/log.h"
#include "lib/base/log_journal.h"

#define RING_LINES 4096
#define RING_WIDTH 320 /* longer lines are cut in the ring only */
#define LINE_MAX_BYTES 2048
#define JOURNAL_SOCKET "/run/systemd/journal/socket"

static struct {
	pthread_mutex_t lock; /* covers all below but level */
	FILE *out;	      /* NULL: standard error */
	int journal;	      /* a socket that replaces out; -1: none */
	unsigned dropped;     /* lines that journald has not taken since the last one that it took */
	char program[32];
	unsigned long lines; /* ever written to the ring */
	char ring[RING_LINES][RING_WIDTH];
	atomic_int level;
} lg = { .lock = PTHREAD_MUTEX_INITIALIZER, .journal = -1, .program = "csvfs", .level = CSV_LOG_INFO };

static const char *const level_names[] = { "ERROR", "WARN", "INFO", "DEBUG" };

bool csv_log_to_journal(void)
{
	int fd = access(JOURNAL_SOCKET, W_OK) ? -1 : socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);

	if (fd < 0)
		return false;
	pthread_mutex_lock(&lg.lock);
	if (lg.journal >= 0)
		close(lg.journal);
	lg.journal = fd;
	pthread_mutex_unlock(&lg.lock);
	return true;
}

/* systemd sets JOURNAL_STREAM to the device and inode of a service's standard error, see systemd.exec(5). */
static bool stderr_is_journal(void)
{
	const char *stream = getenv("JOURNAL_STREAM");
	char ours[48];
	struct stat st;

	if (!stream || fstat(STDERR_FILENO, &st))
		return false;
	snprintf(ours, sizeof(ours), "%llu:%llu", (unsigned long long)st.st_dev, (unsigned long long)st.st_ino);
	return !strcmp(stream, ours);
}

void csv_log_open(const char *program, const char *path, enum csv_log_level level)
{
	FILE *out = path ? fopen(path, "ae") : NULL;

	pthread_mutex_lock(&lg.lock);
	if (lg.out)
		fclose(lg.out);
	lg.out = out;
	if (lg.journal >= 0)
		close(lg.journal);
	lg.journal = -1;
	snprintf(lg.program, sizeof(lg.program), "%s", program);
	pthread_mutex_unlock(&lg.lock);
	csv_log_set_level(level);
	if (!path && stderr_is_journal())
		csv_log_to_journal();
	if (path && !out)
		csv_warn("cannot open the log file %s: %m; logging to standard error", path);
}

void csv_log_set_level(enum csv_log_level level)
{
	atomic_store(&lg.level, (int)level);
}

/* Appends time, level, program and pid; returns the length. Caller holds the lock. */
static size_t prefix(char *line, size_t size, enum csv_log_level level)
{
	struct timespec ts;
	struct tm tm;
	size_t n;

	clock_gettime(CLOCK_REALTIME, &ts);
	gmtime_r(&ts.tv_sec, &tm);
	n = strftime(line, size, "%Y-%m-%dT%H:%M:%S", &tm);
	n += (size_t)snprintf(line + n, size - n, ".%03ldZ %s %s[%d] ", ts.tv_nsec / 1000000, level_names[level],
			      lg.program, (int)getpid());
	return n;
}

/*
 * One datagram of the journal's native protocol. Unlike syslog(3) and sd_journal_send(3), this never waits: a journald
 * that hangs must not stop a volume. Caller holds the lock.
 */
static void send_to_journal(enum csv_log_level level, const char *text)
{
	static const struct sockaddr_un to = { .sun_family = AF_UNIX, .sun_path = JOURNAL_SOCKET };
	static const int priorities[] = { LOG_ERR, LOG_WARNING, LOG_INFO, LOG_DEBUG };
	char record[LINE_MAX_BYTES + 256], gap[64] = "";
	int len;

	if (lg.dropped)
		snprintf(gap, sizeof(gap), " (%u earlier lines were dropped)", lg.dropped);
	len = snprintf(record, sizeof(record), "PRIORITY=%d\nSYSLOG_FACILITY=%d\nSYSLOG_IDENTIFIER=%s\nMESSAGE=%s%s\n",
		       priorities[level], LOG_FAC(LOG_DAEMON), lg.program, text, gap);
	if (sendto(lg.journal, record, (size_t)len, MSG_NOSIGNAL, (const struct sockaddr *)&to, sizeof(to)) < 0)
		lg.dropped++;
	else
		lg.dropped = 0;
}

/* `text` is the part of `line` after the prefix. */
static void put(enum csv_log_level level, const char *line, const char *text)
{
	FILE *out = lg.out ? lg.out : stderr;
	char *row = lg.ring[lg.lines++ % RING_LINES];
	size_t len = strnlen(line, RING_WIDTH - 1);

	memcpy(row, line, len);
	row[len] = 0;
	if ((int)level > atomic_load(&lg.level))
		return;
	if (lg.journal >= 0) {
		send_to_journal(level, text);
		return;
	}
	fprintf(out, "%s\n", line);
	fflush(out);
}

void csv_log(enum csv_log_level level, const char *fmt, ...)
{
	char line[LINE_MAX_BYTES];
	va_list ap;
	size_t n;

	if ((unsigned)level > CSV_LOG_DEBUG)
		level = CSV_LOG_ERROR;
	pthread_mutex_lock(&lg.lock);
	n = prefix(line, sizeof(line), level);
	va_start(ap, fmt);
	vsnprintf(line + n, sizeof(line) - n, fmt, ap);
	va_end(ap);
	/* One line is one record, whatever names from disk or wire contain. */
	for (char *p = line; *p; p++)
		if ((unsigned char)*p < 0x20)
			*p = ' ';
	put(level, line, line + n);
	pthread_mutex_unlock(&lg.lock);
}

void csv_log_dump(FILE *f)
{
	unsigned long first;

	pthread_mutex_lock(&lg.lock);
	first = lg.lines > RING_LINES ? lg.lines - RING_LINES : 0;
	for (unsigned long i = first; i < lg.lines; i++)
		fprintf(f, "%s\n", lg.ring[i % RING_LINES]);
	fflush(f);
	pthread_mutex_unlock(&lg.lock);
}

void csv_assert_failed(const char *expr, const char *file, int line, const char *func)
{
	csv_error("assertion failed: %s (%s:%d, %s)", expr, file, line, func);
	csv_log_dump(stderr);
	abort();
}
