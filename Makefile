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
OPT     ?= -O2 -g
WARN    := -Wall -Wextra -Wshadow -Wstrict-prototypes -Wmissing-prototypes -Wpointer-arith -Wwrite-strings \
           -Wvla -Wundef -Wformat=2 -Wswitch-enum -Wno-unused-parameter -Wno-missing-field-initializers
WERROR  ?=
HARDEN  := -fstack-protector-strong -fno-strict-overflow
CPPFLAGS_ALL := -D_GNU_SOURCE -D_FILE_OFFSET_BITS=64 -DFUSE_USE_VERSION=314 -I. -Iinclude -isystem /usr/include/fuse3 $(CPPFLAGS)
CFLAGS_ALL   := -std=gnu17 $(OPT) $(WARN) $(WERROR) $(HARDEN) -pthread -MMD -MP $(CFLAGS)
LDFLAGS_ALL  := -pthread $(LDFLAGS)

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
# The test build compiles only what is another program there, and has the rest from build/. No header but lib/bug.h knows
# of it (tools/dev/check-includes), so a file that does not either is the same in both.
ifeq ($(BUILD),build/bugs)
SAME := $(shell grep -rLE --include='*.c' 'lib/bug\.h|CSV_BUGS' lib fs lockd migrate tools tests)
endif

LIB_SRC     := $(call src,lib)
MIGCORE_SRC := $(call src,migrate/core)
LOCKD_SRC   := $(filter-out lockd/main.c,$(call src,lockd lockd/core lockd/engine lockd/daemon))
CLIENT_SRC  := $(call src,lockd/client)
DLM_SRC     := $(filter-out lockd/dlm/csv-%.c,$(call src,lockd/dlm))
MIGRATE_SRC := $(call src,migrate/source migrate/target migrate/qemu)
LIBVIRT_SRC := $(call src,migrate/libvirt)
CORE_SRC    := $(call src,fs/disk fs/journal fs/meta fs/data fs/vhd)
FSD_SRC     := $(filter-out fs/main.c,$(call src,fs fs/lock fs/fuse fs/ctl))
CSVADM_SRC  := $(filter-out tools/main.c,$(call src,tools tools/cmd tools/check tools/repair tools/lun))

LIB_A     := $(BUILD)/libcsv.a
MIGCORE_A := $(BUILD)/libmigcore.a
LOCKD_A   := $(BUILD)/liblockd.a
CLIENT_A  := $(BUILD)/liblockclient.a
DLM_A     := $(BUILD)/liblockdlm.a
MIGRATE_A := $(BUILD)/libmigrate.a
LIBVIRT_A := $(BUILD)/liblibvirt.a
CORE_A    := $(BUILD)/libfscore.a
FSD_A     := $(BUILD)/libfsd.a
TOOLS_A   := $(BUILD)/libtools.a

LIBS_LIB   := -luring -liscsi -lisal
LIBS_FSD   := -lfuse3 -linih
LIBS_TOOLS := -lsmartcols -ljansson -lblkid -luuid
LIBS_DLM   := -ldlm -ldlmcontrol
LIBS_LOCKD := -lcpg -lcfg -lquorum -lcmap -lqb -linih

BINS := $(addprefix $(BUILD)/bin/,$(if $(wildcard fs/main.c),csvfs) $(if $(wildcard lockd/main.c),csvlockd) \
        $(if $(wildcard tools/main.c),csvadm) $(if $(wildcard migrate/hook/csv-handoff.c),csv-handoff) \
        $(if $(wildcard migrate/hook/csv-vm-exec.c),csv-vm-exec) csv-dlm-space csv-dlm-fence)

# libvirt's lock manager plugin, and what it needs of the rest, as position-independent objects of its own.
PLUGIN     := $(BUILD)/lib/csv.so
PLUGIN_SRC := $(LIBVIRT_SRC) migrate/source/request.c migrate/target/disks.c lockd/client/client.c \
              $(addprefix lib/,env.c err.c image.c mountfile.c number.c proto.c replace.c sha256.c statedir.c vmfile.c)

# The program behind the hook vm-launch finds its package in ../lib/csvfs, here as when it is installed.
LAUNCHER := $(BUILD)/bin/csv-vm-launch

all: $(BINS) $(PLUGIN) $(LAUNCHER)

