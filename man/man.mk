# SPDX-License-Identifier: GPL-2.0-or-later
# The man pages and bash completion. Without scdoc, `make` and `make install` leave the pages out.

MAN_SRC    := $(wildcard man/*.scd)
MAN_PAGES  := $(MAN_SRC:man/%.scd=$(BUILD)/man/%)
# NAME:PAGE for the programs that share a page of section 8.
MAN_LINKS  := mount.fuse.csvfs:mount.csvfs umount.fuse.csvfs:mount.csvfs csv-dlm-space:csv-dlm-fence \
              csv-vm-parse:csv-vm-exec csv-vm-direct:csv-vm-exec fence_csvfs:csv-ha csv-ha-domain:csv-ha
HAVE_SCDOC := $(shell command -v scdoc)
MANDIR      = $(DESTDIR)$(PREFIX)/share/man
COMPLETION  = $(DESTDIR)$(PREFIX)/share/bash-completion/completions/csvadm

man: $(MAN_PAGES)
all: $(if $(VARIANT),,$(if $(HAVE_SCDOC),man))

$(MAN_PAGES) &: man/generate man/json-keys include/csv/err.h $(MAN_SRC) $(wildcard docs/*.md) $(BUILD)/bin/csvadm
	@mkdir -p $(BUILD)/man
	@echo "  MAN   $(BUILD)/man"
	@man/generate $(BUILD)/bin/csvadm $(BUILD)/man $(MAN_SRC)

install: install-man
install-man: all
	install -D -m 644 man/csvadm.bash $(COMPLETION)
ifneq ($(HAVE_SCDOC),)
	install -D -m 644 -t $(MANDIR)/man5 $(filter %.5,$(MAN_PAGES))
	install -D -m 644 -t $(MANDIR)/man8 $(filter %.8,$(MAN_PAGES))
	for link in $(MAN_LINKS); do ln -sf $${link#*:}.8 $(MANDIR)/man8/$${link%:*}.8 || exit; done
else
	@echo "scdoc is not installed, so the man pages are left out" >&2
endif

uninstall: uninstall-man
uninstall-man:
	rm -f $(COMPLETION) $(foreach page,$(notdir $(MAN_PAGES)),$(MANDIR)/man$(subst .,,$(suffix $(page)))/$(page))
	for link in $(MAN_LINKS); do rm -f $(MANDIR)/man8/$${link%:*}.8; done

help::
	@echo "make man          only the man pages, into build/man (needs scdoc)"

.PHONY: man install-man uninstall-man
