/* pasted - what comes along when a value is pasted, or read from an environment file. */
#ifndef DUST_TOOLS_DUST_PASTED_H
#define DUST_TOOLS_DUST_PASTED_H

#include "tools/dust/cli/flag_table.h"

/* Removes a byte order mark and a line ending. Unless they can be a part of the value, it also removes white space and enclosing
 * quotes. The name of an existing file stays as it is. Returns the new start, and sets *n to the new length. */
const char *pasted_trim(const char *text, enum flag_syntax syntax, size_t *n);

/* Does the text begin with a URL, and go on with another that is not one of its parameters? */
bool pasted_has_two_urls(const char *text);

#endif