$(LAUNCHER): migrate/hook/csv-vm-launch
	@mkdir -p $(@D) $(BUILD)/lib/csvfs
	@ln -sfnr migrate/launch $(BUILD)/lib/csvfs/launch
	@install -m 755 $< $@

$(LIB_A): $(call obj,$(LIB_SRC))
$(MIGCORE_A): $(call obj,$(MIGCORE_SRC))
$(LOCKD_A): $(call obj,$(LOCKD_SRC))
$(CLIENT_A): $(call obj,$(CLIENT_SRC))
$(DLM_A): $(call obj,$(DLM_SRC))
$(MIGRATE_A): $(call obj,$(MIGRATE_SRC))
$(LIBVIRT_A): $(call obj,$(LIBVIRT_SRC))
$(CORE_A): $(call obj,$(CORE_SRC))
$(FSD_A): $(call obj,$(FSD_SRC))
$(TOOLS_A): $(call obj,$(CSVADM_SRC))

%.a:
	@mkdir -p $(@D)
	@rm -f $@
	@ar rcs $@ $^

# Objects of a build's folder.
define compile
$(1)/obj/%.o: %.c
	@mkdir -p $$(@D)
	@echo "  CC    $$<"
	@$$(CC) $$(CPPFLAGS_ALL) $$(CFLAGS_ALL) -c -o $$@ $$<
endef
$(foreach folder,$(sort $(BUILD) $(if $(SAME),build)),$(eval $(call compile,$(folder))))

$(BUILD)/obj/pic/%.o: %.c
	@mkdir -p $(@D)
	@echo "  CC    $< (plugin)"
	@$(CC) $(CPPFLAGS_ALL) $(CFLAGS_ALL) -fPIC -fvisibility=hidden -c -o $@ $<

define link
	@mkdir -p $(@D)
	@echo "  LINK  $@"
	@$(CC) $(LDFLAGS_ALL) -o $@ $(1)
endef

$(BUILD)/bin/csvfs: $(call obj,fs/main.c) $(FSD_A) $(MIGRATE_A) $(CLIENT_A) $(CORE_A) $(LIB_A)
	$(call link,$^ $(LIBS_LIB) $(LIBS_FSD) -luuid)

$(BUILD)/bin/csvlockd: $(call obj,lockd/main.c) $(LOCKD_A) $(MIGCORE_A) $(LIB_A)
	$(call link,$^ $(LIBS_LIB) $(LIBS_LOCKD) -luuid)

$(BUILD)/bin/csvadm: $(call obj,tools/main.c) $(TOOLS_A) $(MIGRATE_A) $(CLIENT_A) $(CORE_A) $(LIB_A)
	$(call link,$^ $(LIBS_LIB) $(LIBS_TOOLS) -linih)

$(BUILD)/bin/csv-handoff: $(call obj,migrate/hook/csv-handoff.c) $(MIGRATE_A) $(CLIENT_A) $(LIB_A)
	$(call link,$^ $(LIBS_LIB) -ljansson -linih -luuid)

$(BUILD)/bin/csv-vm-exec: $(call obj,migrate/hook/csv-vm-exec.c) $(CLIENT_A) $(LIB_A)
	$(call link,$^ $(LIBS_LIB))

$(PLUGIN): $(patsubst %.c,$(BUILD)/obj/pic/%.o,$(PLUGIN_SRC))
	$(call link,-shared -Wl$(comma)-z$(comma)defs $^ -ljansson -linih)

# Beside csvlockd, which has not these libraries: a host without a DLM needs none of them.
$(BUILD)/bin/csv-dlm-space: $(call obj,lockd/dlm/csv-dlm-space.c) $(DLM_A) $(LIB_A)
	$(call link,$^ $(LIBS_DLM))

$(BUILD)/bin/csv-dlm-fence: $(call obj,lockd/dlm/csv-dlm-fence.c) $(DLM_A) $(CLIENT_A) $(LIB_A)
	$(call link,$^)

# ---- tests ------------------------------------------------------------------
# tests/{unit,sim,crash,fuzz}/test_X.c: a cmocka program each; helpers beside them
# are all other .c files of the folder.
UNIT_SRC  := $(filter-out tests/fuzz/entry.c,$(call src,tests/unit tests/sim tests/crash tests/fuzz))
TEST_MAIN := $(foreach f,$(UNIT_SRC),$(if $(filter test_%,$(notdir $(f))),$(f)))
TEST_HELP := $(filter-out $(TEST_MAIN),$(UNIT_SRC))
TESTS     := $(patsubst tests/%.c,$(BUILD)/tests/%,$(TEST_MAIN))
TEST_A    := $(BUILD)/libtest.a
$(TEST_A): $(call obj,$(TEST_HELP))

