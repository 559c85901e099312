# SPDX-License-Identifier: GPL-2.0-or-later
# The storage plugin for Proxmox VE, which looks for it in a fixed place, whatever our PREFIX is.
PVE_PLUGIN := $(DESTDIR)/usr/share/perl5/PVE/Storage/Custom/CsvfsPlugin.pm

install-pve:
	install -D -m 644 pve/CsvfsPlugin.pm $(PVE_PLUGIN)

uninstall: uninstall-pve
uninstall-pve: may-uninstall
	rm -f $(PVE_PLUGIN)

help::
	@echo "make install-pve  after make install: the storage plugin for Proxmox VE"

.PHONY: install-pve uninstall-pve
