# SPDX-License-Identifier: GPL-2.0-or-later
# What a node of Proxmox VE needs. Proxmox, systemd and csvfs look for these files in fixed places, whatever our PREFIX is.
PVE_PLUGIN   := $(DESTDIR)/usr/share/perl5/PVE/Storage/Custom/CsvfsPlugin.pm
PVE_DEFAULTS := $(DESTDIR)/usr/share/csvfs/defaults.conf
PVE_UNITS    := $(DESTDIR)/usr/lib/systemd/system
PVE_DROP_INS := $(patsubst pve/systemd/%,%,$(wildcard pve/systemd/*.d/*.conf))

install-pve:
	install -D -m 644 pve/CsvfsPlugin.pm $(PVE_PLUGIN)
	install -D -m 644 pve/defaults.conf $(PVE_DEFAULTS)
	for name in $(PVE_DROP_INS); do install -D -m 644 pve/systemd/$$name $(PVE_UNITS)/$$name || exit; done
	$(RELOAD)

uninstall: uninstall-pve
uninstall-pve: may-uninstall
	rm -f $(PVE_PLUGIN) $(PVE_DEFAULTS) $(addprefix $(PVE_UNITS)/,$(PVE_DROP_INS))
	for dir in $(dir $(PVE_DEFAULTS) $(addprefix $(PVE_UNITS)/,$(PVE_DROP_INS))); do \
		[ ! -d $$dir ] || rmdir --ignore-fail-on-non-empty $$dir; \
	done

help::
	@echo "make install-pve  after make install: the storage plugin and the settings for Proxmox VE"

.PHONY: install-pve uninstall-pve
