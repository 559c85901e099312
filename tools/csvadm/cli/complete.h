/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The part of bash completion that knows the commands. man/csvadm.bash calls it as "csvadm __complete WORD...". */
#ifndef CSV_TOOLS_COMPLETE_H
#define CSV_TOOLS_COMPLETE_H

/*
 * argv[1..] are the words after "csvadm", and the last one is being typed. Prints what that word can become, one
 * candidate on each line. The line ":files" stands for all file names.
 */
void csv_complete(int argc, char **argv);

#endif
