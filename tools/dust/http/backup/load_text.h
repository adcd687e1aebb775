/* load_text - reads an upload to its end before any of it runs, to see whether it is SQL text at all. */
#ifndef DUST_TOOLS_HTTP_LOAD_TEXT_H
#define DUST_TOOLS_HTTP_LOAD_TEXT_H

#include "tools/dust/common/sql_reader.h"
#include "tools/dust/http/core/module.h"

/* Returns 0 if there is a statement, and all statements are UTF-8 and within the limit. Otherwise it returns an HTTP
 * status, with the cause and the remedy in `error`. `fd` and `limit` are a reader's. */
unsigned load_text_check(int fd, size_t limit, char error[HTTP_ERROR_MAX]);

#endif
