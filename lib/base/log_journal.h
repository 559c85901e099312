/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Logging to systemd's journal. csv_log_open() chooses it by itself if standard error leads there. */
#ifndef CSV_LIB_LOG_JOURNAL_H
#define CSV_LIB_LOG_JOURNAL_H

/* Sends each line's text and priority to the journal from now on. False, and no change, if journald does not run. */
bool csv_log_to_journal(void);

#endif
