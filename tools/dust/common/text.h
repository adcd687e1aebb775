/* text - prints text that came from a user, a database or another member, so that it cannot control a terminal. */
#ifndef DUST_TOOLS_TEXT_H
#define DUST_TOOLS_TEXT_H

#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>

/* A copy of `n` bytes that is safe to print to `out` as part of one line. The caller frees it. NULL: out of memory.
 *
 * A tab, line feed or carriage return becomes a space. Each byte of any other control character (C0, DEL, C1) becomes
 * \xNN, in a pipe too, because pipes often end at a terminal. Bytes that are not UTF-8 become \xNN as well, except that
 * those from 0xa0 up pass through to a file or a pipe: they are letters in Latin-1. Nothing else changes. */
char *text_printable(const char *text, size_t n, FILE *out);

/* Prints `prefix`, the formatted text as text_printable changes it, and a line feed, with one call. Any thread. */
void text_print_line(FILE *out, const char *prefix, const char *fmt, va_list ap) __attribute__((format(printf, 3, 0)));

/* From now on, lines show `shown` in the place of `part`, which is a temporary name that means nothing to a user. Both must
 * stay valid. Up to 4 pairs apply, in their order. One thread only. */
void text_show_as(const char *part, const char *shown);

/* As text_print_line on stdout, without a prefix. */
void print_line(const char *fmt, ...) __attribute__((format(printf, 1, 2)));

/* Prints a JSON string. Control characters are escaped, and each byte that is not UTF-8 becomes U+FFFD. */
void text_print_json(FILE *out, const char *text, int n);

/* The same on stdout. */
void print_json_text(const char *text, int n);

#endif
