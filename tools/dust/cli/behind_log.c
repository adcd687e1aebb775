#include "tools/dust/cli/behind_log.h"

#include <stdbool.h>
#include <stddef.h>

#include "tools/dust/cli/checkpoint_status.h"
#include "tools/dust/cli/query.h"
#include "tools/dust/common/complain.h"

static void warn_once(const char *path, const char *text)
{
    static bool has_warned;

    if (!has_warned) {
        has_warned = true;
        log_warning("%s: %s", path, text);
    }
}

/* Warns if the member's log may have commits that this connection does not see. */
int behind_log_warn(sqlite3 *db, const char *path)
{
    bool has_caught_up;
    char *text;

    if (is_checkpoint_only(db)) {
        warn_once(path, "the log may have later commits. To get them, run this as a user who may write to the member, "
                        "or stop it and run `dust recover`");
        return EXIT_OK;
    }
    has_caught_up = one_int(db, "SELECT dust_status('caught_up')", 0) != 0;
    text = one_text(db, "SELECT dust_status('behind_log')", NULL);
    if (text == NULL) {
        return EXIT_OK;
    }
    warn_once(path, text);
    sqlite3_free(text);
    return has_caught_up ? EXIT_OK : EXIT_INCOMPLETE;
}
