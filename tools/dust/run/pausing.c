#include "tools/dust/run/pausing.h"

#include <assert.h>
#include <poll.h>

#include "raft/identity/database_name.h"
#include "tools/dust/cli/connect.h"
#include "tools/dust/cli/query.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/former_content.h"
#include "tools/dust/common/member_path.h"
#include "tools/dust/restore/restored.h"
#include "tools/dust/run/files/kept_edits.h"
#include "tools/dust/run/files/sync.h"
#include "tools/dust/run/lending.h"
#include "tools/dust/run/pause/collect.h"
#include "tools/dust/run/pause/comparison.h"
#include "tools/dust/run/pause/found_copy.h"
#include "tools/dust/run/pause/hand_out.h"
#include "tools/dust/run/pause/left_databases.h"
#include "tools/dust/run/pause/lost_state.h"
#include "tools/dust/run/pause/reopen.h"
#include "tools/dust/run/pause/state_watch.h"
#include "tools/dust/run/signals.h"
#include "vfs/util/clock.h"
#include "vfs/util/fd.h"
#include "vfs/util/thread.h"

#define BUSY_MS 10000
#define RETRY_MS 2000U
#define SET_ASIDE_TEXT "What differs from the cluster's data is moved to " SET_ASIDE_NAME "."
#define POWER_CUT_TEXT                                                                                                 \
    "This machine lost power during the pause, so the changes from before that are not used. " SET_ASIDE_TEXT

typedef int (*step_fn)(struct paused_directory *p);

static struct {
    struct pausing_settings loop;
    struct paused_directory directory;
    bool is_possible, has_record;
    bool is_resuming; /* the pause ends once the directory is collected */
    bool has_failed_to_hand_out, had_power_cut;
    bool is_claiming;      /* `dust resume` is bringing the lock here for an inherited directory */
    int jobs_lock;         /* see pause_lock_out_jobs */
    uint64_t unsettled_ms; /* since when the collected files have failed to be stored */
    step_fn step;
    int result;
} pausing = {.directory.request.socket = -1, .jobs_lock = -1};

/* ---- steps ---- */

static bool tick(enum program_state state)
{
    return pausing.loop.tick(pausing.loop.ctx, state);
}

static void *step_with_member(void *unused)
{
    struct paused_directory *p = &pausing.directory;

    if (open_to_hold(p->first, false, &p->member) == SQLITE_OK) {
        sqlite3_busy_timeout(p->member, BUSY_MS);
        pausing.result = pausing.step(p);
    } else {
        pausing.result = err_set(&p->e, DUST_AGAIN, "cannot open the member: %s", sqlite3_errmsg(p->member));
    }
    sqlite3_close(p->member);
    p->member = NULL;
    return unused;
}

static int run_step(step_fn step)
{
    pthread_t thread;

    pausing.step = step;
    pausing.directory.rules.token = pausing.loop.claim->token;
    if (thread_begin(&thread, step_with_member, NULL) != 0) {
        step_with_member(NULL);
        return pausing.result;
    }
    while (!thread_join_until(thread, NULL, clock_ms() + CLAIM_RENEW_MS)) {
        (void)tick(PROGRAM_WAITING);
        if (step == paused_flush && !signals_stop_is_repeated()) { /* a stop waits for large copies to be written */
            signals_limit_next_step();
        }
    }
    return pausing.result;
}

static void let_jobs_in(void)
{
    fd_release(&pausing.jobs_lock);
}

/* Tells whoever has asked why a step has failed. */
static void refuse(void)
{
    struct paused_directory *p = &pausing.directory;

    log_warning("the application stays paused: %s", p->e.text);
    let_jobs_in();
    if (reopen_is_partly_committed(p->first)) {
        resume_request_tell(&p->request, PARTLY_COMMITTED_TEXT ".");
    }
    if (p->request.socket < 0) {
        run_record_note_refusal(pausing.loop.record, p->e.text);
    }
    resume_request_answer(&p->request, p->e.text);
    pausing.is_resuming = pausing.is_claiming = false;
}

/* Repeats the change until it has a majority. Returns false if the lock is lost first. */
static bool set_paused(bool is_paused)
{
    struct err e;

    assert(is_paused || !pausing.has_record); /* the lock stays paused until everything is committed */
    while (claim_set_paused(pausing.loop.claim, is_paused, &e) != DUST_OK) {
        if (!tick(PROGRAM_WAITING)) {
            return false;
        }
        poll(NULL, 0, CLAIM_LOOK_MS);
    }
    pausing.loop.claim->is_paused = is_paused;
    return tick(PROGRAM_WAITING);
}

