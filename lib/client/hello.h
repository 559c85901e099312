/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Further bits of csv_msg_hello.watched.  A csvlockd of the first release only tests that field for 0. */
#ifndef CSV_LIB_HELLO_H
#define CSV_LIB_HELLO_H

#define CSV_HELLO_WAITS 2u /* this csvfs makes an incoming VM's swtpm wait for the commit */
#define CSV_HELLO_STRANGERS 4u /* it sets csv_msg_handle.stranger */

#endif
