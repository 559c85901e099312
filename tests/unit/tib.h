/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef CSV_TESTS_TIB_H
#define CSV_TESTS_TIB_H

/* Bytes, for devices in memory.  ThreadSanitizer leaves a program too little address space for some real ones. */
#ifdef __SANITIZE_THREAD__
#define TEST_TIB (1ull << 37)
#else
#define TEST_TIB (1ull << 40)
#endif

#endif
