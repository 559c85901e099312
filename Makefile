# SPDX-License-Identifier: GPL-2.0-or-later
# csvfs: `make help` lists the targets.

MAKEFLAGS += --no-builtin-rules
comma := ,
.DELETE_ON_ERROR:
.SECONDARY:

# A build has a folder of its own: VARIANT is empty, bugs, asan, tsan or fuzz.
VARIANT ?=
BUILD   := build$(if $(VARIANT),/$(VARIANT))
CC      ?= gcc
ifeq ($(origin CC),default)
CC      := gcc
endif
# csvfs is written in C23, for GCC 16. The linter, the fuzzers and a second set of warnings come from clang 22.
STD     := -std=gnu23
CLANG   := clang-22
COMPILER := $(shell printf '%s\n' '#if __clang_major__ >= 22' clang '#elif __GNUC__ >= 16' gcc '#endif' | \
              $(CC) -E -P - 2>/dev/null)
# Only a recipe that compiles expands this, so make setup and make clean work without a compiler.
check_compiler = $(if $(strip $(COMPILER)),,$(error csvfs needs GCC 16 or later, but $(CC) is \
                 $(or $(shell $(CC) -dumpversion 2>/dev/null),missing). Put GCC 16 first in PATH, or name it with CC=))
# ASan compiles twice as fast with -O1 and with only the line numbers that its reports need.
OPT     ?= $(if $(filter asan,$(VARIANT)),-O1 -g1,-O2 -g)
WARN    := -Wall -Wextra -Wshadow -Wstrict-prototypes -Wmissing-prototypes -Wpointer-arith -Wwrite-strings \
           -Wvla -Wundef -Wformat=2 -Wswitch-enum -Wno-unused-parameter -Wno-missing-field-initializers
WERROR  ?=
HARDEN  := -fstack-protector-strong -fno-strict-overflow
# Structures go to the LUN and the network as they are. Without this, GCC's { 0 } clears only a union's first member.
HARDEN  += $(if $(filter gcc,$(COMPILER)),-fzero-init-padding-bits=all)
CPPFLAGS_ALL := -D_GNU_SOURCE -D_FILE_OFFSET_BITS=64 -DFUSE_USE_VERSION=314 -I. -Iinclude -isystem /usr/include/fuse3 $(CPPFLAGS)
CFLAGS_ALL   := $(STD) $(OPT) $(WARN) $(WERROR) $(HARDEN) -pthread -MMD -MP $(CFLAGS)
# Debuggers and debug packages need the id, which not every GCC adds by itself.
LDFLAGS_ALL  := -pthread -Wl,--build-id $(LDFLAGS)

ifeq ($(VARIANT),bugs)
$(BUILD)/%.o: CPPFLAGS_ALL += -DCSV_BUGS
endif
ifeq ($(VARIANT),asan)
CFLAGS_ALL   += -fsanitize=address,undefined -fno-omit-frame-pointer -fno-sanitize-recover=undefined
LDFLAGS_ALL  += -fsanitize=address,undefined
endif
ifeq ($(VARIANT),tsan)
CFLAGS_ALL   += -fsanitize=thread -fno-omit-frame-pointer
LDFLAGS_ALL  += -fsanitize=thread
endif
ifeq ($(VARIANT),fuzz)
CFLAGS_ALL   += -fsanitize=fuzzer-no-link,address,undefined -fno-omit-frame-pointer -fno-sanitize-recover=undefined
LDFLAGS_ALL  += -fsanitize=address,undefined
endif

