# SPDX-License-Identifier: GPL-2.0-or-later
# make install, make uninstall and make deb.

PREFIX ?= /usr/local
# Other programs look for these files in fixed places, whatever our PREFIX is.
LIBVIRT_LOCKS ?= /usr/lib/$(shell $(CC) -print-multiarch)/libvirt/lock-driver
HELPERDIR ?= $(realpath /sbin)
# systemd searches only two prefixes. For any other, it gets links in /etc/systemd.
SYSTEMD_LINKS := $(if $(filter /usr /usr/local,$(abspath $(PREFIX))),,/etc/systemd)

HELPERS    := mkfs fsck mount mount.fuse umount.fuse
SETTINGS   := csvfs.conf backup.conf
UNITS      := $(notdir $(wildcard dist/systemd/*))
SYSTEMD    := $(addprefix system/,$(UNITS)) system-generators/csvfs-generator
QEMU_HOOK  := $(DESTDIR)/etc/libvirt/hooks/qemu.d/csvfs
# libvirt runs every file in qemu.d, so the draft lies outside.
HOOK_DRAFT := $(DESTDIR)/etc/libvirt/hooks/.csvfs.new
APPARMOR   := $(DESTDIR)/etc/apparmor.d/abstractions/libvirt-qemu.d
SITE       := $(DESTDIR)/etc/csvfs
TOP        := $(DESTDIR)$(PREFIX)
# udev searches the same prefixes as systemd.
UDEV_RULES := $(if $(SYSTEMD_LINKS),$(DESTDIR)/etc,$(TOP)/lib)/udev/rules.d/61-csvfs.rules
# So does sysctl. The name sorts after libvirt's 60-libvirtd.conf, which sets a lower limit.
SYSCTL     := $(if $(SYSTEMD_LINKS),$(DESTDIR)/etc,$(TOP)/lib)/sysctl.d/61-csvfs-aio.conf
LOGROTATE = $(dir $(SITE))logrotate.d/csvfs

# Only an installation on the running host concerns its systemd.
RELOAD     := $(if $(DESTDIR),,[ ! -d /run/systemd/system ] || systemctl daemon-reload)

install: all
	install -d $(TOP)/sbin $(TOP)/lib/systemd/system $(DESTDIR)$(HELPERDIR) $(SITE)/hooks $(DESTDIR)/var/lib/csvfs
	install -d -m 700 $(SITE)/chap
	tools/setup/put 755 $(TOP)/sbin $(BINS) $(LAUNCHER)
	for package in $(VM_PACKAGES); do tools/setup/put 644 $(TOP)/lib/csvfs/$$package vm/$$package/*.py || exit; done
	tools/setup/put 755 $(TOP)/lib/csvfs dist/wait-lockspaces dist/wait-mounts dist/keep-iscsi dist/iscsi-login \
		dist/apparmor-include dist/udev-id
	install -D -m 644 dist/csvfs.sysctl $(SYSCTL)
	install -D -m 644 dist/csvfs.rules $(UDEV_RULES)
	sed -i 's|@PREFIX@|$(PREFIX)|' $(UDEV_RULES)
	tools/setup/put 644 $(DESTDIR)$(LIBVIRT_LOCKS) $(PLUGIN)
	install -d $(dir $(QEMU_HOOK))
	sed 's|/usr/local/sbin:|$(PREFIX)/sbin:|' migrate/libvirt/qemu-hook >$(HOOK_DRAFT)
	chmod 755 $(HOOK_DRAFT)
	mv -f $(HOOK_DRAFT) $(QEMU_HOOK)
	tools/setup/put 644 $(APPARMOR) dist/apparmor/csvfs
	$(if $(DESTDIR),,dist/apparmor-include add)
	for name in mkfs mount fsck; do ln -sf csvadm $(TOP)/sbin/$$name.csvfs; done
	for name in $(HELPERS); do ln -sfr $(TOP)/sbin/csvadm $(DESTDIR)$(HELPERDIR)/$$name.csvfs || exit; done
	install -m 644 dist/systemd/* $(TOP)/lib/systemd/system
	sed -i 's|@PREFIX@|$(PREFIX)|' $(addprefix $(TOP)/lib/systemd/system/,$(UNITS))
	install -D -m 755 -t $(TOP)/lib/systemd/system-generators dist/csvfs-generator
ifneq ($(SYSTEMD_LINKS),)
	install -d $(addprefix $(DESTDIR)$(SYSTEMD_LINKS)/,system system-generators)
	for name in $(SYSTEMD); do ln -sfr $(TOP)/lib/systemd/$$name $(DESTDIR)$(SYSTEMD_LINKS)/$$name || exit; done
endif
	install -D -m 644 -t $(TOP)/share/doc/csvfs docs/*.md docs/*.svg
	install -D -m 644 -t $(TOP)/share/doc/csvfs/internals docs/internals/*.md
	install -D -m 644 -t $(TOP)/share/doc/csvfs/examples dist/prometheus/csvfs.rules.yml
	for name in $(SETTINGS); do [ -e $(SITE)/$$name ] || install -m 644 dist/$$name $(SITE) || exit; done
	install -d -m 750 $(DESTDIR)/var/log/csvfs
	[ -e $(LOGROTATE) ] || install -D -m 644 dist/csvfs.logrotate $(LOGROTATE)
	tools/setup/install-hooks $(SITE)/hooks $(PREFIX)/sbin
	$(RELOAD)

may-uninstall:
	$(if $(DESTDIR),,sh debian/prerm remove)

# Keeps what the site has written or edited in /etc/csvfs, and the state in /var/lib/csvfs.
uninstall: may-uninstall
ifeq ($(DESTDIR),)
	[ ! -d /run/systemd/system ] || systemctl disable csvlockd.service csvfs-backup.timer || true
	dist/apparmor-include remove
endif
	rm -f $(addprefix $(TOP)/sbin/,$(notdir $(BINS) $(LAUNCHER)) mkfs.csvfs mount.csvfs fsck.csvfs)
	rm -f $(HELPERS:%=$(DESTDIR)$(HELPERDIR)/%.csvfs) $(DESTDIR)$(LIBVIRT_LOCKS)/csv.so $(QEMU_HOOK) $(APPARMOR)/csvfs
	rm -f $(addprefix $(TOP)/lib/systemd/,$(SYSTEMD)) $(UDEV_RULES) $(SYSCTL)
	$(if $(SYSTEMD_LINKS),rm -f $(addprefix $(DESTDIR)$(SYSTEMD_LINKS)/,$(SYSTEMD)))
	rm -rf $(TOP)/lib/csvfs $(TOP)/share/doc/csvfs
	for name in $(SETTINGS); do ! cmp -s dist/$$name $(SITE)/$$name || rm $(SITE)/$$name || exit; done
	! cmp -s dist/csvfs.logrotate $(LOGROTATE) || rm $(LOGROTATE)
	tools/setup/install-hooks --remove $(SITE)/hooks
	for dir in $(SITE)/hooks $(SITE)/chap $(SITE) $(DESTDIR)/var/lib/csvfs $(DESTDIR)/var/log/csvfs; do \
		[ ! -d $$dir ] || rmdir --ignore-fail-on-non-empty $$dir; \
	done
	$(RELOAD)

DEB_DIR ?= build/deb
deb: $(if $(PREBUILT),all)
	@dist/build-deb $(if $(PREBUILT),--prebuilt) $(DEB_DIR)

help::
	@echo "make install      DESTDIR= PREFIX=/usr/local; make uninstall takes the same"
	@echo "make deb          a package for this Debian release, in build/deb; PREBUILT=1 packs build/bin as it is"

.PHONY: install may-uninstall uninstall deb
