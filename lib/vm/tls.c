/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "lib/vm/tls.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/base/hex.h"
#include "lib/base/sha256.h"
#include "lib/host/config.h"
#include "lib/host/replace.h"

#define KEY_MIN_BYTES 16
#define SUM_BYTES 32
#define KEY_HINT "copy the file from another node, with owner root and mode 0600"

/* The group ffdhe2048 of RFC 7919. Without it, each incoming QEMU would spend seconds on generating a group. */
static const char dh_parameters[] = "-----BEGIN DH PARAMETERS-----\n"
				    "MIIBCAKCAQEA//////////+t+FRYortKmq/cViAnPTzx2LnFg84tNpWp4TZBFGQz\n"
				    "+8yTnc4kmz75fS/jY2MMddj2gbICrsRhetPfHtXV/WVhJDP1H18GbtCFY2VVPe0a\n"
				    "87VXE15/V8k1mE8McODmi3fipona8+/och3xWKE2rec1MKzKT0g6eXq8CrGCsyT7\n"
				    "YdEIqUuyyOP7uWrat2DX9GgdT0Kj3jlN9K5W7edjcrsZCwenyO4KbXCeAvzhzffi\n"
				    "7MA0BM0oNC9hkXL+nOmFg/+OTxIy7vKBg8P+OxtMb61zO7X8vC7CIAXFjvGDfRaD\n"
				    "ssbzSibBsu/6iGtCOGEoXJf//////////wIBAg==\n"
				    "-----END DH PARAMETERS-----\n";

static bool parse_key(const char *line, struct csv_tls *tls)
{
	char digits[2 * sizeof(tls->key) + 1], extra;

	return sscanf(line, " " CSV_TLS_USER ":%128[0-9a-fA-F] %c", digits, &extra) == 1 &&
	       strlen(digits) / 2 >= KEY_MIN_BYTES && csv_unhex(tls->key, digits, strlen(digits) / 2);
}

static enum csv_err read_key(FILE *file, struct csv_tls *tls, struct csv_why *why)
{
	char line[512];
	struct stat st;

	if (fstat(fileno(file), &st) || st.st_uid || st.st_mode & (S_IRWXG | S_IRWXO))
		return csv_fail(why, CSV_INVAL, "give it to root with mode 0600",
				"users other than root have access to the TLS key " CSV_TLS_KEY_FILE);
	while (fgets(line, sizeof(line), file))
		if (parse_key(line, tls))
			return CSV_OK;
	return csv_fail(why, CSV_INVAL, KEY_HINT,
			CSV_TLS_KEY_FILE " has no line with \"" CSV_TLS_USER ":\" and 32 to 128 hexadecimal digits");
}

enum csv_err csv_tls_load(struct csv_tls *tls, struct csv_why *why)
{
	struct csv_config config;
	enum csv_err err = csv_config_read(NULL, &config, NULL, NULL, why);
	FILE *file;

	*tls = (struct csv_tls){ .on = !err && config.migration_tls };
	if (!tls->on)
		return err;
	file = fopen(CSV_TLS_KEY_FILE, "re");
	if (!file)
		return csv_fail(why, CSV_INVAL, KEY_HINT, "cannot read the TLS key " CSV_TLS_KEY_FILE ": %s",
				strerror(errno));
	err = read_key(file, tls, why);
	fclose(file);
	return err;
}

/* HMAC-SHA-256 of the label, in hexadecimal. */
static void derive(const struct csv_tls *tls, const char *label, char text[2 * SUM_BYTES + 1])
{
	uint8_t outer[SUM_BYTES];

	csv_sha256_hmac(tls->key, sizeof(tls->key), label, strlen(label), outer);
	csv_hex(text, outer, sizeof(outer));
}

void csv_tls_fingerprint(const struct csv_tls *tls, char text[CSV_TLS_FINGERPRINT_SIZE])
{
	char whole[2 * SUM_BYTES + 1];

	derive(tls, "fingerprint", whole);
	snprintf(text, CSV_TLS_FINGERPRINT_SIZE, "%.16s", whole);
}

static void print_text(FILE *out, const void *text)
{
	fputs(text, out);
}

static bool write_file(const char *dir, const char *name, const char *text)
{
	char path[CSV_VM_PATH_MAX + 32], fresh[CSV_VM_PATH_MAX + 32];

	snprintf(path, sizeof(path), "%s/%s", dir, name);
	snprintf(fresh, sizeof(fresh), "%s/new", dir);
	return !csv_replace_file(path, fresh, print_text, text) && !chmod(path, 0444);
}

static bool make_directory(const char *path, mode_t mode)
{
	return (!mkdir(path, mode) || errno == EEXIST) && !chmod(path, mode);
}

enum csv_err csv_tls_export(const struct csv_tls *tls, const char *run_dir, const char *vm, char dir[CSV_VM_PATH_MAX],
			    struct csv_why *why)
{
	char parent[CSV_VM_PATH_MAX], label[CSV_VM_PATH_MAX], key[2 * SUM_BYTES + 1], line[sizeof(key) + 16];

	if (!csv_vm_path(run_dir, vm, "tls", parent) || !csv_vm_path(run_dir, vm, "tls/qemu", dir))
		return csv_fail(why, CSV_INVAL, "", "%.63s is not a valid name for a VM", vm);
	snprintf(label, sizeof(label), "vm %s", vm);
	derive(tls, label, key);
	snprintf(line, sizeof(line), CSV_TLS_USER ":%s\n", key);
	if (make_directory(parent, 0700) && make_directory(dir, 0755) && write_file(dir, "keys.psk", line) &&
	    write_file(dir, "dh-params.pem", dh_parameters))
		return CSV_OK;
	return csv_fail(why, CSV_IO, "", "cannot write the VM's TLS key to %s: %s", dir, strerror(errno));
}
