#include "tools/dust/run/view/data_opens.h"

#include <errno.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "tools/dust/common/complain.h"
#include "tools/dust/common/processes.h"
#include "tools/dust/run/database_file/names.h"
#include "tools/dust/run/view/rights.h"
#include "tools/dust/run/view/uri_parameters.h"
#include "vfs/paths/data_scope.h"
#include "vfs/paths/refusals.h"

#define MISSED_MAX 64U

/* The hashes of the paths that SQLite has opened unnoticed. They outlast a run of the program. */
static _Atomic uint64_t missed[MISSED_MAX];
static atomic_uint n_missed;

static bool was_missed(const char *path)
{
    uint64_t hash = names_hash(path);

    for (unsigned i = 0; i < MISSED_MAX; i++) {
        if (missed[i] == hash) {
            return true;
        }
    }
    return false;
}

static bool is_empty_or_has_header(const char *path)
{
    struct stat st;

    return lstat(path, &st) == 0 && S_ISREG(st.st_mode) && (st.st_size == 0 || names_is_plain_database(path));
}

bool data_opens_make_database(const struct caller *c, uint64_t address, int flags, enum opener opener, const char *path)
{
    if (!data_scope_has(path) || (flags & O_EXCL) != 0 || opener == OPENER_UNCERTAIN) {
        return false;
    }

    /* Lock files are opened with the same flags, so only the header makes it certain. */
    if (opener == OPENER_SQLITE_BY_FLAGS && !was_missed(path)) {
        return names_is_plain_database(path) && access(path, W_OK) == 0;
    }
    if (opener == OPENER_SQLITE && uri_parameters_say_immutable(c, address)) {
        return false;
    }
    return access(path, F_OK) != 0 || (is_empty_or_has_header(path) && access(path, W_OK) == 0);
}

/* Refuses SQLite's open of a journal beside a plain file under --data, because its commit would not be replicated. */
int64_t data_opens_refuse_journal(struct view_table *list, const struct caller *c, const char *journal, int flags)
{
    int length = (int)names_without_journal(journal);
    char path[PATH_SIZE];

    snprintf(path, sizeof path, "%.*s", length, journal);
    if (!caller_may_write(c, path, false)) {
        return ANSWER_PASS;
    }

    /* Only an open with SQLite's flags can be recognised next time. The program is stopped once for each path, so that this cannot
     * become a loop of restarts. */
    if ((flags & O_NOFOLLOW) != 0 && names_keeps_database(NULL, path) && is_empty_or_has_header(path) &&
        !was_missed(path)) {
        missed[n_missed++ % MISSED_MAX] = names_hash(path);
        log_notice("stopping the program, because it has opened %s in a way that dust did not take for SQLite's. dust "
                   "will try to serve that file as a database",
            path);
        list->settings.stop_program(list->settings.ctx);
        return -EPERM;
    }
    refusals_note(REFUSAL_UNKNOWN_SQLITE, path);
    if (view_table_is_new_warning(list, path)) {
        log_notice(PLAIN_FILE_WRITTEN PLAIN_FILE_REMEDY, length, journal);
    }
    return -EPERM;
}

void data_opens_note_view(const struct caller *c)
{
    char who[PROCESS_COMMAND_SIZE];

    if (data_scope_is_set()) {
        process_command(caller_process(c), who);
        refusals_note(NOTE_VIEW, who);
    }
}
