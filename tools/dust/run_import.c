#include "tools/dust/run_import.h"

#include <poll.h>
#include <stdlib.h>
#include <string.h>

#include "tools/common/complain.h"
#include "tools/common/first_database.h"
#include "tools/common/importable.h"
#include "tools/common/member_path.h"
#include "tools/dust/connect.h"
#include "tools/dust/import.h"
#include "tools/dust/query.h"
#include "tools/dust/recovered.h"
#include "tools/dust/restored.h"
#include "tools/run/databases.h"
#include "tools/run/shared_member.h"
#include "vfs/util/clock.h"
#include "vfs/util/typed.h"

#define LOOK_MS 50
#define FORMING_MS 2000U /* in a new cluster, for the machine that has files to begin its next import */
#define STALLED_MS 30000U

static void note_candidate(void *is_due, const char *path, bool may_create)
{
    (void)may_create;
    *(bool *)is_due = *(bool *)is_due || is_importable(path);
}

bool run_import_is_due(void)
{
    bool is_due = false;

    if (shared_member_has_several()) {
        databases_find_files(getenv("DUST_DB"), note_candidate, &is_due);
    }
    return is_due || (shared_member() != NULL && restored_were_found(shared_member()));
}

static void import_found(void *im, const char *path, bool may_create)
{
    (void)may_create;
    import_file(im, path);
}

static void log_to_stderr(const char *line)
{
    complain(EXIT_OK, "%s", line);
}

int run_import_prepare(const struct request *r)
{
    const char *patterns = shared_member_has_several() ? getenv("DUST_DB") : NULL;

    return shared_member() != NULL ? recovered_prepare(r, shared_member(), patterns, log_to_stderr) : EXIT_OK;
}

/* Until it succeeds, nobody can join. */
static bool import_recovered(void)
{
    static struct err logged;
    struct err e;

    if (shared_member() == NULL || !restored_were_found(shared_member()) ||
        restored_import(shared_member(), log_to_stderr, &e) == DUST_OK) {
        return true;
    }
    if (strcmp(e.text, logged.text) != 0) {
        logged = e;
        complain(EXIT_OK, "error: %s", e.text);
    }
    return false;
}

bool run_import(void)
{
    char first[REAL_PATH_SIZE];
    struct import im = {.log = log_to_stderr};

    if (!import_recovered()) {
        return false;
    }
    if (shared_member_has_several()) {
        im.first = first_database(shared_member(), first);
        databases_find_files(getenv("DUST_DB"), import_found, &im);
    }
    return !im.is_postponed;
}

/* Nobody can tell whether another member is about to import a file. If one comes later than this waits, its import is
 * refused, and the file stays as it is. */
void run_import_await_others(void)
{
    uint64_t quiet_ms = typed_is_blank(getenv("DUST_BOOTSTRAP_EXPECT")) ? 0 : FORMING_MS, changed_ms = clock_ms();
    int64_t progress = -1;
    sqlite3 *db = NULL;

    if (!shared_member_has_several() || typed_is_blank(getenv("DUST_JOIN"))) {
        return;
    }
    for (bool goes_on = open_to_hold(shared_member(), false, &db) == SQLITE_OK; goes_on;) {
        int64_t now = one_int(db, "SELECT count(*) + count(head) FROM temp.dust_databases", 0);
        bool is_arriving =
            one_int(db, "SELECT count(*) FROM temp.dust_databases WHERE state IN ('importing', 'catching up')", 0) != 0;

        changed_ms = now != progress ? clock_ms() : changed_ms;
        progress = now;
        goes_on = clock_ms() - changed_ms < (is_arriving ? STALLED_MS : quiet_ms);
        poll(NULL, 0, goes_on ? LOOK_MS : 0);
    }
    sqlite3_close(db);
}
