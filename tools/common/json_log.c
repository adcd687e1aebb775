#include "tools/common/json_log.h"

#include <stdio.h>
#include <string.h>
#include <time.h>

#include "tools/common/text.h"

static bool is_on;

/* The buffer makes one write of a line, so the lines of several processes do not mix. */
void json_log_turn_on(void)
{
    static char buffer[BUFSIZ];

    is_on = true;
    setvbuf(stderr, buffer, _IOLBF, sizeof buffer);
}

bool json_log_is_on(void)
{
    return is_on;
}

static bool skip(const char **text, const char *prefix)
{
    bool found = strncmp(*text, prefix, strlen(prefix)) == 0;

    *text += found ? strlen(prefix) : 0;
    return found;
}

/* An archiver puts its target before the level. */
static const char *take_level(const char **text, bool is_error)
{
    bool of_archive = strncmp(*text, "archive ", strlen("archive ")) == 0;

    if (skip(text, "error: ") || (of_archive && strstr(*text, ": error: ") != NULL)) {
        return "error";
    }
    if (skip(text, "warning: ") || (of_archive && strstr(*text, ": warning: ") != NULL)) {
        return "warning";
    }
    return is_error ? "error" : "info";
}

void json_log_print(const char *text, bool is_error)
{
    const char *level = take_level(&text, is_error);
    struct timespec now;
    char seconds[32];
    struct tm tm;

    skip(&text, "dust: ");
    clock_gettime(CLOCK_REALTIME, &now);
    strftime(seconds, sizeof seconds, "%Y-%m-%dT%H:%M:%S", gmtime_r(&now.tv_sec, &tm));
    flockfile(stderr);
    fprintf(
        stderr, "{\"time\": \"%s.%03ldZ\", \"level\": \"%s\", \"message\": ", seconds, now.tv_nsec / 1000000, level);
    text_print_json(stderr, text, (int)strlen(text));
    fputs("}\n", stderr);
    funlockfile(stderr);
}
