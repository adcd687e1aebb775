/* textfile - reads the small files that the server's options name. */
#ifndef DUST_TOOLS_HTTP_TEXTFILE_H
#define DUST_TOOLS_HTTP_TEXTFILE_H

#include "tools/dust/http/core/module.h"

/* Returns the file's text, without a UTF-8 byte order mark, for the caller to free. Returns NULL if it cannot, with an
 * error that begins with `flag`. */
char *textfile_read(const char *flag, const char *path, char error[HTTP_ERROR_MAX]);

/* The same, but it refuses a pipe, which can be read only once. */
char *textfile_read_again(const char *flag, const char *path, char error[HTTP_ERROR_MAX]);

/* Do its mode and those of the directories above it let every user read it? */
bool textfile_is_public(const char *path);

#endif