# ---- the parts: who may include whom is checked by tools/dev/check-includes ----
src = $(sort $(wildcard $(addsuffix /*.c,$(1))))
obj = $(patsubst %.c,$(BUILD)/obj/%.o,$(filter-out $(SAME),$(1))) $(patsubst %.c,build/obj/%.o,$(filter $(SAME),$(1)))
# The test build compiles only what is another program there, and has the rest from build/. No header but lib/base/bug.h knows
# of it (tools/dev/check-includes), so a file that does not either is the same in both.
ifeq ($(BUILD),build/bugs)
SAME := $(shell grep -rLE --include='*.c' 'lib/base/bug\.h|CSV_BUGS' lib fs lockd migrate vm tools tests)
endif

LIB_SRC     := $(call src,lib/*)
MIGCORE_SRC := $(call src,migrate/core)
LOCKD_SRC   := $(filter-out lockd/main.c,$(call src,lockd lockd/core lockd/engine lockd/daemon lockd/vm))
DLM_SRC     := $(filter-out lockd/dlm/csv-%.c,$(call src,lockd/dlm))
MIGRATE_SRC := $(call src,migrate/source migrate/target migrate/qemu)
VM_SRC      := $(filter-out vm/csv-%.c,$(call src,vm))
LIBVIRT_SRC := $(call src,migrate/libvirt)
CORE_SRC    := $(call src,fs/disk fs/journal fs/meta fs/data)
FSD_SRC     := $(filter-out fs/main.c,$(call src,fs fs/lock fs/lease fs/handoff fs/request fs/image fs/relation fs/view fs/clone fs/direct fs/ops fs/fuse fs/ctl fs/survive))
CSVADM_SRC  := $(filter-out tools/csvadm/main.c,$(call src,tools/csvadm tools/csvadm/* tools/check tools/repair))

LIB_A     := $(BUILD)/libcsv.a
MIGCORE_A := $(BUILD)/libmigcore.a
LOCKD_A   := $(BUILD)/liblockd.a
DLM_A     := $(BUILD)/liblockdlm.a
MIGRATE_A := $(BUILD)/libmigrate.a
VM_A      := $(BUILD)/libvm.a
LIBVIRT_A := $(BUILD)/liblibvirt.a
CORE_A    := $(BUILD)/libfscore.a
FSD_A     := $(BUILD)/libfsd.a
TOOLS_A   := $(BUILD)/libtools.a

LIBS_LIB   := -luring -liscsi -lisal -lmount -lnettle
LIBS_FSD   := -lfuse3 -lsystemd -ljansson
LIBS_TOOLS := -lsmartcols -ljansson -lblkid -luuid -lcmap -lquorum -lvotequorum -lcfg
LIBS_DLM   := -ldlm -ldlmcontrol -lquorum
LIBS_LOCKD := -lcpg -lcfg -lquorum -lcmap -lqb

BINS := $(addprefix $(BUILD)/bin/,$(if $(wildcard fs/main.c),csvfs) $(if $(wildcard lockd/main.c),csvlockd) \
        $(if $(wildcard tools/csvadm/main.c),csvadm) $(if $(wildcard migrate/hook/csv-handoff.c),csv-handoff) \
        $(if $(wildcard migrate/hook/csv-vm-exec.c),csv-vm-exec) csv-vm-parse csv-vm-direct csv-dlm-space csv-dlm-fence)

# libvirt's lock manager plugin, and what it needs of the rest, as position-independent objects of its own.
PLUGIN     := $(BUILD)/lib/csv.so
PLUGIN_SRC := $(LIBVIRT_SRC) migrate/source/request.c migrate/target/disks.c \
              $(addprefix lib/,base/env.c base/err.c base/files.c base/sha256.c client/client.c client/proto.c host/mountfile.c \
                host/process.c host/replace.c host/rundir.c host/statedir.c text/inifile.c text/number.c \
                text/textfile.c vm/helpers.c vm/image.c vm/vmfile.c)

# The program behind the hook vm-launch finds its package in ../lib/csvfs, here as when it is installed.
LAUNCHER := $(BUILD)/bin/csv-vm-launch
VM_PACKAGES := libvirt_hook launch hyperv manage

all: $(BINS) $(PLUGIN) $(LAUNCHER)

$(LAUNCHER): vm/csv-vm-launch $(VM_PACKAGES:%=vm/%/__init__.py)
	@mkdir -p $(@D) $(BUILD)/lib/csvfs
	@for package in $(VM_PACKAGES); do ln -sfnr vm/$$package $(BUILD)/lib/csvfs/$$package; done
	@install -m 755 $< $@

# $(call made_of,TARGET,OBJECTS): TARGET is also made again when the list of its objects changes, as when a source
# file is moved or removed. A file in obj/ holds the list.
made_of = $(eval $(call member_rules,$(1),$(strip $(2)),$(BUILD)/obj/$(notdir $(1)).members))
define member_rules
$(1): $(2) $(3)
ifneq ($(2),$(strip $(file <$(3))))
$(3): FORCE
endif
$(3):
	@mkdir -p $$(@D)
	@echo $(2) >$$@
endef

$(call made_of,$(LIB_A),$(call obj,$(LIB_SRC)))
$(call made_of,$(MIGCORE_A),$(call obj,$(MIGCORE_SRC)))
$(call made_of,$(LOCKD_A),$(call obj,$(LOCKD_SRC)))
$(call made_of,$(DLM_A),$(call obj,$(DLM_SRC)))
$(call made_of,$(MIGRATE_A),$(call obj,$(MIGRATE_SRC)))
$(call made_of,$(VM_A),$(call obj,$(VM_SRC)))
$(call made_of,$(LIBVIRT_A),$(call obj,$(LIBVIRT_SRC)))
$(call made_of,$(CORE_A),$(call obj,$(CORE_SRC)))
$(call made_of,$(FSD_A),$(call obj,$(FSD_SRC)))
$(call made_of,$(TOOLS_A),$(call obj,$(CSVADM_SRC)))

%.a:
	@mkdir -p $(@D)
	@rm -f $@
	@ar rcs $@ $(filter %.o,$^)

# Objects of a build's folder.
define compile
$(1)/obj/%.o: %.c
	@$$(check_compiler)mkdir -p $$(@D)
	@echo "  CC    $$<"
	@$$(CC) $$(CPPFLAGS_ALL) $$(CFLAGS_ALL) -c -o $$@ $$<
endef
$(foreach folder,$(sort $(BUILD) $(if $(SAME),build)),$(eval $(call compile,$(folder))))

$(BUILD)/obj/pic/%.o: %.c
	@$(check_compiler)mkdir -p $(@D)
	@echo "  CC    $< (plugin)"
	@$(CC) $(CPPFLAGS_ALL) $(CFLAGS_ALL) -fPIC -fvisibility=hidden -c -o $@ $<

define link
	@mkdir -p $(@D)
	@echo "  LINK  $@"
	@$(CC) $(LDFLAGS_ALL) -o $@ $(1)
endef

$(BUILD)/bin/csvfs: $(call obj,fs/main.c) $(FSD_A) $(MIGRATE_A) $(CORE_A) $(LIB_A)
	$(call link,$^ $(LIBS_LIB) $(LIBS_FSD) -luuid)

$(BUILD)/bin/csvlockd: $(call obj,lockd/main.c) $(LOCKD_A) $(MIGCORE_A) $(VM_A) $(LIB_A)
	$(call link,$^ $(LIBS_LIB) $(LIBS_LOCKD) -luuid)

$(BUILD)/bin/csvadm: $(call obj,tools/csvadm/main.c) $(TOOLS_A) $(MIGRATE_A) $(VM_A) $(CORE_A) $(LIB_A)
	$(call link,$^ $(LIBS_LIB) $(LIBS_TOOLS))

$(BUILD)/bin/csv-handoff: $(call obj,migrate/hook/csv-handoff.c) $(MIGRATE_A) $(VM_A) $(LIB_A)
	$(call link,$^ $(LIBS_LIB) -ljansson -luuid)

$(BUILD)/bin/csv-vm-exec: $(call obj,migrate/hook/csv-vm-exec.c) $(LIB_A)
	$(call link,$^ $(LIBS_LIB) -lsystemd)

$(BUILD)/bin/csv-vm-parse: $(call obj,vm/csv-vm-parse.c) $(VM_A) $(LIB_A)
	$(call link,$^ $(LIBS_LIB) -ljansson)

# A host runs one for each direct disk, so it loads no library but libc.
$(call made_of,$(BUILD)/bin/csv-vm-direct,$(call obj,$(call src,vm/direct)) $(LIB_A))
$(BUILD)/bin/csv-vm-direct:
	$(call link,$(filter %.o,$^) $(LIB_A))

$(call made_of,$(PLUGIN),$(patsubst %.c,$(BUILD)/obj/pic/%.o,$(PLUGIN_SRC)))
$(PLUGIN):
	$(call link,-shared -Wl$(comma)-z$(comma)defs $(filter %.o,$^) -ljansson -lnettle -luuid)

# Beside csvlockd, which has not these libraries: a host without a DLM needs none of them.
$(BUILD)/bin/csv-dlm-space: $(call obj,lockd/dlm/csv-dlm-space.c) $(DLM_A) $(LIB_A)
	$(call link,$^ $(LIBS_DLM))

$(BUILD)/bin/csv-dlm-fence: $(call obj,lockd/dlm/csv-dlm-fence.c) $(DLM_A) $(LIB_A)
	$(call link,$^)

# Installs missing packages: all that the tests need, or one group of tools/setup/packages.
setup:
	@tools/setup/packages
setup-%: FORCE
	@tools/setup/packages $*

format:
	@git ls-files '*.c' | xargs clang-format-22 -i

lint:
	@tools/dev/lint $(FILES) -- $(STD) $(CPPFLAGS_ALL)

help::
	@echo "make              build everything into build/bin"
	@echo "make setup        install the packages of all tests; setup-build, setup-deb and setup-lint install only those"
	@echo "make format       clang-format all C files"
	@echo "make lint         clang-tidy, flake8, shellcheck and mypy; FILES=... checks only those"
	@echo "make clean        remove build/"

clean:
	rm -rf build

include dist/dist.mk
include ha/ha.mk
include pve/pve.mk
include man/man.mk
include tests/tests.mk

.PHONY: all clean setup format help lint FORCE
-include $(foreach folder,$(wildcard $(sort $(BUILD) $(if $(SAME),build))),$(shell find $(folder)/obj -name '*.d' 2>/dev/null))
