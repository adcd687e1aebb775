#include "tools/dust/run/pause/left_databases.h"

#include <errno.h>
#include <poll.h>
#include <stdatomic.h>

#include "raft/databases/last_stop.h"
#include "raft/databases/vacated.h"
#include "raft/identity/label.h"
#include "raft/identity/member.h"
#include "raft/util/smallfile.h"
#include "tools/dust/cli/connect.h"
#include "tools/dust/cli/query.h"
#include "tools/dust/cli/ready.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/member_path.h"
#include "tools/dust/common/put_back.h"
#include "tools/dust/run/database_file/names.h"
#include "tools/dust/run/pause/hand_out.h"
#include "tools/dust/run/pause/record_keeper.h"
#include "vfs/disk/unmark.h"
#include "vfs/util/clock.h"
#include "vfs/util/file_tests.h"
#include "vfs/util/thread.h"

#define LOOK_MS 50
#define EVERY_MS 5000U
#define MS_FOR_EACH_DATABASE 5U

static struct {
    struct paused_directory list;
    uint64_t saved_sum;
    pthread_t thread;
    atomic_bool is_on;
} keeper;

static void name_directory(struct paused_directory *p, const char *first)
{
    *p = (struct paused_directory){.request = NO_RESUME_REQUEST};
    snprintf(p->first, sizeof p->first, "%s", first);
    names_directory_of(first, p->path);
}

static struct file_facts inspect(const struct paused_directory *p, const struct paused_database *d)
{
    return unmark_inspect(sqlite3_vfs_find("unix"), OWN_PATH(p, d, ""));
}

/* ---- keeping the list ---- */

/* It is 0 unless the file is that database's own. */
static uint64_t read_counter(const struct paused_directory *p, const struct paused_database *d)
{
    struct file_facts file = inspect(p, d);
    struct label label;

    /* A checkpoint that is under way may be rolled back. */
    if (file.kind != FILE_MARKED || paused_has_journal(p, d)) {
        return 0;
    }

    /* After a rename, the name's former database may not have left yet. */
    if (label_load(OWN_PATH(p, d, DATA_SUFFIX), &label, NULL) != DUST_OK || label.id != d->id) {
        return 0;
    }
    return header_change_counter(file.header);
}

/* Reads the counters, and saves the list if it has changed. Returns whether the saved list is this one. */
static bool save(struct paused_directory *p)
{
    uint64_t sum =
        names_hash(p->record.peers.others) + p->record.peers.others_have_majority + 2 * (uint64_t)p->record.is_flushed;

    for (struct paused_database *d = p->record.databases; d < p->record.databases + p->record.n_databases; d++) {
        d->index = read_counter(p, d);
        sum += (names_hash(d->name) + 1) * (2 * d->id + 1) * (2 * d->index + 1);
    }
    if (pause_record_exists(p->first)) {
        return false;
    }
    if (sum == keeper.saved_sum && file_exists(DATA_FILE(p->first, LEFT_RECORD))) {
        return true;
    }
    if (pause_record_save_as(p->first, LEFT_RECORD, &p->record, NULL) != DUST_OK) {
        return false;
    }
    keeper.saved_sum = sum;
    return true;
}

/* Returns as vacated_begin does. A list that has missed drops and renames must not come into force again. */
static int64_t begin_list(const char *first)
{
    if (!vacated_is_kept(first) && unlink(DATA_FILE(first, LEFT_RECORD)) == 0 &&
        folder_flush(DATA_DIR(first), NULL) != DUST_OK) {
        return -1;
    }
    return vacated_begin(first);
}

static bool list_databases(struct paused_directory *p)
{
    bool is_open = open_to_hold(p->first, false, &p->member) == SQLITE_OK &&
                   sqlite3_exec(p->member, STALE, NULL, NULL, NULL) == SQLITE_OK;
    bool is_listed = is_open && hand_out_begin_record(p, false) == DUST_OK;

    if (is_open) {
        record_keeper_look(p->member);
    }
    sqlite3_close(p->member);
    p->member = NULL;
    return is_listed;
}

/* Opening a member that has stopped would start it. */
static void look(struct paused_directory *p)
{
    int64_t vacated_length;

    if (pause_record_exists(p->first) || ready_host_pid(p->first) == 0) {
        return;
    }
    vacated_length = begin_list(p->first);
    if (vacated_length >= 0 && list_databases(p) && save(p)) {
        vacated_clear(p->first, vacated_length);
    }
}

static void *keep(void *unused)
{
    for (uint64_t next_ms = 0; keeper.is_on; poll(NULL, 0, LOOK_MS)) {
        if (clock_ms() >= next_ms) {
            look(&keeper.list);
            next_ms = clock_ms() + EVERY_MS + MS_FOR_EACH_DATABASE * keeper.list.record.n_databases;
        }
    }
    look(&keeper.list);
    return unused;
}

void left_databases_start(const char *first, const char *replicated, bool archives)
{
    name_directory(&keeper.list, first);
    record_keeper_start(keeper.list.first, replicated, archives);
    keeper.is_on = true;
    if (thread_begin(&keeper.thread, keep, NULL) != 0) {
        keeper.is_on = false;
    }
}

void left_databases_stop(void)
{
    if (atomic_exchange(&keeper.is_on, false)) {
        pthread_join(keeper.thread, NULL);
    }
}

void left_databases_finish(void)
{
    if (keeper.is_on) {
        return;
    }
    if (keeper.list.record.n_databases != 0 && is_member(keeper.list.first)) {
        keeper.list.record.is_flushed = true; /* here it says that the list is final */
        (void)save(&keeper.list);
    }
    record_keeper_finish();
}

