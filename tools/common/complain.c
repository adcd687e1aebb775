#include "tools/common/complain.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "tools/common/text.h"

int complain(int code, const char *fmt, ...)
{
    va_list ap;

    va_start(ap, fmt);
    fflush(stdout);
    text_print_line(stderr, "dust: ", fmt, ap);
    va_end(ap);
    return code;
}

void strip_extension_prefix(char *text)
{
    static const char prefix[] = "automatic extension loading failed: ";

    while (text != NULL && (text = strstr(text, prefix)) != NULL) {
        const char *rest = text + strlen(prefix);

        memmove(text, rest, strlen(rest) + 1);
    }
}

void log_event(const char *fmt, ...)
{
    char line[10000], when[32] = "", *printable;
    va_list ap;
    size_t n;

    if (getenv("JOURNAL_STREAM") == NULL) {
        time_t now = time(NULL);
        struct tm tm;

        gmtime_r(&now, &tm);
        strftime(when, sizeof when, "%Y-%m-%dT%H:%M:%SZ ", &tm);
    }
    n = (size_t)snprintf(line, sizeof line - 1, "%s", when);
    va_start(ap, fmt);
    vsnprintf(line + n, sizeof line - 1 - n, fmt, ap);
    va_end(ap);
    strip_extension_prefix(line);
    printable = text_printable(line, strlen(line), stderr);
    fprintf(stderr, "%s\n", printable != NULL ? printable : "out of memory");
    free(printable);
}

void log_line(const char *line)
{
    log_event("%s", line);
}
