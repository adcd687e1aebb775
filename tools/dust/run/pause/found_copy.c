#include "tools/dust/run/pause/found_copy.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>

#include "raft/identity/label.h"
#include "raft/identity/member.h"
#include "raft/identity/owning_member.h"
#include "tools/dust/cli/connect.h"
#include "tools/dust/cli/flags.h"
#include "tools/dust/cli/query.h"
#include "tools/dust/cli/ready.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/member_path.h"
#include "tools/dust/restore/restored.h"
#include "tools/dust/run/pause/copied_log.h"
#include "tools/dust/run/pause/hand_out.h"
#include "tools/dust/run/pause/paused_directory.h"
#include "vfs/util/fd.h"
#include "vfs/util/file_tests.h"

static struct vid labelled_cluster; /* whose databases the directory had, without a member */
static bool had_plain_database;     /* before the join */

/* ---- with an outside record ---- */

const char *found_copy_own_address(const struct request *r)
{
    const char *advertised = flags_given(r, "--advertise");

    advertised = advertised != NULL ? advertised : getenv("DUST_ADVERTISE");
    return advertised != NULL ? advertised : r->bind;
}

static bool stop_at_database(void *is_found, const char *path, bool is_state_directory)
{
    *(bool *)is_found = !is_state_directory && paused_is_database(path);
    return !*(bool *)is_found;
}

/* A backup has a database, unless the application has none. Other files alone are what the operator has left of a former member. */
static bool has_data(const char *directory, const struct outside_record *record)
{
    bool has_database = false;

    if (!record->has_databases) {
        return paused_has_files(directory, false);
    }
    paused_visit(directory, stop_at_database, &has_database);
    return has_database;
}

static bool has_backup_without_state(const struct request *r, const char *first, const struct outside_record *record)
{
    const char *address = found_copy_own_address(r);
    bool joins_others = r->join != NULL && (address == NULL || strcmp(r->join, address) != 0);
    char other[REAL_PATH_SIZE];

    /* `dust restore` and `dust recover` fill a directory for a new cluster. */
    if (!has_marks(first, false) && restored_read_origin(first, (uint8_t[ORIGIN_SIZE]){0})) {
        return false;
    }

    /* A cluster of one is given up for another cluster. */
    if (record->peers.others[0] == '\0' && joins_others) {
        return false;
    }

    /* The directory now has a member with another first database. */
    if (members_in_directory(r->data, other) != 0 && file_exists(DATA_FILE(other, DATA_MEMBER))) {
        return false;
    }
    return has_data(r->data, record);
}

enum put_back found_copy_judge(const struct request *r, const char *first, struct outside_record *record)
{
    enum put_back found = ready_host_pid(first) == 0 ? put_back_judge(first, record) : PUT_BACK_NONE;

    return found == PUT_BACK_NO_STATE && !has_backup_without_state(r, first, record) ? PUT_BACK_NONE : found;
}

/* ---- without one ---- */

/* Stops at a database whose label leads to no member. */
static bool note_label(void *unused, const char *path, bool is_state_directory)
{
    char database[PAUSE_PATH_SIZE], first[REAL_PATH_SIZE];
    struct label label;

    (void)unused;
    if (!is_state_directory || label_load(path, &label, NULL) != DUST_OK) {
        return true;
    }
    snprintf(database, sizeof database, "%.*s", (int)(strlen(path) - strlen(DATA_SUFFIX)), path);
    if (is_directory_member(first_database(database, first)) && !is_member(first)) {
        labelled_cluster = label.cluster;
    }
    return vid_none(&labelled_cluster);
}

/* A backup that lacks the hidden files still shows by its labels. Only the join tells whether they are that cluster's, and it must find
 * plain files, which it leaves alone. */
static void prepare_join(const char *directory)
{
    paused_visit(directory, note_label, NULL);
    if (!vid_none(&labelled_cluster)) {
        paused_strip_labels(directory, &NO_RESUME_REQUEST);
    }
    paused_visit(directory, stop_at_database, &had_plain_database);
}