# The archives refer to each other in tests: one group.
$(BUILD)/tests/%: $(BUILD)/obj/tests/%.o $(TEST_A) $(TOOLS_A) $(FSD_A) $(LIBVIRT_A) $(MIGRATE_A) $(CLIENT_A) $(CORE_A) $(LOCKD_A) $(DLM_A) $(MIGCORE_A) $(LIB_A)
	$(call link,$< -Wl$(comma)--start-group $(filter %.a,$^) -Wl$(comma)--end-group -lcmocka $(LIBS_LIB) $(LIBS_FSD) $(LIBS_TOOLS) $(LIBS_LOCKD) $(LIBS_DLM))
# Whose allocations fail (tests/unit/nomem.h).
$(BUILD)/tests/unit/test_nomem $(BUILD)/tests/unit/test_repair_fail: LDFLAGS_ALL += $(addprefix -Wl$(comma)--wrap=,malloc calloc realloc aligned_alloc strdup)

# A program of libFuzzer for each target of tests/fuzz/fuzz.h (clang, VARIANT=fuzz).
FUZZERS := machine state frames handoff dlm texts super slot group chunk inode tree lease orphan journal volume
$(BUILD)/obj/tests/fuzz/entry-%.o: tests/fuzz/entry.c
	@mkdir -p $(@D)
	@$(CC) $(CPPFLAGS_ALL) $(CFLAGS_ALL) -DFUZZ_TARGET=fuzz_$* -c -o $@ $<
$(BUILD)/bin/fuzz-%: $(BUILD)/obj/tests/fuzz/entry-%.o $(TEST_A) $(TOOLS_A) $(FSD_A) $(LIBVIRT_A) $(MIGRATE_A) $(CLIENT_A) $(CORE_A) $(LOCKD_A) $(DLM_A) $(MIGCORE_A) $(LIB_A)
	$(call link,-fsanitize=fuzzer $< -Wl$(comma)--start-group $(filter %.a,$^) -Wl$(comma)--end-group -lcmocka $(LIBS_LIB) $(LIBS_FSD) $(LIBS_TOOLS) $(LIBS_LOCKD) $(LIBS_DLM))
fuzzers: $(addprefix $(BUILD)/bin/fuzz-,$(FUZZERS))

# Looks at the LUN from outside: no code of ours in it.
$(BUILD)/bin/lun-witness: $(BUILD)/obj/tests/cluster/witness/lun-witness.o
	$(call link,$^ -liscsi)

# Drives the kernel's DLM in the lab.
$(BUILD)/bin/dlm-probe: $(BUILD)/obj/tests/lab/probe/dlm-probe.o
	$(call link,$^ -ldlm)

# Measures locks through csvlockd, and what lies below them.
BENCH_SRC := $(call src,tests/bench)
$(BUILD)/bin/lock-bench: $(call obj,$(BENCH_SRC)) $(FSD_A) $(MIGRATE_A) $(CLIENT_A) $(CORE_A) $(LIB_A)
	$(call link,$^ $(LIBS_LIB) $(LIBS_FSD) -luuid -lcpg -ldlm)

# The programs of one folder: tests-unit, tests-sim, tests-crash, tests-fuzz.
FOLDERS := unit sim crash fuzz
$(foreach folder,$(FOLDERS),$(eval tests-$(folder): $(filter $(BUILD)/tests/$(folder)/%,$(TESTS))))
.PHONY: $(addprefix tests-,$(FOLDERS))

tests: $(TESTS) $(BUILD)/bin/lun-witness $(BUILD)/bin/dlm-probe $(BUILD)/bin/lock-bench

# Tests run side by side where they mostly wait; virtual machines never run beside something else.
JOBS ?= $(shell nproc)
# Clusters that are tested at the same time: their tests wait as much as they compute.
CLUSTERS ?= $(shell expr $(JOBS) '*' 3 / 2)
PYTEST := /usr/bin/python3 -m pytest -q -p no:cacheprovider

# Installs what is missing (apt), on a machine where nothing is there yet.
setup:
	@tools/setup/packages

