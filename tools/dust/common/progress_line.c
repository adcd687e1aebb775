#include "tools/dust/common/progress_line.h"

#include <stdio.h>
#include <unistd.h>

#include "tools/dust/common/json_log.h"
#include "vfs/util/clock.h"

#define TERMINAL_EVERY_MS 100U
#define LOG_EVERY_MS 5000U
#define QUIET_MS 2000U
#define QUIET_BYTES 4000000 /* work that is slow with less is waiting for something else */

bool progress_has_terminal(void)
{
    return isatty(STDERR_FILENO) && !json_log_is_on();
}

bool progress_line_is_due(struct progress_line *line)
{
    uint64_t now_ms = clock_ms();

    if (now_ms < line->next_ms) {
        return false;
    }
    line->next_ms = now_ms + (progress_has_terminal() ? TERMINAL_EVERY_MS : LOG_EVERY_MS);
    return true;
}

void progress_line_draw(struct progress_line *line, const char *text)
{
    fprintf(stderr, "%s\033[K\r", text); /* the cursor waits where the next output belongs */
    fflush(stderr);
    line->is_shown = true;
}

void progress_line_clear(struct progress_line *line)
{
    if (line->is_shown) {
        fputs("\033[K", stderr);
        fflush(stderr);
        *line = (struct progress_line){.next_ms = 0};
    }
}

void byte_progress_begin(struct byte_progress *p, const char *what, int64_t whole)
{
    uint64_t now_ms = clock_ms();

    *p = (struct byte_progress){.what = what, .whole = whole, .began_ms = now_ms, .line.next_ms = now_ms + QUIET_MS};
}

void byte_progress_show(struct byte_progress *p)
{
    char share[64] = "", text[256];

    if (p->whole > 0 && p->done <= p->whole) {
        snprintf(share, sizeof share, " of %.1f MB (%d %%)", (double)p->whole / 1e6, (int)(p->done * 100 / p->whole));
    }
    snprintf(text, sizeof text, "%s: %.1f MB%s, %u s", p->what, (double)p->done / 1e6, share,
        (unsigned)((clock_ms() - p->began_ms) / 1000));
    if (progress_has_terminal()) {
        progress_line_draw(&p->line, text);
    } else {
        log_notice("%s", text);
    }
}

void byte_progress_add(struct byte_progress *p, int64_t bytes)
{
    p->done += bytes;
    if (p->what != NULL && p->done >= QUIET_BYTES && progress_line_is_due(&p->line)) {
        byte_progress_show(p);
    }
}

void byte_progress_end(struct byte_progress *p)
{
    progress_line_clear(&p->line);
    p->what = NULL;
}