static bool has_file_at_clusters_name(sqlite3 *member)
{
    sqlite3_stmt *row = NULL;
    bool is_found = false;

    sqlite3_prepare_v2(member, "SELECT path " APPLICATIONS_DATABASES, -1, &row, NULL);
    while (!is_found && sqlite3_step(row) == SQLITE_ROW) {
        const char *path = (const char *)sqlite3_column_text(row, 0);

        is_found = !label_exists(path) && file_bytes(path) > 0;
    }
    sqlite3_finalize(row);
    return is_found;
}

/* A new machine may come with the databases of a fresh installation. But where a member was, they are what the operator has put back. */
static bool has_databases_where_member_was(const char *first)
{
    sqlite3 *member = NULL;
    bool is_so = open_to_hold(first, false, &member) == SQLITE_OK &&
                 sqlite3_exec(member, STALE, NULL, NULL, NULL) == SQLITE_OK &&
                 one_int(member, "SELECT value FROM temp.dust_status WHERE name = 'replaced'", 0) != 0 &&
                 has_file_at_clusters_name(member);

    sqlite3_close(member);
    return is_so;
}

bool found_copy_is_of_joined_cluster(const char *first)
{
    struct member self;

    if (member_load(DATA_DIR(first), &self, NULL) == DUST_OK && vid_equal(&self.cluster, &labelled_cluster)) {
        return true;
    }
    return had_plain_database && has_databases_where_member_was(first);
}

static int flush(const char *directory, struct err *e)
{
    int fd = open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    int rv = fd >= 0 && syncfs(fd) == 0 ? DUST_OK : err_sys(e, errno, "cannot flush %s", directory);

    fd_close(fd);
    return rv;
}

int found_copy_prepare_start(const struct request *r, const char *first, struct err *e)
{
    struct member self;

    if (r->join != NULL && !is_member(first)) {
        prepare_join(r->data);
    }
    if (member_load(DATA_DIR(first), &self, NULL) != DUST_OK || ready_host_pid(first) != 0) {
        return DUST_OK;
    }
    copied_log_discard(first);
    if (pause_record_exists(first) || !file_exists(DATA_FILE(first, LEFT_RECORD)) ||
        !put_back_has_copied_files(first)) {
        return DUST_OK;
    }

    /* The others may refuse this copy, but by then its log may have their entries too. */
    if (!member_is_alone(&self) && put_back_has_one_state(first)) {
        copied_log_stage(r->data, first, &NO_RESUME_REQUEST);
    }

    /* cp and tar flush nothing. A power cut must not take away the state on which the member makes its commits. */
    return flush(r->data, e);
}

/* ---- its log ---- */

static bool has_only_log_of_copy(const char *first, bool was_running)
{
    struct outside_record outside;
    enum put_back found = put_back_judge(first, &outside);
    bool is_own = pause_record_exists(first) && !put_back_has_copied_files(first);

    if (is_own || hand_out_is_marked(first)) {
        return false;
    }
    if (found == PUT_BACK_WHOLE) {
        return true;
    }

    /* A copy from just before a pause has the member's own mark. But a restore that has removed the pause's files has removed the rest. */
    return (found == PUT_BACK_NONE || was_running) && put_back_has_one_state(first);
}

void found_copy_replay_log(
    const char *directory, const char *first, bool was_running, const struct resume_request *request)
{
    /* A copy that the others have refused was staged before it ran. */
    if (pause_state_is_refused(first)) {
        copied_log_put_in_place(directory, first);
    } else if (has_only_log_of_copy(first, was_running)) {
        copied_log_stage(directory, first, request);
        copied_log_put_in_place(directory, first);
    }
}

/* Stops at a database that has a page store. */
static bool check_unused(void *error, const char *path, bool is_state_directory)
{
    if (!is_state_directory || !file_exists(DATA_IN(path, DATA_PAGES))) {
        return true;
    }
    err_set(error, DUST_REFUSED,
        "dust's log was overwritten or deleted after an unclean stop, and %.*s may lack commits that only that log had",
        (int)(strlen(path) - strlen(DATA_SUFFIX)), path);
    return false;
}

int found_copy_check_unused(const char *directory, struct err *e)
{
    e->code = DUST_OK;
    paused_visit(directory, check_unused, e);
    if (e->code != DUST_OK) {
        err_add(e, ". To take the directory as it is, run `dust resume %s`", directory);
    }
    return e->code;
}
