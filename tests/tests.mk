# SPDX-License-Identifier: GPL-2.0-or-later
# The tests, benchmarks and demos. The Makefile includes this file.

# tests/{unit,sim,crash,fuzz}/test_X.c: a cmocka program each; helpers beside them
# are all other .c files of the folder, and the test doubles in tests/support.
UNIT_SRC  := $(filter-out tests/fuzz/entry.c,$(call src,tests/unit tests/sim tests/crash tests/fuzz tests/support))
TEST_MAIN := $(foreach f,$(UNIT_SRC),$(if $(filter test_%,$(notdir $(f))),$(f)))
TEST_HELP := $(filter-out $(TEST_MAIN),$(UNIT_SRC))
TESTS     := $(patsubst tests/%.c,$(BUILD)/tests/%,$(TEST_MAIN))
TEST_A    := $(BUILD)/libtest.a
$(call made_of,$(TEST_A),$(call obj,$(TEST_HELP)))

# The archives refer to each other in tests: one group.
$(BUILD)/tests/%: $(BUILD)/obj/tests/%.o $(TEST_A) $(TOOLS_A) $(FSD_A) $(LIBVIRT_A) $(MIGRATE_A) $(VM_A) $(CORE_A) $(LOCKD_A) $(DLM_A) $(MIGCORE_A) $(LIB_A)
	$(call link,$< -Wl$(comma)--start-group $(filter %.a,$^) -Wl$(comma)--end-group -lcmocka $(LIBS_LIB) $(LIBS_FSD) $(LIBS_TOOLS) $(LIBS_LOCKD) $(LIBS_DLM))
# Whose allocations fail (tests/unit/nomem.h).
$(BUILD)/tests/unit/test_nomem $(BUILD)/tests/unit/test_repair_fail: LDFLAGS_ALL += $(addprefix -Wl$(comma)--wrap=,malloc calloc realloc aligned_alloc strdup)

# A program of libFuzzer for each target of tests/fuzz/fuzz.h (clang, VARIANT=fuzz).
FUZZERS := machine state frames handoff dlm texts qcow2 ring super slot group chunk inode tree lease orphan journal volume vhd vhdx
$(BUILD)/obj/tests/fuzz/entry-%.o: tests/fuzz/entry.c
	@mkdir -p $(@D)
	@$(CC) $(CPPFLAGS_ALL) $(CFLAGS_ALL) -DFUZZ_TARGET=fuzz_$* -c -o $@ $<
$(BUILD)/bin/fuzz-%: $(BUILD)/obj/tests/fuzz/entry-%.o $(TEST_A) $(TOOLS_A) $(FSD_A) $(LIBVIRT_A) $(MIGRATE_A) $(VM_A) $(CORE_A) $(LOCKD_A) $(DLM_A) $(MIGCORE_A) $(LIB_A)
	$(call link,-fsanitize=fuzzer $< -Wl$(comma)--start-group $(filter %.a,$^) -Wl$(comma)--end-group -lcmocka $(LIBS_LIB) $(LIBS_FSD) $(LIBS_TOOLS) $(LIBS_LOCKD) $(LIBS_DLM))
# These two need only lib/, which makes their build short.
$(BUILD)/bin/fuzz-vhd $(BUILD)/bin/fuzz-vhdx: $(BUILD)/bin/fuzz-%: $(BUILD)/obj/tests/fuzz/entry-%.o \
		$(call obj,tests/fuzz/fuzz.c tests/fuzz/vhd.c tests/support/vhd_mem.c tests/support/vhd_rig.c) $(LIB_A)
	$(call link,-fsanitize=fuzzer $^ $(LIBS_LIB))
ifeq ($(VARIANT),fuzz)
$(call obj,tests/support/vhd_mem.c tests/support/vhd_rig.c): CFLAGS_ALL += -fno-sanitize=fuzzer-no-link
endif
fuzzers: $(addprefix $(BUILD)/bin/fuzz-,$(FUZZERS))

# Looks at the LUN from outside: no code of ours in it.
$(BUILD)/bin/lun-witness: $(BUILD)/obj/tests/cluster/witness/lun-witness.o
	$(call link,$^ -liscsi)

