/* progress_line - tells how far long work has come: in one changing line on a terminal, and otherwise in a line of the log
 * every few seconds. Each is for one thread at a time. */
#ifndef DUST_TOOLS_COMMON_PROGRESS_LINE_H
#define DUST_TOOLS_COMMON_PROGRESS_LINE_H

#include <stdbool.h>
#include <stdint.h>

/* Zeros: it is due at once. */
struct progress_line {
    uint64_t next_ms;
    bool is_shown; /* on the terminal */
};

bool progress_has_terminal(void);

/* Is it time for the next line? If so, the caller prints one. */
bool progress_line_is_due(struct progress_line *line);

/* Rewrites the terminal's line. */
void progress_line_draw(struct progress_line *line, const char *text);

/* Call it before printing anything else. */
void progress_line_clear(struct progress_line *line);

/* Work that is measured in bytes. Zeros: there is none, and nothing is shown. */
struct byte_progress {
    const char *what;
    int64_t done, whole; /* the second is 0 if it is not known */
    uint64_t began_ms;
    struct progress_line line;
};

/* Work that is short or small shows nothing. */
void byte_progress_begin(struct byte_progress *p, const char *what, int64_t whole);
void byte_progress_add(struct byte_progress *p, int64_t bytes);
void byte_progress_end(struct byte_progress *p);

/* Shows p->done now, however short the work has been. */
void byte_progress_show(struct byte_progress *p);

#endif
