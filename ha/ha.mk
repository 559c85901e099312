# SPDX-License-Identifier: GPL-2.0-or-later
# The support for Pacemaker. All agents are links to csv-ha, which tells them apart by name.

# Pacemaker looks for agents in fixed places, whatever our PREFIX is.
HA_AGENTS := $(addprefix $(DESTDIR)/usr/,lib/ocf/resource.d/csvfs/vm lib/ocf/resource.d/csvfs/node sbin/fence_csvfs)
HA_DROP_IN := $(DESTDIR)$(or $(SYSTEMD_LINKS),$(PREFIX)/lib/systemd)/system/pacemaker.service.d/csvfs.conf
HA_LINKS  := fence_csvfs csv-ha-domain

all: $(BUILD)/bin/csv-ha

$(BUILD)/bin/csv-ha: ha/csv-ha
	@mkdir -p $(@D) $(BUILD)/lib/csvfs
	@ln -sfnr ha $(BUILD)/lib/csvfs/ha
	@for name in $(HA_LINKS); do ln -sf csv-ha $(@D)/$$name; done
	@install -m 755 $< $@

install-ha: all
	tools/setup/put 755 $(TOP)/sbin ha/csv-ha
	tools/setup/put 644 $(TOP)/lib/csvfs/ha ha/*.py
	ln -sf csv-ha $(TOP)/sbin/csv-ha-domain
	install -d $(sort $(dir $(HA_AGENTS)))
	for agent in $(HA_AGENTS); do ln -sfr $(TOP)/sbin/csv-ha $$agent || exit; done
	install -D -m 644 ha/pacemaker.conf $(HA_DROP_IN)
	$(RELOAD)

uninstall: uninstall-ha
uninstall-ha: may-uninstall
	$(if $(DESTDIR),,sh debian/csvfs-ha.prerm remove)
	rm -f $(TOP)/sbin/csv-ha $(TOP)/sbin/csv-ha-domain $(HA_AGENTS) $(HA_DROP_IN)
	rm -rf $(TOP)/lib/csvfs/ha

help::
	@echo "make install-ha   after make install: the agents for Pacemaker"

.PHONY: install-ha uninstall-ha
