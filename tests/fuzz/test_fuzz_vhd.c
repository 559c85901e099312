/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The containers that users bring. */
#include "tests/fuzz/fuzz.h"

int main(void)
{
	static const struct fuzz_target *const targets[] = { &fuzz_vhd, &fuzz_vhdx };

	return fuzz_drive("fuzz-vhd", targets, sizeof(targets) / sizeof(targets[0]));
}