static bool discard(void)
{
    state_watch_stop();
    if (run_step(hand_out_discard) != DUST_OK) {
        return false;
    }
    let_jobs_in();
    pausing.has_record = false;
    kept_edits_end(pausing.directory.first, pausing.loop.claim->name);
    sync_discard_edits();
    sync_set_mode(SYNC_ORDINARY);
    return true;
}

/* ---- the start of `dust run` ---- */

/* Is the lock paused for a member that is gone, as after this machine has joined in its place? */
static bool is_pause_abandoned(const char *first, const char *lock)
{
    static const char sql[] = "SELECT name FROM temp.dust_locks WHERE name = ? AND state = 'paused' AND "
                              "member NOT IN (SELECT id FROM temp.dust_members WHERE id != dust_id())";
    sqlite3 *member = NULL;
    char *found = NULL;
    bool is_so;

    if (open_to_hold(first, false, &member) == SQLITE_OK) {
        sqlite3_busy_timeout(member, BUSY_MS);
        found = one_text(member, sql, lock);
    }
    is_so = found != NULL;
    sqlite3_free(found);
    sqlite3_close(member);
    return is_so;
}

void pausing_claim_backup(const char *first, const char *lock)
{
    char store[DATA_PATH_SIZE], aside[PATH_MAX];
    sqlite3 *db = NULL;
    struct err e;

    if (!pause_find_saved_store(first, store)) {
        return;
    }
    if (!is_pause_abandoned(first, lock) && !found_copy_is_of_joined_cluster(first)) {
        return;
    }
    log_notice("this machine has joined its cluster, so the backup in this directory waits for `dust resume` instead");
    (void)restored_forget_found(first, &e);
    if (former_content_path(first, patterns_file_name(store), aside)) {
        (void)rename(store, aside);
    }

    /* This moves the cluster's store into the free place. */
    (void)open_in_member(first, store, &db);
    sqlite3_close(db);
}

static bool take_over_pause(void)
{
    struct err e;

    if (!is_pause_abandoned(pausing.directory.first, pausing.loop.claim->name)) {
        return false;
    }
    while (claim_take_over_pause(pausing.loop.claim, &e) != DUST_OK && tick(PROGRAM_WAITING)) {
        poll(NULL, 0, CLAIM_LOOK_MS);
    }
    return true;
}

/* A member that has never followed the files may find the operator's in its directory. */
static int begin_as_new_member(void)
{
    struct paused_directory *p = &pausing.directory;
    char manifest[DATA_PATH_SIZE];
    bool inherits;

    data_file(
        manifest, sizeof manifest, p->first, SYNC_FILE_PREFIX "%s" SYNC_MANIFEST_SUFFIX, pausing.loop.claim->name);
    if (access(manifest, F_OK) == 0 || !pausing.loop.claim->waits || pausing.loop.plan->host.request->join == NULL) {
        return DUST_NOTFOUND;
    }
    inherits = (take_over_pause() && paused_has_files(p->path, true)) || found_copy_is_of_joined_cluster(p->first);
    return inherits || lost_state_has_rejoined() ? run_step(hand_out_inherit) : DUST_NOTFOUND;
}

/* Writes the record again, which tells it from every copy that was made before this start. */
static int begin_with_record(struct paused_directory *p)
{
    enum pause_phase phase = p->record.phase;

    if (pause_state_is_suspect(p->first)) {
        lost_state_remember(p->first, &p->record);
        lost_state_restart();
    }
    if (pause_record_had_power_cut(&p->record) && reopen_is_partly_committed(p->first)) {
        log_warning("this machine lost power. Check what was changed in %s since the last `dust resume`", p->path);
    } else if (pause_record_had_power_cut(&p->record)) {
        log_warning(POWER_CUT_TEXT);
        pausing.had_power_cut = true;
        phase = PAUSE_DISCARDING;
    }
    p->record.is_flushed = p->record.is_flushed && phase != PAUSE_OPEN;
    return paused_save(p, phase);
}

