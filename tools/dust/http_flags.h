/* http_flags - the flags of `dust serve` that configure its HTTP server, and their variables. */
#ifndef DUST_TOOLS_HTTP_FLAGS_H
#define DUST_TOOLS_HTTP_FLAGS_H

#include <stdio.h>

#include "tools/http/core/module.h"

struct http_flag;

/* The flag whose name is the first `n` bytes of `name`, or NULL. */
const struct http_flag *http_flags_find(const char *name, size_t n);

/* What its value is called in the help, or NULL if it needs none. */
const char *http_flags_argument(const struct http_flag *flag);

/* Notes a value from the command line. It must stay valid. */
void http_flags_set(const struct http_flag *flag, const char *value);

/* Fills in *o from the flags, their variables and the defaults. o->listen is NULL if there is to be no server. Returns
 * EXIT_OK, or prints an error and returns its exit code. */
int http_flags_finish(struct http_options *o);

void http_flags_help(FILE *out);

#endif
