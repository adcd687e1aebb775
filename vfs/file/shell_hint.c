/* See shell_hint.h. */
#include "vfs/file/shell_hint.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "vfs/file/file.h"
#include "vfs/util/clock.h"

/* A statement that fails while it is compiled never reaches the statement hook. Its retries are recognised by following
 * each other sooner than this. */
#define RETRY_WITHIN_MS 2000

static bool is_shell(void)
{
    return strcmp(program_invocation_short_name, "sqlite3") == 0;
}

static bool is_interactive_shell(void)
{
    return is_shell() && isatty(STDIN_FILENO) && isatty(STDERR_FILENO);
}

void shell_hint_no_majority(struct dfile *f)
{
    uint64_t now_ms = clock_ms();
    bool is_retry = f->hinted_ms != 0 && now_ms - f->hinted_ms < RETRY_WITHIN_MS;
    char hex[VID_HEX_SIZE];
    struct err hint;

    f->hinted_ms = now_ms;
    if (is_retry || !is_interactive_shell()) {
        return;
    }
    err_set(&hint, DUST_NOLEADER,
        "dust: this member cannot reach a majority of the voters. A member runs only while its file is open, so open "
        "the others again, or run `dust serve FILE` for each.");
    if (f->last.code == DUST_UNKNOWN && !vid_none(&f->unknown)) {
        err_add(&hint, " This write may then still commit: check with SELECT dust_outcome('%s') before you repeat it.",
            vid_hex(&f->unknown, hex));
    }
    (void)dprintf(STDERR_FILENO, "%s\n", hint.text);
}

void shell_hint_failed_commit(const struct dfile *f, const char *sql)
{
    /* A statement that is typed or comes from a script has a semicolon. */
    if (is_shell() && strcmp(sql, "COMMIT") == 0) {
        (void)dprintf(
            STDERR_FILENO, "dust: the commit failed: %s\n", f->has_failed ? f->last.text : "roll back and retry");
    }
}