# These are preloaded into the target.
TARGET_LIBS := build/lib/slow-write.so build/lib/freed-key.so
$(TARGET_LIBS): build/lib/%.so: tests/cluster/witness/%.c
	@mkdir -p $(@D)
	@$(CC) $(STD) -D_GNU_SOURCE $(WARN) $(WERROR) -shared -fPIC -o $@ $<

# Counts the waits for csvfs's mutexes, for make bench.
build/lib/mutex-profile.so: tests/bench/mutex/mutex-profile.c
	@mkdir -p $(@D)
	@$(CC) $(STD) -O2 -D_GNU_SOURCE -I. $(WARN) $(WERROR) -shared -fPIC -o $@ $<

# Drives the kernel's DLM in the lab.
$(BUILD)/bin/dlm-probe: $(BUILD)/obj/tests/lab/probe/dlm-probe.o
	$(call link,$^ -ldlm)

# Measures locks through csvlockd, and what lies below them.
BENCH_SRC := $(call src,tests/bench)
$(BUILD)/bin/lock-bench: $(call obj,$(BENCH_SRC)) $(FSD_A) $(MIGRATE_A) $(CORE_A) $(LIB_A)
	$(call link,$^ $(LIBS_LIB) $(LIBS_FSD) -luuid -lcpg -ldlm)

# The ceiling of FUSE, for make bench.
$(BUILD)/bin/bare-fuse: $(BUILD)/obj/tests/bench/bare/bare-fuse.o
	$(call link,$^ -luring)

# A guest's virtio-blk driver, and the ceiling of a direct disk, for make bench.
$(BUILD)/bin/virtio-load $(BUILD)/bin/bare-ring: $(BUILD)/bin/%: $(BUILD)/obj/tests/bench/virtio/%.o
	$(call link,$^ -luring)

# Both ends of make bench-session.
$(BUILD)/bin/session-load: $(BUILD)/obj/tests/bench/session/session-load.o $(LIB_A)
	$(call link,$^ $(LIBS_LIB))
$(BUILD)/bin/instant-target: $(BUILD)/obj/tests/bench/session/instant-target.o
	$(call link,$^)

# The programs of one folder: tests-unit, tests-sim, tests-crash, tests-fuzz.
FOLDERS := unit sim crash fuzz
$(foreach folder,$(FOLDERS),$(eval tests-$(folder): $(filter $(BUILD)/tests/$(folder)/%,$(TESTS))))
.PHONY: $(addprefix tests-,$(FOLDERS))

tests: $(TESTS) $(TARGET_LIBS) $(BUILD)/bin/lun-witness $(BUILD)/bin/dlm-probe $(BUILD)/bin/lock-bench $(BUILD)/bin/bare-fuse \
       $(BUILD)/bin/virtio-load $(BUILD)/bin/bare-ring

# Compilers that run at the same time. tests/run derives the size of its pool from it.
JOBS ?= $(shell nproc)
PYTEST := /usr/bin/python3 -m pytest -q -p no:cacheprovider
STRICT = $(MAKE) -s -j$(JOBS) --no-print-directory WERROR=-Werror

# TARGET=lio chooses the test bed's iSCSI target. Other tools use that name too, so the environment's is ignored.
ifeq ($(origin TARGET),command line)
export CSV_TARGET := $(TARGET)
endif

guest:
	@tests/demo/guest/build
	@tests/demo/vm/build
	@tests/cluster/lio/build

# A program that has deliberate bugs runs in the test build, and not again in the normal one. The fuzzers run under ASan,
# except one that does less there. So do the unit tests in check-rest; check spares its users that long build.
BUGS_TESTS  := $(addprefix build/bugs/tests/,crash/test_crash_bugs crash/test_crash_kills crash/test_crash_vhd_kills \
	unit/test_core_crash unit/test_iscsi_routes unit/test_keep_crash unit/test_recover)
