/* SPDX-License-Identifier: GPL-2.0-or-later */
/* csvadm vhd create, info, mark and unmark. The commands that copy or change a disk are in tools/csvadm/vhd. */
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/base/clock.h"
#include "tools/csvadm/csvadm.h"
#include "tools/csvadm/vhd/children.h"
#include "tools/csvadm/vhd/describe.h"
#include "tools/csvadm/vhd/format.h"
#include "tools/csvadm/vhd/hold.h"
#include "tools/csvadm/vhd/recipe.h"
#include "tools/csvadm/vhd/share.h"
#include "tools/csvadm/volume/image.h"

static enum csv_err parse_create(struct csv_call *c, struct csv_recipe *recipe, bool *shared)
{
	struct csv_vhd_spec *spec = &recipe->spec;
	const char *text = csv_value(c, "--size");
	enum csv_err err = csv_recipe_options(c, recipe);

	if (err)
		return err;
	*shared = csv_flag(c, "--shared");
	if (!text && !recipe->parent_path && spec->type != CSV_VHD_DIFFERENCING)
		return csv_missing(c, "--size");
	c->what = c->argv[1];
	if (text)
		err = csv_recipe_size(c, text, &spec->size);
	if (!err)
		err = csv_recipe_open_parent(c, recipe, c->what);
	if (err)
		return err;
	if (spec->parent && text && spec->size != recipe->parent.top.size)
		return csv_usage(c, "a differencing disk has the size of its parent, so leave --size out");
	if (spec->parent)
		spec->size = 0;
	spec->format = csv_vhd_format_of_name(c->what);
	if (spec->format == CSV_VHD_RAW)
		spec->format = spec->parent ? recipe->parent.top.format : CSV_VHD_VHD;
	err = *shared ? csv_share_check(spec->format, spec->type, &c->why) : CSV_OK;
	return err ? err : csv_vhd_spec_check(spec, &c->why);
}

/* A user who can write the folder may have put something else in the place of the file that mknod(2) has made. */
static int hold_new_file(const char *path)
{
	int held = open(path, O_PATH | O_NOFOLLOW | O_CLOEXEC);
	struct stat st;

	if (held < 0 ||
	    (!fstat(held, &st) && S_ISREG(st.st_mode) && st.st_uid == geteuid() && st.st_nlink == 1 && !st.st_size))
		return held;
	close(held);
	return -1;
}

/*
 * An empty file that is an image, whatever its name: the flag decides whether its writers exclude each other. Negative:
 * *err says why not, and nothing is there.  Made by mknod(2), because a file that was opened is open for a moment after
 * its close(2), and an open file cannot be marked.
 */
static int make_image(struct csv_call *c, const char *path, enum csv_err *err)
{
	struct csv_ioctl_image image;
	struct csv_why unused;
	char handle[32];
	int held, fd = -1;

	csv_why_init(&unused);
	*err = csv_image_ask(path, CSV_IMAGE_INFO, &image, &unused);
	if (*err != CSV_OK && *err != CSV_NOENT) {
		c->why = unused;
		return -1;
	}
	if (mknod(path, S_IFREG | 0600, 0)) {
		*err = csv_fail(&c->why, csv_err_from_errno(errno), errno == EEXIST ? "choose another name" : "", "%s",
				strerror(errno));
		return -1;
	}
	held = hold_new_file(path);
	if (held < 0) {
		*err = csv_fail(&c->why, CSV_BUSY, "check who can write the folder",
				"another program has just replaced the new file");
		return -1;
	}
	*err = csv_image_ask(path, CSV_IMAGE_MARK, &image, &c->why);
	if (!*err) {
		snprintf(handle, sizeof(handle), "/proc/self/fd/%d", held);
		fd = open(handle, O_RDWR | O_CLOEXEC);
		if (fd < 0)
			*err = csv_fail(&c->why, csv_err_from_errno(errno), "", "%s", strerror(errno));
	}
	close(held);
	if (*err)
		unlink(path);
	return fd;
}

/* The space of a fixed disk is preallocated unwritten, so that any size takes milliseconds and reads as zeros. */
static enum csv_err create(struct csv_call *c, const char *path, const struct csv_vhd_spec *spec)
{
	struct csv_vhd_file *file;
	enum csv_err err;
	int fd = make_image(c, path, &err);

	if (fd < 0)
		return err;
	err = csv_vhd_file_from_fd(fd, &file, &c->why);
	if (!err) {
		err = csv_vhd_create(file, spec, &c->why);
		file->ops->close(file);
	}
	if (err)
		unlink(path);
	if (err == CSV_NOSPC)
		snprintf(c->why.hint, sizeof(c->why.hint), "free some space or choose a smaller size");
	return err;
}

