#include "tools/pause/left_databases.h"

#include <fcntl.h>
#include <poll.h>
#include <stdatomic.h>

#include "raft/identity/label.h"
#include "tools/common/complain.h"
#include "tools/common/member_path.h"
#include "tools/database_file/names.h"
#include "tools/dust/connect.h"
#include "tools/dust/query.h"
#include "tools/dust/ready.h"
#include "tools/pause/hand_out.h"
#include "vfs/disk/unmark.h"
#include "vfs/store/head_facts.h"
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

/* Reads the counters, and saves the list if it has changed. A file that is not the member's gets the counter 0. */
static void save(struct paused_directory *p)
{
    uint64_t sum =
        names_hash(p->record.peers.others) + p->record.peers.others_have_majority + 2 * (uint64_t)p->record.is_flushed;

    for (struct paused_database *d = p->record.databases; d < p->record.databases + p->record.n_databases; d++) {
        struct file_facts file = inspect(p, d);

        /* A checkpoint that is under way may be rolled back. */
        d->index = file.kind == FILE_MARKED && !paused_has_journal(p, d) ? header_change_counter(file.header) : 0;
        sum += (names_hash(d->name) + d->id) * (2 * d->index + 1);
    }
    if (!pause_record_exists(p->first) &&
        (sum != keeper.saved_sum || access(DATA_FILE(p->first, LEFT_RECORD), F_OK) != 0) &&
        pause_record_save_as(p->first, LEFT_RECORD, &p->record, NULL) == DUST_OK) {
        keeper.saved_sum = sum;
    }
}

/* Opening a member that has stopped would start it. */
static void look(struct paused_directory *p)
{
    if (pause_record_exists(p->first) || ready_host_pid(p->first) == 0) {
        return;
    }
    if (open_to_hold(p->first, false, &p->member) == SQLITE_OK &&
        sqlite3_exec(p->member, STALE, NULL, NULL, NULL) == SQLITE_OK && hand_out_begin_record(p, false) == DUST_OK) {
        save(p);
    }
    sqlite3_close(p->member);
    p->member = NULL;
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

void left_databases_start(const char *first)
{
    name_directory(&keeper.list, first);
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
    if (!keeper.is_on && keeper.list.record.n_databases != 0 && is_member(keeper.list.first)) {
        keeper.list.record.is_flushed = true; /* here it says that the list is final */
        save(&keeper.list);
    }
}

/* ---- at the start ---- */

static bool is_replaced(const struct paused_directory *p, const struct paused_database *d)
{
    struct file_facts file = inspect(p, d);
    struct label label;

    if (d->index == 0) {
        return false;
    }

    /* The program's own deletion looks the same, and only an orderly stop has certainly listed that. */
    if (!file_exists(OWN_PATH(p, d, DATA_SUFFIX)) && (file.kind == FILE_MARKED || p->record.is_flushed)) {
        return true;
    }
    if (file.kind != FILE_MARKED) {
        return file.kind == FILE_PLAIN && !file.is_blank;
    }
    if (label_load(OWN_PATH(p, d, DATA_SUFFIX), &label, NULL) == DUST_OK && label.id != d->id) {
        return label.id < d->id;
    }
    return header_change_counter(file.header) < d->index;
}

static bool lacks_commits(const struct paused_directory *p, const struct paused_database *d)
{
    struct head_facts facts;

    return inspect(p, d).kind == FILE_MARKED && head_facts_read(AT_FDCWD, OWN_PATH(p, d, ""), &facts) &&
           !facts.is_in_file;
}

/* A cluster of one has nothing from which it could fill an emptied directory. */
static bool has_changed(const struct paused_directory *p, bool is_alone)
{
    bool has_any = is_alone && p->record.n_databases != 0 && !paused_has_files(p->path, false), needs_log = false;

    for (const struct paused_database *d = p->record.databases; d < p->record.databases + p->record.n_databases; d++) {
        bool is_other = is_replaced(p, d);

        has_any = has_any || is_other;
        needs_log = needs_log || (is_alone && !is_other && lacks_commits(p, d));
    }
    return has_any && !needs_log;
}

void left_databases_check(const char *first)
{
    static struct paused_directory p;
    bool is_alone;

    name_directory(&p, first);
    if (pause_record_exists(first) || ready_host_pid(first) != 0 ||
        pause_record_load_from(first, LEFT_RECORD, &p.record, NULL) != DUST_OK) {
        return;
    }
    is_alone = p.record.peers.others[0] == '\0';
    if (!has_changed(&p, is_alone)) {
        return;
    }

    /* A record without its stamp makes the state count as lost (lost_state.h). */
    if (is_alone) {
        (void)rename(DATA_FILE(first, LEFT_RECORD), DATA_FILE(first, PAUSE_RECORD));
    } else if (hand_out_as_found(&p) != DUST_OK) {
        log_warning("%s", p.e.text);
    }
}