guest:
	@tests/demo/guest/build
	@tests/demo/vm/build

# Of the test build, beside the simulator.
BUGS_TESTS := build/bugs/tests/crash/test_crash_bugs build/bugs/tests/unit/test_recover

build-check:
	@$(MAKE) -j$(JOBS) --no-print-directory WERROR=-Werror all tests
	@$(MAKE) -j$(JOBS) --no-print-directory WERROR=-Werror CC=clang BUILD=build/clang OPT=-O0 all # for its warnings: nobody runs it
	@$(MAKE) -j$(JOBS) --no-print-directory WERROR=-Werror VARIANT=bugs all tests-sim $(BUGS_TESTS)
	@$(MAKE) -j$(JOBS) --no-print-directory WERROR=-Werror VARIANT=asan tests-unit tests-fuzz

# All tests. The parts that need the cluster or QEMU come last, one after the other.
check: setup
	@$(MAKE) --no-print-directory build-check
	@$(MAKE) --no-print-directory guest
	@tests/leftovers --before
	@tests/run asan-fuzz=cmocka:build/asan/tests/fuzz fuzz=cmocka:build/tests/fuzz crash=cmocka:build/tests/crash \
		asan-unit=cmocka:build/asan/tests/unit unit=cmocka:build/tests/unit sim=cmocka:build/tests/sim \
		bugs-sim=cmocka:build/bugs/tests/sim bugs-crash=cmocka:build/bugs/tests/crash/test_crash_bugs \
		bugs-fence=cmocka:build/bugs/tests/unit/test_recover \
		includes=cmd:tools/dev/check-includes style=cmd:tools/dev/check-style lint="cmd:make -s lint" \
		local="pytest:tests/local -n $(JOBS)" guest=pytest:tests/demo \
		cluster="pytest:tests/cluster -n $(CLUSTERS) --dist loadfile -m 'not qemu'" cluster-vm="pytest:tests/cluster -m qemu" \
		leftovers=cmd:tests/leftovers

# This tree beside the last release, which is built from git history (docs/UPGRADE.md).
compat: setup
	@$(MAKE) -j$(JOBS) --no-print-directory WERROR=-Werror all
	@tests/compat/build-release -j$(JOBS)
	@tests/demo/vm/build
	@tests/run compat="pytest:tests/compat -n $(JOBS)"

.PHONY: compat

SEEDS ?= 5000
sim:
	@$(MAKE) -j$(JOBS) --no-print-directory tests
	@SEEDS=$(SEEDS) tests/run sim=cmocka:build/tests/sim

# The same, with the tables of which state has met which event.
sim-table:
	@$(MAKE) -j$(JOBS) --no-print-directory tests
	@for t in handoff machine; do SIM_TABLE=1 SEEDS=$(SEEDS) build/tests/sim/test_$$t || exit 1; done

N ?= 5000
crash:
	@$(MAKE) -j$(JOBS) --no-print-directory tests
	@CRASH_N=$(N) tests/run crash=cmocka:build/tests/crash

# Each target for FUZZ_S seconds, one after the other. What is found lies in build/fuzz/found, the inputs in build/fuzz/corpus.
FUZZ_S ?= 30
fuzz:
	@$(MAKE) -j$(JOBS) --no-print-directory build/tests/fuzz/test_fuzz_wire build/tests/fuzz/test_fuzz_disk
	@$(MAKE) -j$(JOBS) --no-print-directory VARIANT=fuzz CC=clang fuzzers
	@mkdir -p build/fuzz/corpus build/fuzz/found
	@for t in wire disk; do FUZZ_CORPUS=build/fuzz/corpus build/tests/fuzz/test_fuzz_$$t || exit 1; done
	@tests/run $(foreach t,$(FUZZERS),"$(t)=cmd:build/fuzz/bin/fuzz-$(t) -max_total_time=$(FUZZ_S) -max_len=4096 -timeout=20 \
		-rss_limit_mb=2048 -verbosity=0 -artifact_prefix=build/fuzz/found/$(t)- build/fuzz/corpus/$(t)")

asan tsan:
	@$(MAKE) -j$(JOBS) --no-print-directory VARIANT=$@ tests
	@tests/run $@=cmocka:build/$@/tests/unit

cluster: setup
	@$(MAKE) -j$(JOBS) --no-print-directory all
	@tests/cluster/up --nodes $(or $(NODES),3) --lun-size $(or $(LUN_SIZE),8G)