enum csv_err csv_cmd_vhd_create(struct csv_call *c)
{
	struct csv_recipe recipe = { 0 };
	uint64_t start = csv_mono_ns();
	bool shared = false;
	enum csv_err err = parse_create(c, &recipe, &shared);
	char inside[PATH_MAX];
	int folder = -1;
	double elapsed;

	if (!err)
		err = csv_hold_folder(c->what, &folder, inside, &c->why);
	if (!err)
		err = create(c, inside, &recipe.spec);
	if (!err && shared)
		err = csv_share(inside, &c->why);
	if (folder >= 0)
		close(folder);
	csv_chain_close(&recipe.parent, err, NULL);
	if (err)
		return err;
	elapsed = (double)(csv_mono_ns() - start) / 1e6;
	csv_recipe_warn(c, &recipe.spec, c->what);
	err = csv_describe_disk(c, c->what, recipe.spec.format);
	if (!err)
		json_object_set_new(c->result, "elapsed_ms", json_real(elapsed));
	return err;
}

/* A directory is asked about itself, as ".": the parent of a mount point is not on the volume. */
static enum csv_err ask_directory(struct csv_call *c, uint32_t op)
{
	struct csv_ioctl_image image;
	char self[PATH_MAX + sizeof("/.")];
	enum csv_err err;

	snprintf(self, sizeof(self), "%s/.", c->what);
	err = csv_image_ask(self, op, &image, &c->why);
	if (err)
		return err;
	c->result = json_object();
	csv_out_str(c->result, "path", c->what);
	csv_out_str(c->result, "type", "directory");
	json_object_set_new(c->result, "image", json_boolean(image.image));
	json_object_set_new(c->result, "lease", json_null());
	return CSV_OK;
}

/* Containers are also described off a volume, so that they can be examined before they are copied. */
static bool is_container(const char *path)
{
	struct csv_format_guess guess;

	return !csv_format_guess(path, &guess, NULL) && guess.found != CSV_VHD_RAW && !guess.named_raw;
}

/* Does op to the path, and describes the result. */
static enum csv_err ask(struct csv_call *c, const char *path, uint32_t op)
{
	struct csv_ioctl_image image;
	enum csv_err err;
	struct stat st;

	c->what = csv_format_operand(path);
	if (!stat(c->what, &st) && S_ISDIR(st.st_mode))
		return ask_directory(c, op);
	err = csv_image_ask(c->what, op, &image, &c->why);
	if (err && !(err == CSV_INVAL && op == CSV_IMAGE_INFO && is_container(c->what)))
		return err;
	csv_why_init(&c->why);
	err = csv_describe_file(c, c->what);
	/* The mark is set or removed even if the container is damaged. */
	return op != CSV_IMAGE_INFO && c->result ? CSV_OK : err;
}

enum csv_err csv_cmd_vhd_info(struct csv_call *c)
{
	char real[PATH_MAX];
	json_t *paths;
	enum csv_err err;

	err = ask(c, c->argv[1], CSV_IMAGE_INFO);
	if (!c->result)
		return err;
	paths = json_array();
	if (realpath(c->what, real) && csv_children_recorded(real, paths))
		csv_out_messages(c->result, "children", paths);
	else
		json_object_set_new(c->result, "children", json_null());
	json_array_clear(paths);
	if (!err && csv_flag(c, "--children")) {
		err = csv_children_leaves(c, c->what, paths);
		csv_out_message(c->result, "newest_child", json_string_value(json_array_get(paths, 0)));
		csv_out_messages(c->result, "last_children", paths);
	}
	json_decref(paths);
	return err;
}

enum csv_err csv_cmd_vhd_mark(struct csv_call *c)
{
	return ask(c, c->argv[1], CSV_IMAGE_MARK);
}

enum csv_err csv_cmd_vhd_unmark(struct csv_call *c)
{
	json_t *children = json_array();
	char real[PATH_MAX];

	if (realpath(csv_format_operand(c->argv[1]), real) && csv_children_recorded(real, children) &&
	    json_array_size(children))
		csv_fail(&c->why, CSV_BUSY, "a parent must stay an image", "%.140s depends on %.80s",
			 json_string_value(json_array_get(children, 0)), c->argv[1]);
	json_decref(children);
	return c->why.err ? c->why.err : ask(c, c->argv[1], CSV_IMAGE_UNMARK);
}
