#include "tools/dust/common/json_log.h"

#include <stdio.h>
#include <string.h>
#include <time.h>

#include "tools/dust/common/text.h"
#include "vfs/util/wall_clock.h"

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

void json_log_print(const char *prefix, enum log_level level, const char *text)
{
    static const char *const names[] = {"info", "warning", "error"};
    struct timespec now;
    char when[TIME_TEXT_SIZE];

    text += strncmp(text, "dust: ", strlen("dust: ")) == 0 ? strlen("dust: ") : 0;
    clock_gettime(CLOCK_REALTIME, &now);
    utc_text(now.tv_sec, (uint64_t)now.tv_nsec, 3, when);
    flockfile(stderr);
    fprintf(stderr, "%s{\"time\": \"%s\", \"level\": \"%s\", \"message\": ", prefix, when, names[level]);
    text_print_json(stderr, text, (int)strlen(text));
    fputs("}\n", stderr);
    funlockfile(stderr);
}