cluster-stop:
	@tests/cluster/down

# The same parts on virtual machines with the stock kernel: its DLM, its iSCSI initiator, its block layer.
lab: setup
	@$(MAKE) -j$(JOBS) --no-print-directory WERROR=-Werror all $(BUILD)/bin/dlm-probe
	@$(MAKE) -j$(JOBS) --no-print-directory WERROR=-Werror VARIANT=bugs all # csvfs that stops at places
	@CSV_TEST_SECONDS=1800 tests/run lab=pytest:tests/lab

# A VM inside the machines moves between them, and one of them dies.
lab-demo: setup
	@$(MAKE) -j$(JOBS) --no-print-directory all
	@tests/lab/demo

# csvfs and GFS2 side by side on those machines.
lab-bench: setup
	@$(MAKE) -j$(JOBS) --no-print-directory all
	@tests/lab/bench

# Random operations on two mounts of a volume, each compared with a model. SEED=n replays.
OPS ?= 200000
model: setup
	@$(MAKE) -j$(JOBS) --no-print-directory WERROR=-Werror all
	@tests/model/run --ops $(OPS) $(if $(SEED),--seed $(SEED)) --shrink

# Random work on a running VM, under libvirt and under vm-launch. SEED=n replays.
STEPS ?= 1000
vm-walk: setup
	@$(MAKE) -j$(JOBS) --no-print-directory WERROR=-Werror all guest
	@WALK_STEPS=$$(($(STEPS) / 2)) WALK_SEED=$(or $(SEED),$$$$) $(PYTEST) -s --basetemp=build/vm-walk tests/cluster/test_vm_walk.py
.PHONY: vm-walk

# Who dies, and in the middle of what: every pair of the two, on five nodes of this host. Then a handoff, struck at each of its steps.
matrix: setup
	@$(MAKE) -j$(JOBS) --no-print-directory WERROR=-Werror all
	@$(MAKE) -j$(JOBS) --no-print-directory WERROR=-Werror VARIANT=bugs all
	@tests/matrix/run
	@tests/matrix/handoff

# The same on three virtual machines, with the kernel's DLM.
lab-matrix: setup
	@$(MAKE) -j$(JOBS) --no-print-directory WERROR=-Werror all
	@$(MAKE) -j$(JOBS) --no-print-directory WERROR=-Werror VARIANT=bugs all
	@tests/matrix/run --lab
	@tests/matrix/handoff --lab

# A cluster of two nodes, split N times.
split: N = 100
split: setup
	@$(MAKE) -j$(JOBS) --no-print-directory WERROR=-Werror all
	@tests/matrix/split $(N)

# What a lock costs, and the messages below it, in the same run.
bench-locks: setup
	@$(MAKE) -j$(JOBS) --no-print-directory WERROR=-Werror all $(BUILD)/bin/lock-bench
	@tests/bench/locks

# What the size of a volume costs.
bench-volumes: setup
	@$(MAKE) -j$(JOBS) --no-print-directory WERROR=-Werror all
	@tests/bench/volumes

# What it costs to move a VM's disks, and where the time goes.
bench-handoff: setup
	@$(MAKE) -j$(JOBS) --no-print-directory WERROR=-Werror all
	@tests/bench/handoff

# The same beside sanlock, whose leases lie in memory here.
bench-leases: setup
	@$(MAKE) -j$(JOBS) --no-print-directory WERROR=-Werror all
	@tests/bench/leases

# On virtual machines, where both have a LUN at the same target.
lab-leases: setup
	@$(MAKE) -j$(JOBS) --no-print-directory WERROR=-Werror all
	@tests/bench/leases --lab

# The main job: a VM's disk moves between nodes, live and after a node's death.
demo: setup
	@$(MAKE) -j$(JOBS) --no-print-directory all $(BUILD)/bin/lun-witness
	@tests/demo/run

demo-stop:
	@tests/demo/stop

format:
	@git ls-files '*.c' | xargs clang-format -i

lint:
	@tools/dev/lint $(FILES) -- -std=gnu17 $(CPPFLAGS_ALL)
.PHONY: lint