int pausing_begin(struct pausing_settings settings)
{
    const struct request *r = settings.plan->host.request;
    struct paused_directory *p = &pausing.directory;
    char hidden[PAUSE_PATH_SIZE];
    int rv;

    pausing.loop = settings;
    snprintf(p->first, sizeof p->first, "%s", settings.first);
    snprintf(p->path, sizeof p->path, "%s", r->data != NULL ? r->data : "");
    snprintf(hidden, sizeof hidden, "%s/" DIRECTORY_MEMBER, p->path);
    p->rules = (struct file_rules){.member = p->first, .locked_path = p->first};
    pausing.is_possible = r->data != NULL && strcmp(hidden, p->first) == 0;
    if (!pausing.is_possible) {
        return EXIT_OK;
    }
    left_databases_start(p->first, settings.plan->files->paths, settings.plan->host.request->n_urls != 0);
    sync_set_mode(SYNC_SUSPENDED);
    rv = pause_record_load(p->first, &p->record, &p->e);
    if (rv == DUST_OK) {
        rv = begin_with_record(p);
    } else if (rv == DUST_NOTFOUND) {
        rv = begin_as_new_member();
    }
    if (rv == DUST_NOTFOUND) {
        sync_set_mode(SYNC_ORDINARY);
        return EXIT_OK;
    }
    if (rv != DUST_OK) {
        return complain(EXIT_FAILED, "cannot go on with the pause: %s", p->e.text);
    }
    pausing.has_record = true;
    if (p->record.phase == PAUSE_OPEN) {
        state_watch_start(p);
    }
    if (p->record.phase == PAUSE_OPEN && p->record.is_inherited && !lost_state_has_rejoined()) {
        log_warning(FOUND_CHANGED_TEXT, p->path, p->path);
    }
    return EXIT_OK;
}

/* ---- a pause that has ended without this machine ---- */

static bool give_way(void)
{
    static const char text[] =
        "the application is not paused on this machine, so its directory does not count. " SET_ASIDE_TEXT
        " To use that data, run `dust pause` here, and put it back";
    struct paused_directory *p = &pausing.directory;

    (void)resume_request_take(&p->request, p->path);
    if (!discard()) {
        return false;
    }
    log_warning("%s", text);
    resume_request_answer(&p->request, p->request.choice == USE_CLUSTER ? NULL : text);
    return true;
}

/* The cluster may have gone on beside an inherited directory, which `dust resume` is to take whole all the same. */
static int check_directory(struct paused_directory *p)
{
    int rv = DUST_OK;

    if (p->record.is_inherited && p->request.socket < 0) {
        return err_set(&p->e, DUST_REFUSED,
            "the paused machine has other data in its directory. To use that, run `dust resume` there. To keep the "
            "cluster's, run `dust resume --use cluster` there");
    }
    if (pausing.jobs_lock < 0 && (pausing.jobs_lock = pause_lock_out_jobs(p->first)) < 0) {
        return err_set(&p->e, DUST_REFUSED,
            "a `dust exec`, `dust sql` or `dust backup` is still at work. Let it end, and run `dust resume` again");
    }
    if (p->record.is_inherited) {
        rv = hand_out_inherit(p);
    }
    return rv == DUST_OK ? comparison_run(p) : rv;
}

bool pausing_keeps_from_lock(void)
{
    const struct lock_row *row = lock_table_find(&pausing.loop.claim->seen.table, pausing.loop.claim->name);
    const struct pause_record *record = &pausing.directory.record;

    return pausing.has_record && record->is_inherited && record->phase == PAUSE_OPEN &&
           (row == NULL || row->state != LOCK_PAUSED || row->member != pausing.loop.claim->seen.member);
}

/* For an inherited directory, while the lock is not paused here. The checks come before the program is stopped elsewhere. */
static void follow_request(struct paused_directory *p)
{
    int rv;

    if (!resume_request_take(&p->request, p->path)) {
        return;
    }
    if (p->request.choice == USE_CLUSTER) {
        resume_request_tell(&p->request, SET_ASIDE_TEXT);
        resume_request_answer(&p->request, discard() ? NULL : p->e.text);
        return;
    }
    pausing.is_claiming = pausing.is_claiming || run_step(check_directory) == DUST_OK;
    rv = pausing.is_claiming ? claim_pause_here(pausing.loop.claim, &p->e) : DUST_REFUSED;
    if (rv == DUST_REFUSED || rv == DUST_EXISTS) {
        refuse();
    }
    pausing.is_claiming = pausing.is_claiming && rv != DUST_OK;
}

void pausing_follow_lock(void)
{
    struct lock_claim *claim = pausing.loop.claim;
    const struct lock_row *row = lock_table_find(&claim->seen.table, claim->name);

    if (pausing_keeps_from_lock()) {
        follow_request(&pausing.directory);
        return;
    }

    /* A member that is applying its log may show a holder from before the pause. */
    if (pausing.has_record && row != NULL && row->member != claim->seen.member &&
        row->token > pausing.directory.record.token) {
        (void)give_way();
    }
}

/* ---- the open directory ---- */

