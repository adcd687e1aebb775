#include "tools/dust/http/core/server.h"

#include <stdarg.h>
#include <stdio.h>

void server_log(const struct server *s, const char *format, ...)
{
    char line[2 * HTTP_ERROR_MAX];
    va_list ap;

    va_start(ap, format);
    vsnprintf(line, sizeof line, format, ap);
    va_end(ap);
    s->options.log(line);
}