PREFIX ?= /usr/local
# Where libvirt looks for lock managers, whatever our PREFIX.
LIBVIRT_LOCKS ?= /usr/lib/$(shell $(CC) -print-multiarch)/libvirt/lock-driver
# Where mount(8) looks for its helpers, whatever our PREFIX. mkfs(8) and fsck(8) look there too.
HELPERDIR ?= $(realpath /sbin)
install: all
	install -d $(DESTDIR)$(PREFIX)/sbin $(DESTDIR)/etc/csvfs/hooks $(DESTDIR)/etc/csvfs/chap $(DESTDIR)/var/lib/csvfs
	install -m 755 $(BINS) $(LAUNCHER) $(DESTDIR)$(PREFIX)/sbin
	install -D -m 644 -t $(DESTDIR)$(PREFIX)/lib/csvfs/launch migrate/launch/*.py
	install -D -m 644 $(PLUGIN) $(DESTDIR)$(LIBVIRT_LOCKS)/csv.so
	install -D -m 755 migrate/libvirt/qemu-hook $(DESTDIR)/etc/libvirt/hooks/qemu.d/csvfs
	for name in mkfs mount fsck; do ln -sf csvadm $(DESTDIR)$(PREFIX)/sbin/$$name.csvfs; done
	install -d $(DESTDIR)$(HELPERDIR)
	for name in mkfs fsck mount mount.fuse umount.fuse; do \
		ln -sfr $(DESTDIR)$(PREFIX)/sbin/csvadm $(DESTDIR)$(HELPERDIR)/$$name.csvfs || exit; \
	done
	chmod 700 $(DESTDIR)/etc/csvfs/chap
	tools/setup/install-hooks $(DESTDIR)/etc/csvfs/hooks $(PREFIX)/sbin

help:
	@echo "make              build everything into build/bin"
	@echo "make check        install what is missing, build with warnings as errors, run all tests"
	@echo "make compat       build the last release from git history; test volumes, mixed clusters and commands against it"
	@echo "make demo         a running VM's disk moves between three nodes on this machine; KEEP=1 leaves them up"
	@echo "make demo-stop    remove every trace of the demo"
	@echo "make cluster      bring up a cluster on this machine (NODES=3 LUN_SIZE=8G)"
	@echo "make cluster-stop take it down"
	@echo "make lab          tests on three virtual machines with Debian's kernel: DLM, open-iscsi, reservations"
	@echo "make lab-demo     a VM inside those machines moves between them, and one of them dies"
	@echo "make lab-bench    csvfs and GFS2 side by side on those machines"
	@echo "make matrix       who dies, in the middle of what: all of it, and what each costs; lab-matrix: on virtual machines"
	@echo "make split        a cluster of two nodes, split N=100 times: one goes on"
	@echo "make bench-locks  what a lock costs, beside the messages below it"
	@echo "make bench-volumes format, mount, umount and check of volumes of 1, 16 and 64 TiB, and with 10,000 images"
	@echo "make bench-handoff what it costs to move 1, 4, 16 disks to another node, and a VM with them"
	@echo "make bench-leases the storage step of a migration, csvfs and sanlock side by side; lab-leases: on virtual machines"
	@echo "make model        random operations on two mounts, each compared with a model: OPS=200000 SEED=n"
	@echo "make vm-walk      random snapshots, block jobs and migrations of a running VM: STEPS=1000 SEED=n"
	@echo "make sim          the simulator, SEEDS=N seeds"
	@echo "make sim-table    the same, with tables of the states and events that it has met"
	@echo "make crash        recorded-write crash tests, N=... images"
	@echo "make fuzz         libFuzzer (clang) on all that is read from disk, wire and files, FUZZ_S=30 seconds each"
	@echo "make asan, tsan   unit tests under the sanitizers"
	@echo "make install      DESTDIR= PREFIX=/usr/local"
	@echo "make format       clang-format all C files"
	@echo "make lint         clang-tidy, flake8, shellcheck and mypy; FILES=... checks only those"
	@echo "make clean        remove build/"

clean:
	rm -rf build

.PHONY: all tests clean setup guest build-check check sim sim-table crash asan tsan cluster cluster-stop lab lab-demo lab-bench demo demo-stop format install help matrix lab-matrix model split bench-locks bench-volumes bench-handoff bench-leases lab-leases fuzz fuzzers
-include $(foreach folder,$(wildcard $(sort $(BUILD) $(if $(SAME),build))),$(shell find $(folder)/obj -name '*.d' 2>/dev/null))