static int checkpoint_all(struct paused_directory *p)
{
    sqlite3_stmt *row = NULL;

    sqlite3_prepare_v2(p->member, "SELECT path FROM temp.dust_all_databases WHERE state = 'awake'", -1, &row, NULL);
    while (sqlite3_step(row) == SQLITE_ROW) {
        (void)content_checkpoint(&p->rules, (const char *)sqlite3_column_text(row, 0));
    }
    sqlite3_finalize(row);
    return DUST_OK;
}

void pausing_checkpoint(void)
{
    (void)run_step(checkpoint_all);
}

/* tar and cp fail if a file changes under them, so nothing is left for a later checkpoint. */
static int bring_member_to_rest(struct paused_directory *p)
{
    int rv = paused_set_mark(p, true);

    return rv == DUST_OK ? checkpoint_all(p) : rv;
}

/* Waits for `dust resume`. Returns false if the lock is to be released. */
static bool await_request(void)
{
    struct paused_directory *p = &pausing.directory;

    for (; pausing.loop.claim->waits; poll(NULL, 0, CLAIM_LOOK_MS)) {
        if (!tick(PROGRAM_PAUSED)) {
            return false;
        }
        lending_tell((struct loan_news){.is_paused = true});
        pausing.is_resuming = resume_request_take(&p->request, p->path) || !pausing.loop.claim->is_paused;

        /* No other member may start the program until everything is committed. */
        if (!pausing.loop.claim->is_paused) {
            return set_paused(true);
        }
        if (pausing.is_resuming) {
            return true;
        }
    }
    log_warning("the directory is paused, so the program was not started. Run `dust resume` first");
    return false;
}

/* The cluster's data is no way back once a part of the directory is in it. */
static int check_request(struct paused_directory *p)
{
    if (p->request.choice != USE_CLUSTER) {
        return run_step(check_directory);
    }
    if (reopen_is_partly_committed(p->first)) {
        return err_set(&p->e, DUST_REFUSED,
            "the cluster's data may be partly that of this directory already. Run `dust resume` without `--use "
            "cluster` to finish");
    }
    return DUST_OK;
}

/* Waits until the directory has passed its checks, or is to be discarded. Returns as await_request. */
static bool stay_open(void)
{
    struct paused_directory *p = &pausing.directory;

    state_watch_start(p);
    if (run_step(bring_member_to_rest) != DUST_OK) {
        log_warning("%s", p->e.text);
    }
    if (pausing.loop.claim->waits) {
        log_notice("the program is paused on this machine, and its databases are plain files until `dust resume`");
    }
    while (await_request()) {
        if (check_request(p) == DUST_OK) {
            state_watch_stop();
            return true;
        }
        refuse();
    }
    return false;
}

/* A step that has failed may succeed later, as when the disk has room again. */
static bool refuse_for_now(void)
{
    refuse();
    for (uint64_t until_ms = clock_ms() + RETRY_MS; clock_ms() < until_ms && tick(PROGRAM_WAITING);) {
        poll(NULL, 0, CLAIM_LOOK_MS);
    }
    return false;
}

/* Opens the directory again after a collection that has not ended. Returns false if that has to be tried again. */
static bool reopen(void)
{
    struct paused_directory *p = &pausing.directory;

    pausing.unsettled_ms = 0;
    sync_set_mode(SYNC_SUSPENDED);
    if (run_step(reopen_directory) != DUST_OK) {
        (void)resume_request_take(&p->request, p->path);
        return refuse_for_now();
    }
    state_watch_start(p);
    return true;
}

/* The operator hears of a failure only when the directory is open, and may then do anything with it. Returns as reopen. */
static bool reopen_and_refuse(void)
{
    struct paused_directory *p = &pausing.directory;
    struct err cause = p->e;

    if (!reopen()) {
        return false;
    }
    p->e = cause;
    refuse();
    return true;
}

static bool end_by_discarding(void)
{
    struct paused_directory *p = &pausing.directory;

    pausing.is_resuming = resume_request_take(&p->request, p->path) || pausing.is_resuming;
    if (pausing.had_power_cut && pausing.is_resuming) {
        resume_request_tell(&p->request, POWER_CUT_TEXT);
    }
    if (p->request.choice == USE_CLUSTER) {
        resume_request_tell(&p->request, SET_ASIDE_TEXT);
    }
    return discard() || refuse_for_now();
}

/* Serves `dust resume` until the databases are committed, or the directory is discarded. Returns as pausing_collect. */
static bool collect_when_asked(void)
{
    struct paused_directory *p = &pausing.directory;

    while (stay_open()) {
        if (p->request.choice == USE_CLUSTER) {
            return end_by_discarding();
        }
        if (pausing.had_power_cut) {
            resume_request_tell(&p->request, POWER_CUT_TEXT);
        }
        if (run_step(collect_databases) == DUST_OK) {
            let_jobs_in();
            sync_set_mode(SYNC_COLLECTING);
            return true;
        }
        if (!reopen_and_refuse()) {
            return false;
        }
    }
    return false;
}

