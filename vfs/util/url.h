/* url - the parts of an archive's URL that both the command and the archive's library read. No state; any thread. */
#ifndef DUST_VFS_UTIL_URL_H
#define DUST_VFS_UTIL_URL_H

#include <stdbool.h>
#include <stddef.h>

/* Copies `len` bytes of a URL, and decodes each %XX. Returns false if they do not fit, or include a NUL. */
bool url_decode(const char *text, size_t len, char *out, size_t size);

/* Copies the full path of a file:// URL. Returns false for any other URL, or if the path does not fit. */
bool url_local_path(const char *url, char *out, size_t size);

#endif