/* ---- at the start ---- */

static bool is_in_force(const struct paused_directory *p, const struct paused_database *d)
{
    return d->index != 0 && !vacated_has(p->first, d->id);
}

static bool is_replaced(const struct paused_directory *p, const struct paused_database *d)
{
    struct file_facts file = inspect(p, d);
    struct member self;
    struct label label;
    bool has_label;

    if (!is_in_force(p, d)) {
        return false;
    }

    /* A volume that is not mounted looks like a deletion, so after a crash that alone proves nothing. */
    if (!file_exists(OWN_PATH(p, d, DATA_SUFFIX)) && (file.kind == FILE_MARKED || p->record.is_flushed)) {
        return true;
    }
    if (file.kind != FILE_MARKED) {
        return file.kind == FILE_PLAIN && !file.is_blank;
    }
    has_label = label_load(OWN_PATH(p, d, DATA_SUFFIX), &label, NULL) == DUST_OK;

    /* The ids and counters of another cluster say nothing about this one's. */
    if (has_label && member_load(DATA_DIR(p->first), &self, NULL) == DUST_OK &&
        !vid_equal(&label.cluster, &self.cluster)) {
        return true;
    }
    if (has_label && label.id != d->id) {
        return label.id < d->id;
    }
    return header_change_counter(file.header) < d->index;
}

/* A cluster of one has nothing from which it could fill an emptied directory. */
static bool has_changed(const struct paused_directory *p, bool is_alone)
{
    bool has_had_any = false;

    for (const struct paused_database *d = p->record.databases; d < p->record.databases + p->record.n_databases; d++) {
        if (is_replaced(p, d)) {
            return true;
        }
        has_had_any = has_had_any || is_in_force(p, d);
    }
    return is_alone && has_had_any && !paused_has_files(p->path, false);
}

/* Only a final list can do without the record of drops and renames. */
static bool load_list(struct paused_directory *p)
{
    return pause_record_load_from(p->first, LEFT_RECORD, &p->record, NULL) == DUST_OK &&
           (p->record.is_flushed || vacated_is_kept(p->first));
}

/* Members may swap addresses, and a directory may be copied to a new machine. But a copy at another member's address is that
 * member's backup. */
static bool is_copy_at_other_address(const struct paused_directory *p, const char *address)
{
    char others[PAUSE_TEXT_SIZE + 2], own[PAUSE_TEXT_SIZE + 2];

    snprintf(others, sizeof others, ",%s,", p->record.peers.others);
    snprintf(own, sizeof own, ",%s,", address != NULL ? address : "?");
    return strstr(others, own) != NULL && pause_record_is_copy(p->first, LEFT_RECORD, &p->record);
}

/* A record without its stamp makes the state count as lost (lost_state.h). */
static void give_state_up(const char *first)
{
    (void)rename(DATA_FILE(first, LEFT_RECORD), DATA_FILE(first, PAUSE_RECORD));
}

void left_databases_check(const char *first, const char *address)
{
    static struct paused_directory p;
    bool is_alone;

    name_directory(&p, first);
    if (pause_record_exists(first) || ready_host_pid(first) != 0 || put_back_is_found(first) || !load_list(&p)) {
        return;
    }
    if (is_copy_at_other_address(&p, address)) {
        give_state_up(first);
        return;
    }
    is_alone = p.record.peers.others[0] == '\0';
    if (!has_changed(&p, is_alone)) {
        return;
    }
    if (is_alone) {
        give_state_up(first);
    } else if (hand_out_as_found(&p) != DUST_OK) {
        log_warning("%s", p.e.text);
    }
}

/* ---- the log of a cluster of one ---- */

/* Stops at a database that has a label, unless the list shows that its file is not the member's own. */
static bool check_labelled(void *directory, const char *path, bool is_state_directory)
{
    struct paused_directory *p = directory;
    const char *name = path + strlen(p->path) + 1;
    int name_length = (int)(strlen(name) - strlen(DATA_SUFFIX));

    if (!is_state_directory || !file_exists(DATA_IN(path, DATA_LABEL))) {
        return true;
    }
    for (const struct paused_database *d = p->record.databases; d < p->record.databases + p->record.n_databases; d++) {
        if (strcmp(OWN_PATH(p, d, DATA_SUFFIX), path) == 0 && is_replaced(p, d)) {
            return true;
        }
    }
    err_set(&p->e, DUST_REFUSED,
        "data was replaced after an unclean stop, and %.*s may lack commits that only dust's log has. To take the "
        "directory as it is, run `dust resume %s`. To replay the log, add `--use cluster`",
        name_length, name, p->path);
    return false;
}

int left_databases_check_log(const char *first, struct err *e)
{
    static struct paused_directory p;

    name_directory(&p, first);
    if (last_stop_has_spent_log(first) || hand_out_is_marked(first)) {
        return DUST_OK;
    }
    if (pause_record_load(first, &p.record, &p.e) == DUST_OK) {
        paused_visit(p.path, check_labelled, &p);
    }
    pause_record_clear(&p.record);
    *e = p.e;
    return e->code;
}

int left_databases_keep_log(const char *first, struct err *e)
{
    const char *record = DATA_FILE(first, PAUSE_RECORD);

    if (unlink(record) != 0) {
        return err_sys(e, errno, "cannot delete %s", record);
    }
    return folder_flush(DATA_DIR(first), e);
}