plain_tests  = $(filter-out $(subst /bugs/,/,$(BUGS_TESTS)),$(filter build/tests/$(1)/%,$(TESTS)))
FULL_FUZZ   := build/tests/fuzz/test_fuzz_disk
WITNESSES   := $(TARGET_LIBS) build/bin/lun-witness
LONG_LOCAL  := $(addprefix tests/local/test_,$(addsuffix .py,freeze memory model online times repair repair_overwritten package checkpoints reload keeper vhd_commands vhd_faults vhd_judges))
cluster_tests = $(foreach name,$(1),$(or $(wildcard tests/cluster/*/test_$(name).py),$(error no test_$(name).py)))
# SLOW=0 leaves the tests in tests/slow out of check-rest and compat.
REST_PYTEST := $(if $(filter 0,$(SLOW)),pytest-quick,pytest)
rest_parts   = more-local="$(1):$(LONG_LOCAL)" more-cluster="$(1):tests/cluster -m 'not safety'" guest=$(1):tests/demo
# UNIT=0 is for those who also run check-rest, which repeats the unit tests under ASan. check then runs only those that
# do less there. It still compiles the others, because a warning would stop the users of make check.
FULL_UNIT   := build/tests/unit/test_check_memory build/tests/unit/test_fields
CHECK_UNIT   = $(if $(filter 0,$(UNIT)),$(FULL_UNIT),$(call plain_tests,unit))

# A suite has packages (tools/setup/packages), a target build-SUITE, and parts for tests/run. check and check-rest share
# no test.
SUITES := check check-rest check-all compat lab lab-safety

PARTS_check = unit="cmocka:$(CHECK_UNIT)" crash="cmocka:$(call plain_tests,crash)" \
	bugs="cmocka:build/bugs/tests/sim $(BUGS_TESTS)" \
	safety=cmd:tests/cluster/safety.py alone:sync=pytest:tests/local/test_sync.py \
	local="pytest:tests/local $(addprefix --ignore=,$(LONG_LOCAL) tests/local/test_sync.py)" \
	cluster="pytest:tests/cluster -m safety"
build-check: build-common
	@$(STRICT) $(patsubst build/%,build/obj/%.o,$(call plain_tests,unit)) $(CHECK_UNIT) $(call plain_tests,crash)
	@$(STRICT) VARIANT=bugs tests-sim $(BUGS_TESTS)

# The build with clang is there for its warnings. Nothing runs it.
PARTS_check-rest = clang="cmd:make -s WERROR=-Werror CC=$(CLANG) BUILD=build/clang OPT=-O0 all" \
	includes=cmd:tools/dev/check-includes style=cmd:tools/dev/check-style lint="cmd:make -s lint" \
	sim=cmocka:build/tests/sim fuzz="cmocka:build/asan/tests/fuzz $(FULL_FUZZ)" asan-unit=cmocka:build/asan/tests/unit \
	$(call rest_parts,$(REST_PYTEST)) soak=pytest:tests/soak/test_judges.py
build-check-rest: build-common
	@$(STRICT) tests-sim $(FULL_FUZZ) $(addprefix build/bin/,lock-bench bare-fuse bare-ring virtio-load session-load instant-target) \
		build/lib/mutex-profile.so
	@$(STRICT) VARIANT=asan tests-unit tests-fuzz
	@tests/demo/guest/build-agent

PARTS_check-all = $(PARTS_check) $(PARTS_check-rest)
build-check-all build-tests: build-check build-check-rest

# This tree beside the releases, which are built from git history (docs/internals/COMPATIBILITY.md).
PARTS_compat = compat=$(REST_PYTEST):tests/compat
# The releases compile in less than half the time without optimization, and these tests measure no speed.
build-compat: build-product
	@RELEASE_OPT=-O0 tests/compat/build-release -j$(JOBS)

# The same parts on virtual machines with the stock kernel: its DLM, its iSCSI initiator, its block layer.
# lab-safety runs only the tests that name a safety rule. Two labs at once would starve each other.
# These files share one lab there, because a boot takes longer than most of their tests. The last test needs no healing.
JOINT_LAB       := $(patsubst %,tests/lab/test_%.py,dlm_volume disk_redirect passthrough dlm disk_volume)
PARTS_lab        = serial:lab=pytest:tests/lab
PARTS_lab-safety = serial:lab-safety="pytest-joint:$(JOINT_LAB) -m safety" \
	serial:lab-safety="pytest:tests/lab -m safety $(addprefix --ignore=,$(JOINT_LAB))"
build-lab build-lab-safety: build-common
	@$(STRICT) build/bin/dlm-probe
	@tests/lab/build

build-product:
	@$(STRICT) all guest
	@/usr/bin/python3 -m compileall -q ha $(VM_PACKAGES:%=vm/%) # The tests start these thousands of times.
# The test build's daemons can stop at named places.
build-common: build-product
	@$(STRICT) $(WITNESSES)
	@$(STRICT) VARIANT=bugs all

# The suites that one call of make names share one pool, as in: make check-rest compat lab-safety
WANTED := $(filter $(SUITES),$(MAKECMDGOALS))
$(SUITES): run-suites
	@:
run-suites:
	@tools/setup/packages $(subst check-all,check-rest,$(WANTED:lab-safety=lab))
	@$(MAKE) -j1 --no-print-directory $(addprefix build-,$(WANTED))
	@$(if $(filter check-rest check-all,$(WANTED)),test -d "$$VHD_SAMPLES" || \
		echo "VHD_SAMPLES names no folder$(comma) so the tests of public VHD and VHDX files are left out.")
	@tests/run $(foreach suite,$(WANTED),$(PARTS_$(suite)))

# What a release must pass beyond .ci/run. PARTS=... selects some of it.
RELEASE_PARTS := slow-cluster compat lio-demo lab matrix lab-matrix lab-install lab-maintenance soak-short lab-soak-short
release-check:
	@$(if $(filter-out $(RELEASE_PARTS),$(PARTS)),$(error release-check has no part named \
		$(filter-out $(RELEASE_PARTS),$(PARTS)); choose from: $(RELEASE_PARTS)))
	@tests/stages $(foreach part,$(or $(PARTS),$(RELEASE_PARTS)),"make --no-print-directory $(part)")

# What SLOW=0 leaves out of check-rest.
.PHONY: slow-cluster
slow-cluster: setup-check-rest
	@$(MAKE) --no-print-directory build-check-rest
	@tests/run $(call rest_parts,pytest-slow)

# The tests that take a seed, ROUNDS times with a new one. Stops at the first round that fails; SEED=n repeats that round.
ROUNDS ?= $(if $(SEED),1,10)
reseed: setup-check-rest
	@$(MAKE) -j$(JOBS) --no-print-directory WERROR=-Werror all tests guest
	@$(MAKE) -j$(JOBS) --no-print-directory WERROR=-Werror VARIANT=bugs all build/bugs/tests/crash/test_crash_bugs
	@for round in $$(seq $(ROUNDS)); do \
		seed=$(or $(SEED),$$(shuf -n 1 -i 2-2147483647)); \
		SEED=$$seed WALK_SEED=$$seed tests/run reseed-fuzz=cmocka:build/tests/fuzz reseed-crash=cmocka:build/tests/crash \
			reseed-unit=cmocka:build/tests/unit reseed-bugs=cmocka:build/bugs/tests/crash/test_crash_bugs \
			reseed-local="pytest:$(addprefix tests/local/,test_data.py test_mount.py test_model.py)" \
			reseed-cluster="pytest:$(call cluster_tests,model vm_walk handoff_stops)::test_by_seed" \
			|| { echo "Round $$round failed. To repeat it, run: make reseed SEED=$$seed"; exit 1; }; \
	done

# Linux guests verify their disks under random faults, for an hour or for DURATION seconds.
soak: setup-soak
	@$(MAKE) -j$(JOBS) --no-print-directory WERROR=-Werror all guest $(BUILD)/bin/lun-witness $(TARGET_LIBS)
	@$(if $(SANITIZER),$(STRICT) VARIANT='$(SANITIZER)' all)
	@tests/soak/run $(if $(SANITIZER),--sanitizer '$(SANITIZER)') $(if $(DURATION),--seconds '$(DURATION)') $(if $(SEED),--seed '$(SEED)') $(if $(FAULTS),--faults '$(FAULTS)') \
		$(if $(filter-out 0,$(PAIRS)),--pairs)

# Many slow guests on eight nodes and four volumes, with drains, reloads and deaths.
.PHONY: soak-crowd
soak-crowd: setup-soak
	@$(MAKE) -j$(JOBS) --no-print-directory WERROR=-Werror all guest $(BUILD)/bin/lun-witness $(TARGET_LIBS)
	@tests/soak/run --crowd '$(or $(GUESTS),200)' --seconds '$(or $(DURATION),1800)' $(if $(SEED),--seed '$(SEED)') --out build/soak-crowd

soak-short:
	@$(MAKE) --no-print-directory soak DURATION=300 SEED=$(or $(SEED),1)
	@tools/setup/packages pytest
	@tests/run soak=pytest:tests/soak/test_soak.py

# Writers on the lab's machines, with open-iscsi and dm-multipath, under pairs of faults.
lab-soak: setup-lab
	@$(MAKE) -j$(JOBS) --no-print-directory WERROR=-Werror all $(TARGET_LIBS)
	@tests/lab/soak --target '$(or $(CSV_TARGET),lio)' $(if $(DURATION),--seconds '$(DURATION)') $(if $(SEED),--seed '$(SEED)') \
		$(if $(filter-out 0,$(TAS)),--tas)

lab-soak-short:
	@$(MAKE) --no-print-directory lab-soak DURATION=300 SEED=$(or $(SEED),1)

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
	@$(MAKE) -j$(JOBS) --no-print-directory build/tests/fuzz/test_fuzz_wire build/tests/fuzz/test_fuzz_disk build/tests/fuzz/test_fuzz_vhd
	@$(MAKE) -j$(JOBS) --no-print-directory VARIANT=fuzz CC=$(CLANG) fuzzers
	@mkdir -p build/fuzz/corpus build/fuzz/found
	@for t in wire disk vhd; do FUZZ_CORPUS=build/fuzz/corpus build/tests/fuzz/test_fuzz_$$t || exit 1; done
	@tests/run $(foreach t,$(FUZZERS),"$(t)=cmd:build/fuzz/bin/fuzz-$(t) -max_total_time=$(FUZZ_S) -max_len=4096 -timeout=20 \
		-rss_limit_mb=2048 -verbosity=0 -artifact_prefix=build/fuzz/found/$(t)- build/fuzz/corpus/$(t)")

asan tsan:
	@$(MAKE) -j$(JOBS) --no-print-directory VARIANT=$@ tests
	@tests/run $@=cmocka:build/$@/tests/unit

cluster: $(if $(filter lio,$(CSV_TARGET)),setup-demo,setup-cluster)
	@$(MAKE) -j$(JOBS) --no-print-directory all
	@tests/cluster/up --nodes $(or $(NODES),3) --lun-size $(or $(LUN_SIZE),8G)

cluster-stop:
	@tests/cluster/down

# A VM inside the machines moves between them, and one of them dies.
lab-demo: setup-lab
	@$(MAKE) -j$(JOBS) --no-print-directory all
	@tests/lab/demo

# Machines with systemd install the package and follow docs/INSTALL.md.
lab-install: setup-lab-install
	@tests/install/run --release $(or $(RELEASE),bookworm) --lock $(or $(LOCK),cpg) --nodes $(or $(NODES),3) \
		$(if $(LIBVIRT),--libvirt) $(if $(MAINTENANCE),--maintenance) $(if $(KEEP),--keep) \
		$(if $(filter kernel,$(STACK)),--kernel)

.PHONY: lab-maintenance
lab-maintenance:
	@$(MAKE) --no-print-directory lab-install MAINTENANCE=1

# csvfs, the last release, GFS2 and OCFS2 side by side on those machines. ARGS go to tests/lab/bench.
lab-bench: setup-bench
	@$(MAKE) -j$(JOBS) --no-print-directory all $(BUILD)/bin/bare-fuse $(BUILD)/bin/virtio-load
	@tests/compat/build-release 0.3.0 -j$(JOBS)
	@tests/lab/bench $(ARGS)

# Random operations on two mounts of a volume, each compared with a model. SEED=n replays.
OPS ?= 200000
model: setup-cluster
	@$(MAKE) -j$(JOBS) --no-print-directory WERROR=-Werror all
	@tests/model/run --ops $(OPS) $(if $(SEED),--seed $(SEED)) --shrink

# Random work on a running VM, under libvirt and under vm-launch. SEED=n replays.
STEPS ?= 1000
vm-walk: setup-check
	@$(MAKE) -j$(JOBS) --no-print-directory WERROR=-Werror all guest
	@WALK_STEPS=$$(($(STEPS) / 2)) WALK_SEED=$(or $(SEED),$$$$) $(PYTEST) -s --basetemp=build/vm-walk tests/cluster/vm/test_vm_walk.py

clumsy-admin: setup-check
	@$(MAKE) -j$(JOBS) --no-print-directory WERROR=-Werror all
	@STEPS=$(STEPS) SEED=$(or $(SEED),1) $(PYTEST) -s --basetemp=build/clumsy-admin $$(find tests/cluster -name test_clumsy_admin.py)

NIGHTS ?= 365
backup-year: setup-check
	@$(MAKE) -j$(JOBS) --no-print-directory WERROR=-Werror all
	@NIGHTS=$(NIGHTS) SEED=$(or $(SEED),1) $(PYTEST) -s --basetemp=build/backup-year tests/cluster/vm/test_backup_year.py

# Who dies, and in the middle of what: every pair of the two, on five nodes of this host. Then a handoff, struck at each of its steps.
matrix: setup-pytest
	@$(MAKE) -j$(JOBS) --no-print-directory WERROR=-Werror all
	@$(MAKE) -j$(JOBS) --no-print-directory WERROR=-Werror VARIANT=bugs all
	@tests/matrix/run
	@tests/matrix/handoff

# The same on three virtual machines, with the kernel's DLM.
lab-matrix: setup-lab
	@$(MAKE) -j$(JOBS) --no-print-directory WERROR=-Werror all
	@$(MAKE) -j$(JOBS) --no-print-directory WERROR=-Werror VARIANT=bugs all
	@tests/matrix/run --lab
	@tests/matrix/handoff --lab

# A cluster of two nodes, split N times.
split: N = 100
split: setup-cluster
	@$(MAKE) -j$(JOBS) --no-print-directory WERROR=-Werror all
	@tests/matrix/split $(N)

# I/O and metadata operations, beside the last release and the limits outside csvfs. ARGS go to tests/bench/run.
bench: setup-bench
	@$(MAKE) -j$(JOBS) --no-print-directory WERROR=-Werror all $(BUILD)/bin/bare-fuse $(BUILD)/bin/virtio-load \
		$(BUILD)/bin/bare-ring build/lib/mutex-profile.so $(TARGET_LIBS)
	@tests/compat/build-release 0.3.0 -j$(JOBS)
	@set -f; tests/bench/run $(ARGS)

# What a lock costs, and the messages below it, in the same run.
bench-locks: setup-cluster
	@$(MAKE) -j$(JOBS) --no-print-directory WERROR=-Werror all $(BUILD)/bin/lock-bench
	@tests/bench/locks

# How time and memory grow with the work. ARGS go to tests/bench/growth.
bench-growth: setup-bench
	@$(MAKE) -j$(JOBS) --no-print-directory WERROR=-Werror all
	@tests/bench/growth $(ARGS)

# What the size of a volume costs.
bench-volumes: setup-bench
	@$(MAKE) -j$(JOBS) --no-print-directory WERROR=-Werror all
	@tests/bench/volumes

# The raw view of a container beside a raw image and QEMU's own drivers.
bench-clones: setup-bench
	@$(MAKE) -j$(JOBS) --no-print-directory all
	@tests/bench/clones $(GIB)

# Backups and restores beside qemu-img, and the guest's freeze. ARGS go to tests/bench/backup.
bench-backup: setup-bench
	@$(MAKE) -j$(JOBS) --no-print-directory WERROR=-Werror all
	@tests/bench/backup $(ARGS)

bench-views: setup-bench
	@$(MAKE) -j$(JOBS) --no-print-directory WERROR=-Werror all
	@tests/bench/views

.PHONY: bench-idle
bench-idle: setup-bench
	@$(MAKE) -j$(JOBS) --no-print-directory WERROR=-Werror all
	@tests/bench/idle-disks $(ARGS)

.PHONY: bench-reload
bench-reload: setup-bench
	@$(MAKE) -j$(JOBS) --no-print-directory WERROR=-Werror all
	@tests/bench/reload-pause $(ARGS)

.PHONY: bench-session
bench-session: setup-bench
	@$(MAKE) -j$(JOBS) --no-print-directory WERROR=-Werror all $(BUILD)/bin/session-load $(BUILD)/bin/instant-target
	@tests/bench/iscsi-session $(ARGS)

# The pauses and the throughput of redirected I/O.
bench-redirect: setup-bench
	@$(MAKE) -j$(JOBS) --no-print-directory WERROR=-Werror all
	@tests/bench/redirect $(ARGS)

# The time from a node's death until Pacemaker has started its VM elsewhere.
bench-failover: setup-soak
	@$(MAKE) -j$(JOBS) --no-print-directory WERROR=-Werror all guest
	@tests/bench/failover $(ARGS)

# The pauses of writers in each outage that all nodes live through, and the time from a death to the next writer.
.PHONY: bench-pauses
bench-pauses: setup-soak
	@$(MAKE) -j$(JOBS) --no-print-directory WERROR=-Werror all $(TARGET_LIBS)
	@tests/bench/pauses $(ARGS)
	@tests/bench/failover --writer --rounds 3 --release $(or $(RELEASE),0.3.0)

# What it costs to move a VM's disks, and where the time goes.
bench-handoff: setup-bench
	@$(MAKE) -j$(JOBS) --no-print-directory WERROR=-Werror all
	@tests/bench/handoff

# The same beside sanlock, whose leases lie in memory here.
bench-leases: setup-bench
	@$(MAKE) -j$(JOBS) --no-print-directory WERROR=-Werror all
	@tests/bench/leases

# On virtual machines, where both have a LUN at the same target.
lab-leases: setup-bench
	@$(MAKE) -j$(JOBS) --no-print-directory WERROR=-Werror all
	@tests/bench/leases --lab

# The main job: a VM's disk moves between nodes, live and after a node's death.
ifeq ($(STACK),kernel)
demo: setup-lab-install
	@tests/install/run --demo $(if $(KEEP),--keep)
else
demo: setup-demo
	@$(if $(STACK),$(error STACK can only be kernel))
	@$(MAKE) -j$(JOBS) --no-print-directory all $(BUILD)/bin/lun-witness
	@tests/demo/run
endif

lio-demo:
	@$(MAKE) --no-print-directory demo TARGET=lio

demo-stop:
	@$(if $(filter kernel,$(STACK)),tests/install/run --demo --down,tests/demo/stop)

help::
	@echo "make check        install what is missing, build with warnings as errors, test every safety rule"
	@echo "make check-all    the whole suite; check-rest runs only what make check leaves out"
	@echo "make compat       build the releases from git history; test volumes, mixed clusters and commands against them"
	@echo "make release-check what a release must pass beyond .ci/run; PARTS='$(RELEASE_PARTS)'"
	@echo "make soak         guests verify their disks under random faults: DURATION=3600 (seconds) SEED=n FAULTS=kill,cut,... PAIRS=1"
	@echo "make soak-crowd   many small guests on 8 nodes, with drains, reloads and deaths: GUESTS=200 DURATION=1800 SEED=n"
	@echo "make reseed       the random tests with new seeds, ROUNDS=10 times; SEED=n repeats a round"
	@echo "make demo         a running VM's disk moves between three nodes on this machine; KEEP=1 leaves them up"
	@echo "                  STACK=kernel plays it in emulated machines, on the kernel's DLM and open-iscsi"
	@echo "make demo-stop    remove every trace of the demo"
	@echo "make cluster      bring up a cluster on this machine (NODES=3 LUN_SIZE=8G); TARGET=lio uses LIO, as it does for demo and soak"
	@echo "make cluster-stop take it down"
	@echo "make lab          tests on three virtual machines with Debian's kernel: DLM, open-iscsi, reservations"
	@echo "make lab-safety   only those of them that guard a safety rule"
	@echo "make lab-demo     a VM inside those machines moves between them, and one of them dies"
	@echo "make lab-soak     pairs of faults on those machines, with dm-multipath: DURATION=3600 (seconds) SEED=n TARGET=lio|tgt TAS=0|1"
	@echo "make lab-install  machines with systemd follow the install guide: RELEASE=bookworm|trixie LOCK=cpg|dlm"
	@echo "make lab-maintenance  on such machines, each package is restarted and installed again while guests write"
	@echo "make lab-bench    csvfs, the last release, GFS2 and OCFS2 side by side on those machines"
	@echo "make matrix       who dies, in the middle of what: all of it, and what each costs; lab-matrix: on virtual machines"
	@echo "make split        a cluster of two nodes, split N=100 times: one goes on"
	@echo "make bench        I/O and metadata beside the last release, a plain file and bare FUSE; ARGS=--help lists the rows"
	@echo "make bench-locks  what a lock costs, beside the messages below it"
	@echo "make bench-growth time and memory at ten times the files, locks and images, and with 16 nodes"
	@echo "make bench-volumes format, mount, umount and check of volumes of 1, 16 and 64 TiB, and with 10,000 images"
	@echo "make bench-backup backups and restores beside qemu-img, and the guest's freeze"
	@echo "make bench-clones clones, checkpoints and backups, beside XFS and a qcow2 overlay"
	@echo "make bench-views  VHD and VHDX through their raw view, beside a raw image and QEMU's own drivers"
	@echo "make bench-idle   the threads and memory of 100 idle direct disks"
	@echo "make bench-reload the pause of a reload under a guest of 16 GiB"
	@echo "make bench-session what one libiscsi session costs and can carry"
	@echo "make bench-redirect the pauses when a storage cable is pulled and plugged in, and throughput through a relay"
	@echo "make bench-failover how long Pacemaker takes to restart the VM of a dead node"
	@echo "make bench-pauses how long writers pause in each kind of outage, with default timeouts"
	@echo "make bench-handoff what it costs to move 1, 4, 16 disks to another node, and a VM with them"
	@echo "make bench-leases the storage step of a migration, csvfs and sanlock side by side; lab-leases: on virtual machines"
	@echo "make model        random operations on two mounts, each compared with a model: OPS=200000 SEED=n"
	@echo "make vm-walk      random snapshots, block jobs and migrations of a running VM: STEPS=1000 SEED=n"
	@echo "make backup-year  nightly backups with retention and accidents: NIGHTS=365 SEED=n"
	@echo "make clumsy-admin random commands and mistakes on many VMs: STEPS=1000 SEED=n"
	@echo "make sim          the simulator, SEEDS=N seeds"
	@echo "make sim-table    the same, with tables of the states and events that it has met"
	@echo "make crash        recorded-write crash tests, N=... images"
	@echo "make fuzz         libFuzzer (clang) on all that is read from disk, wire and files, FUZZ_S=30 seconds each"
	@echo "make asan, tsan   unit tests under the sanitizers"

.PHONY: $(SUITES) $(addprefix build-,$(SUITES) product common tests) run-suites release-check lio-demo soak-short lab-soak lab-soak-short
.PHONY: tests guest sim sim-table crash asan tsan cluster cluster-stop lab-demo lab-bench demo \
        demo-stop matrix lab-matrix model split bench bench-growth bench-locks bench-volumes bench-views bench-redirect bench-failover bench-handoff bench-leases lab-leases fuzz \
        fuzzers reseed soak vm-walk clumsy-admin backup-year lab-install