bool pausing_collect(void)
{
    enum pause_phase phase = pausing.directory.record.phase;

    if (!pausing.has_record) {
        return true;
    }
    if (!pausing.loop.claim->is_paused) {
        return !pausing_keeps_from_lock() && (give_way() || refuse_for_now());
    }
    if (phase == PAUSE_HANDING_OUT || phase == PAUSE_DISCARDING) {
        return end_by_discarding();
    }
    if (phase == PAUSE_COLLECTING && pausing.unsettled_ms != 0) { /* only the files are left */
        sync_set_mode(SYNC_COLLECTING);
        return true;
    }
    if (phase == PAUSE_COLLECTING && !reopen()) {
        return false;
    }
    return collect_when_asked();
}

/* The run loop tries again. The store may only be on its way here, so the operator hears of a failure that lasts. */
static void note_unsettled(void)
{
    if (!pausing.has_record) {
        return;
    }
    sync_set_mode(SYNC_SUSPENDED);
    if (pausing.unsettled_ms == 0) {
        pausing.unsettled_ms = clock_ms();
    }
    if (clock_ms() - pausing.unsettled_ms >= BUSY_MS) {
        err_set(&pausing.directory.e, DUST_AGAIN, "the files cannot be stored yet. `dust doctor` says why");
        (void)reopen_and_refuse();
    }
}

void pausing_settled(bool is_settled)
{
    struct paused_directory *p = &pausing.directory;
    struct sync_changes files = sync_collected();

    if (!is_settled) {
        note_unsettled();
        return;
    }
    pausing.unsettled_ms = 0;
    if (pausing.has_record) {
        assert(p->record.phase == PAUSE_COLLECTING);
        resume_request_tell(&p->request, "Of the other files, %lld are new or changed, and %lld are gone.",
            (long long)files.n_changed, (long long)files.n_deleted);
        paused_forget(p);
        pausing.has_record = false;
        sync_set_mode(SYNC_ORDINARY);
    }
    if (pausing.is_resuming) {
        resume_request_answer(&p->request, set_paused(false) ? NULL : "the member is stopping. Run this again");
        pausing.is_resuming = false;
    }
}

/* ---- handing out ---- */

bool pausing_hands_out(void)
{
    return pausing.is_possible && !pausing.has_failed_to_hand_out && is_member(pausing.directory.first);
}

/* Start records travel more slowly than states. `dust pause` must find the failure there when it sees the pause. */
static int await_noted_failure(struct paused_directory *p)
{
    static const char sql[] =
        "SELECT count(*) FROM temp.dust_starts WHERE member = dust_id() AND problem GLOB '" NOT_PLAIN_TEXT "*'";

    for (uint64_t until_ms = clock_ms() + BUSY_MS; one_int(p->member, sql, 0) == 0 && clock_ms() < until_ms;) {
        poll(NULL, 0, CLAIM_LOOK_MS);
    }
    return DUST_OK;
}

void pausing_hand_out(void)
{
    struct paused_directory *p = &pausing.directory;

    assert(pausing.is_possible && !pausing.has_record && pausing.loop.claim->token != 0);
    kept_edits_end(p->first, pausing.loop.claim->name);
    if (run_step(hand_out) != DUST_OK) {
        struct err why = p->e;

        err_set(&p->e, why.code, NOT_PLAIN_TEXT ": %s", why.text);
        refuse();
        (void)run_step(await_noted_failure);
        pausing.has_failed_to_hand_out = true;
    }
    pausing.has_record = pause_record_exists(p->first);
    sync_set_mode(pausing.has_record ? SYNC_SUSPENDED : SYNC_ORDINARY);
}

void pausing_forget(void)
{
    assert(!pausing.has_record); /* the program never starts on a directory that is handed out */
    pausing.has_failed_to_hand_out = pausing.had_power_cut = false;
}

void pausing_end(void)
{
    struct paused_directory *p = &pausing.directory;

    state_watch_stop();
    left_databases_stop();

    /* The flush lets the operator's changes outlast a reboot. */
    if (pausing.has_record && p->record.phase == PAUSE_OPEN && run_step(paused_flush) != DUST_OK) {
        log_warning("%s", p->e.text);
    }
}

void pausing_restart_if_refused(void)
{
    if (pausing.is_possible && pausing.loop.claim->waits && pause_state_is_refused(pausing.directory.first)) {
        lost_state_restart();
    }
}
