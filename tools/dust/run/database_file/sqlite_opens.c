#include "tools/dust/run/database_file/sqlite_opens.h"

#include <string.h>

#define WINDOW_BYTES 256U /* it divides the size of a page */
#define PARAMETER_BYTES_MAX 8192U
#define UNREADABLE (-1)

struct cursor {
    struct opener_memory memory;
    uint64_t at, end;
    uint64_t window_at;
    unsigned char window[WINDOW_BYTES];
};

static int next_byte(struct cursor *c)
{
    uint64_t window_at = c->at - c->at % WINDOW_BYTES;

    if (c->at >= c->end) {
        return UNREADABLE;
    }
    if (window_at != c->window_at && !c->memory.read(c->memory.ctx, window_at, c->window, WINDOW_BYTES)) {
        c->end = 0;
        return UNREADABLE;
    }
    c->window_at = window_at;
    return c->window[c->at++ - window_at];
}

/* Returns its length. */
static size_t skip_text(struct cursor *c)
{
    size_t n = 0;

    while (next_byte(c) > 0) {
        n++;
    }
    return n;
}

static bool continues_with(struct cursor *c, const char *text)
{
    while (*text != '\0' && next_byte(c) == (unsigned char)*text) {
        text++;
    }
    return *text == '\0';
}

static bool continues_with_name(struct cursor *c, const char *path, const char *suffix)
{
    return continues_with(c, path) && continues_with(c, suffix) && next_byte(c) == '\0';
}

/* https://www.sqlite.org/c3ref/create_filename.html */
static bool is_followed_by_names(struct opener_memory memory, uint64_t address, const char *path)
{
    size_t size = strlen(path) + 1;
    struct cursor c = {.memory = memory, .at = address + size, .end = address + 3 * size + PARAMETER_BYTES_MAX};

    while (skip_text(&c) != 0) { /* a parameter's name */
        skip_text(&c);
    }
    return continues_with_name(&c, path, "-journal") && continues_with_name(&c, path, "-wal");
}

enum opener opener_of(struct opener_memory memory, uint64_t address, const char *path, int flags)
{
    bool writes = (flags & O_ACCMODE) == O_RDWR;
    bool has_flag = (flags & O_NOFOLLOW) != 0;

    if (path[0] != '/' || (flags & NOT_SQLITE_FLAGS) != 0 || !(writes || has_flag)) {
        return OPENER_OTHER;
    }
    if (is_followed_by_names(memory, address, path)) {
        return OPENER_SQLITE;
    }
    if (writes) {
        return has_flag ? OPENER_SQLITE_BY_FLAGS : OPENER_OTHER;
    }
    return (flags & O_CLOEXEC) != 0 ? OPENER_UNCERTAIN : OPENER_OTHER;
}
