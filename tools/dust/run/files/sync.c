#include "tools/dust/run/files/sync.h"

#include <sodium.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/eventfd.h>

#include "tools/dust/run/database_file/names.h"
#include "tools/dust/run/files/database_status.h"
#include "tools/dust/run/files/flush.h"
#include "tools/dust/run/files/follow.h"
#include "tools/dust/run/files/former_files.h"
#include "tools/dust/run/files/holder.h"
#include "tools/dust/run/files/manifest.h"
#include "tools/dust/run/files/packs.h"
#include "tools/dust/run/files/reporting.h"
#include "tools/dust/run/files/skipped.h"
#include "tools/dust/run/files/store.h"
#include "vfs/util/clock.h"
#include "vfs/util/thread.h"

#define FOLLOW_MS 100
#define FOLLOW_MAX_MS 1000
#define RETRY_MS 2000
#define SCAN_MS 5000U   /* at least, between two looks for changes on a waiting member */
#define SCAN_SHARE 100U /* and so many times as long as the last one took */
#define SLOW_MS 500U
#define RELUCTANCE_MS 3000U
#define STOP_MS 500U

/* Shared with the run loop. */
static struct {
    const struct sync_settings *settings;
    pthread_t thread;
    bool has_thread;
    int wake;
    _Atomic uint64_t token, phase_token; /* `phase` is about the latter */
    _Atomic enum sync_phase phase;
    _Atomic enum sync_mode mode;
    _Atomic int64_t n_changed, n_deleted;
    _Atomic uint64_t awaited_ms;
    atomic_bool is_finishing, is_stopping, may_take, lacks_files, is_refused;
    atomic_bool discards_edits; /* and the manifest does not know that yet */
    pthread_mutex_t mutex;
    const struct waiters *waiters; /* under the mutex: the holder's while it watches, and otherwise NULL */
} shared = {.wake = -1, .mutex = PTHREAD_MUTEX_INITIALIZER};

struct worker {
    struct sync sync; /* first, for `keep_alive` */
    struct agreement agreement;
    struct holder holder;
    struct reporting reporting;
    uint64_t token;         /* 0 while following */
    int64_t compared_epoch; /* in which every entry was last compared with the manifest */
    uint64_t next_scan_ms;
    int n_busy_passes;     /* in a row, that have found changes */
    bool lacks_entries;    /* which were postponed (write_out.h) */
    bool checks_databases; /* after a scan, or when a file has gone from a database's way */
};

static void pause_for(int ms)
{
    poll(&(struct pollfd){.fd = shared.wake, .events = POLLIN}, 1, ms);
    eventfd_read(shared.wake, &(eventfd_t){0});
}

static bool is_released(const struct worker *w)
{
    return shared.is_stopping || (w->token != 0 && shared.token != w->token);
}

/* Runs during long work. It ends that work if the lock was released, and otherwise keeps the holder responsive. */
static void keep_alive(struct sync *s)
{
    struct worker *w = (struct worker *)s;

    if (is_released(w)) {
        /* The text is for the commits that wait for the files (barrier.h). It is not logged. */
        err_set(sync_error(s), DUST_CLOSED, SYNC_LOCK_LOST);
    } else if (w->token != 0) {
        holder_keep_alive(s, &w->holder);
        shared.awaited_ms = holder_awaited_ms(&w->holder);
    }
}

static void close_all(struct worker *w)
{
    manifest_close(&w->sync);
    sync_store_close(&w->sync);
    w->sync.error.code = DUST_OK;
    w->agreement.epoch = w->compared_epoch = 0;
    w->n_busy_passes = 0;
}

/* Refuses the start after a failure that needs the operator, if the cluster has never stored files. */
static void note_if_refused(const struct sync *s)
{
    if (s->error.code == DUST_TOOBIG || s->error.code == DUST_MISUSE || s->error.code == DUST_IO) {
        shared.is_refused = shared.is_refused || s->stored.names[0] == '\0';
    }
}

/* ---- following ---- */

/* A pass goes over all the directories once. */
struct follow_pass {
    bool compares_all, is_last_holder, scans;
    bool has_skipped;                /* entries were left out, because a kept file stands in their directory's place */
    bool has_removed, has_postponed; /* as in write_out.h */
    uint64_t scan_ms;                /* the scans have taken this long */
};

/* Brings one directory to the store's version, and scans it if that is due. The member that last held the lock keeps
 * its local files until the next holder is known. A directory that is no longer replicated still gets the changes that
 * were stored before. */
static void follow_directory(struct sync *s, struct sync_directory *d, struct follow_pass *pass)
{
    struct follow f = {.out.keeps_local = !d->is_seeded || pass->is_last_holder};

    if (d->is_seeded && pass->compares_all) {
        manifest_add_directory(s, d);
        follow_all(s, d, &f);
    } else if (d->is_known && s->local.seq != s->stored.seq) {
        follow_changes(s, d, &f);
    }
    if (!d->is_seeded) {
        return;
    }
    if (pass->scans || f.out.lacks_parent) {
        uint64_t began_ms = clock_ms();

        follow_scan(s, d, &f);
        pass->scan_ms += clock_ms() - began_ms;
    }
    if (pass->is_last_holder && f.out.lacks_parent) {
        pass->has_skipped = true;
    }
    pass->has_removed = pass->has_removed || f.out.has_removed;
    pass->has_postponed = pass->has_postponed || f.out.has_postponed;
}

/* Brings all directories to the store's version, and now and then undoes local changes. */
static void follow_directories(struct worker *w)
{
    struct sync *s = &w->sync;
    bool is_new_epoch = w->compared_epoch != s->stored.epoch;
    bool has_missed_changes = s->local.seq < s->stored.pruned_seq;
    struct follow_pass pass = {
        .compares_all = is_new_epoch || has_missed_changes, .is_last_holder = s->stored.holder == s->member};

    if (s->local.seq == s->stored.seq) {
        w->n_busy_passes = 0;
    } else if (w->n_busy_passes < FOLLOW_MAX_MS / FOLLOW_MS) {
        w->n_busy_passes++;
    }

    /* The last holder does not scan, because its files may be newer than the store. On the others, a scan also retries
     * the postponed entries. */
    if (!pass.is_last_holder) {
        pass.scans = pass.compares_all || clock_ms() >= w->next_scan_ms;
        pass.compares_all = pass.compares_all || (pass.scans && w->lacks_entries);
    }
    for (unsigned i = 0; i < s->n_directories; i++) {
        follow_directory(s, &s->directories[i], &pass);
    }

    /* A former holder scans as soon as another member has taken over. Otherwise scans get a fixed share of the time. */
    if (pass.is_last_holder) {
        w->next_scan_ms = 0;
    } else if (pass.scans) {
        w->next_scan_ms = clock_ms() + SCAN_MS + SCAN_SHARE * pass.scan_ms;
    }
    w->lacks_entries = pass.has_postponed || (w->lacks_entries && !pass.compares_all);
    w->checks_databases = pass.has_removed || pass.scans;
    if (sync_ok(s)) {
        /* If entries were left out, the next pass has to compare all of them again. */
        w->compared_epoch = pass.has_skipped ? 0 : s->stored.epoch;
        s->local.seq = s->stored.seq;
    }
    manifest_save(s);
}

/* While files keep changing, the passes get rarer, so that they skip the versions in between. That does not delay a
 * failover, because a token ends the pause. */
static int pause_after_pass(const struct worker *w)
{
    return shared.may_take && w->n_busy_passes > 1 ? FOLLOW_MS * w->n_busy_passes : FOLLOW_MS;
}

static void publish_skipped(struct sync *s)
{
    if (skipped_has_news(s, 0)) {
        sql_begin_write(&s->store);
        skipped_publish(s, 0);
        sql_end(&s->store);
    }
}

/* Does one step for a waiting member: makes its offer, writes out the store's changes, and decides whether it may take
 * the lock. */
static void follow_once(struct worker *w, enum sync_mode mode)
{
    struct sync *s = &w->sync;
    enum sync_wait wait = SYNC_WAIT_FAILURE;

    s->is_collecting = mode == SYNC_COLLECTING;
    if (s->store.db == NULL && sync_store_open(s)) {
        manifest_open(s);
        requests_announce(s);
    }
    if (sync_ok(s) && atomic_exchange(&shared.discards_edits, false)) {
        s->local.is_complete = false;
        manifest_save(s);
    }
    if (sync_ok(s) && sync_store_read_state(s)) {
        agreement_register(s, &w->agreement);

        /* One read transaction covers the pass, so that all directories get the same version. */
        sql_begin_read(&s->store);
        if (sync_store_read_state(s) && s->stored.id != s->local.store_id) {
            err_set(&s->error, DUST_AGAIN, "their store was replaced");
        }

        /* A member that has restarted may be behind its manifest. */
        if (paths_are_in_place(s) && s->local.seq <= s->stored.seq && !s->is_collecting) {
            reporting_begin_following(s, &w->reporting);
            follow_directories(w);
        }
        sql_end(&s->store);
        packs_close_readers(s);

        /* A file that was in a database's way may have gone. This has to be outside the read transaction. */
        if (w->checks_databases && !s->is_collecting) {
            databases_unblock(s);
            database_status_apply(s);
        } else if (s->stored.holder != s->member && !s->is_collecting) {
            database_status_apply_recent(s);
        }
        publish_skipped(s);
        former_files_measure(s);
        shared.lacks_files = skipped_count(s, SKIP_UNWRITTEN) != 0;
        wait = agreement_judge(s, &w->agreement);
    }
    shared.may_take = wait == SYNC_WAIT_NONE;
    reporting_follower(s, &w->reporting, wait, w->agreement.reason);
    note_if_refused(s);
}

/* ---- holding ---- */

static void set_phase(const struct worker *w, enum sync_phase phase)
{
    shared.phase = phase;
    shared.phase_token = w->token;
}

/* Makes cuts until the lock is released, or the program has ended. Returns whether it has ended with a last cut. */
static bool watch(struct worker *w)
{
    struct sync *s = &w->sync;
    struct holder *h = &w->holder;

    set_phase(w, SYNC_WATCHING);

    /* A service that dust does not hold up can keep its files changing for ever, so there is no further cut. */
    while (!is_released(w) && s->n_directories != 0 && !s->settings->is_ahead) {
        bool is_finishing = shared.is_finishing;
        bool is_stored = holder_step(s, h, is_finishing ? -1 : shared.wake, is_finishing);

        eventfd_read(shared.wake, &(eventfd_t){0});
        shared.awaited_ms = holder_awaited_ms(h);
        reporting_holder(s, &w->reporting, h);
        flush_now_and_then(s);

        /* After the program's end, only a cluster that does not answer is worth another try. */
        if (is_finishing &&
            (is_stored || h->is_broken || (h->failure.code != DUST_OK && h->failure.code != DUST_AGAIN))) {
            return is_stored;
        }
        if (h->is_broken) {
            set_phase(w, SYNC_FAILED);
        }
    }
    return false;
}

static void share_waiters(const struct waiters *waiters)
{
    pthread_mutex_lock(&shared.mutex);
    shared.waiters = waiters;
    pthread_mutex_unlock(&shared.mutex);
}

static void count_collected(struct sync *s, int64_t former_seq)
{
    shared.n_changed = sql_run(&s->store, "SELECT count(*) FROM entry WHERE seq > ? AND mode & ? = ?", "iii",
        former_seq, (int64_t)S_IFMT, (int64_t)S_IFREG);
    shared.n_deleted = sql_run(&s->store, "SELECT count(*) FROM entry WHERE seq > ? AND mode = 0", "i", former_seq);
}

/* Runs one whole term as the holder: settles, watches, and then waits until the run loop releases the token. */
static void hold(struct worker *w, uint64_t token)
{
    struct sync *s = &w->sync;
    int64_t former_seq = s->stored.seq;
    bool is_settled, is_complete = false;

    w->token = token;
    is_settled =
        holder_settle(s, &w->holder, &w->agreement, token, w->compared_epoch != s->stored.epoch || w->lacks_entries);
    if (is_settled && s->is_collecting) {
        count_collected(s, former_seq);
    }
    if (is_settled) {
        share_waiters(&w->holder.waiters);
        is_complete = watch(w);
        share_waiters(NULL);
    } else {
        sql_end(&s->store);
        reporting_follower(s, &w->reporting, SYNC_WAIT_FAILURE, NULL);
        note_if_refused(s);
    }

    /* What the operator does in a pause counts only if it is collected. */
    holder_end(s, &w->holder, is_complete && shared.mode != SYNC_SUSPENDED);
    shared.may_take = false;
    shared.awaited_ms = 0;
    if (is_settled && s->n_directories == 0) {
        reporting_end(&w->reporting);
    }

    /* Following begins afresh, because opening the manifest discards what this holder has not published. */
    close_all(w);
    set_phase(w, is_settled ? SYNC_DONE : SYNC_FAILED);
    while (!is_released(w)) {
        pause_for(RETRY_MS);
    }
    w->token = 0;

    /* After a failure to settle, leave the lock to the other members for a while. */
    pause_for(is_settled || shared.is_stopping ? 0 : RETRY_MS);
}

/* ---- the thread ---- */

static bool is_in_use(void)
{
    char path[PATH_MAX];

    return shared.settings != NULL &&
           (shared.settings->names[0] != '\0' || names_is_member(sync_store_path(shared.settings, path)));
}

/* The thread's main loop: it follows the store, and holds it whenever the run loop has given it a token. */
static void *work(void *worker)
{
    struct worker *w = worker;
    struct sync *s = &w->sync;

    while (!shared.is_stopping) {
        uint64_t token = shared.token;
        enum sync_mode mode = shared.mode; /* after the token, because it is set before that */
        int pause_ms = FOLLOW_MS;

        if (mode != SYNC_ORDINARY && token == 0) {
            close_all(w);
        } else if (!is_in_use()) {
            reporting_end(&w->reporting);
            close_all(w);
        } else if (token == 0 || s->store.db == NULL) {
            /* With a token, this only serves to open the store. */
            follow_once(w, mode);
            flush_now_and_then(s);
            pause_ms = pause_after_pass(w);
        }
        if (!sync_ok(s)) {
            pause_ms = s->error.code == DUST_AGAIN ? FOLLOW_MS : RETRY_MS;
            close_all(w);
        }
        if (token != 0 && s->store.db != NULL) {
            hold(w, token);
            continue;
        }

        /* If there is a token, the store could not be opened for it. Without one, nobody reads the phase. */
        shared.phase = SYNC_FAILED;
        shared.phase_token = token;
        pause_for(pause_ms);
    }
    reporting_end(&w->reporting);
    close_all(w);
    free(w);
    return NULL;
}

/* Starts the thread unless it is running. After a failure, the next call tries again. */
static void start_thread(void)
{
    struct worker *w = shared.has_thread ? NULL : calloc(1, sizeof *w);

    if (w == NULL) {
        return;
    }
    w->sync.settings = shared.settings;
    w->sync.keep_alive = keep_alive;
    if (shared.wake < 0) {
        shared.wake = eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC);
    }
    shared.has_thread = shared.wake >= 0 && sodium_init() >= 0 && thread_begin(&shared.thread, work, w) == 0;
    if (!shared.has_thread) {
        free(w);
    }
}

static void wake(void)
{
    if (shared.has_thread) {
        eventfd_write(shared.wake, 1);
    }
}

void sync_start(struct sync_settings *settings, const char *first)
{
    if (settings != NULL) { /* a directory member may have become a link to it */
        snprintf(settings->first, sizeof settings->first, "%s", first);
    }
    shared.settings = settings;
}

void sync_stop(void)
{
    shared.is_stopping = true;
    wake();
    if (shared.has_thread) {
        thread_join_until(shared.thread, NULL, clock_ms() + STOP_MS);
    }
}

void sync_set_mode(enum sync_mode mode)
{
    shared.mode = mode;
}

void sync_discard_edits(void)
{
    shared.discards_edits = true;
}

struct sync_changes sync_collected(void)
{
    return (struct sync_changes){.n_changed = shared.n_changed, .n_deleted = shared.n_deleted};
}

bool sync_may_take_lock(void)
{
    if (!is_in_use() || shared.mode != SYNC_ORDINARY) {
        return true;
    }
    start_thread();
    return shared.may_take;
}

unsigned sync_reluctance_ms(void)
{
    return shared.lacks_files ? RELUCTANCE_MS : 0;
}

bool sync_is_refused(void)
{
    return shared.is_refused;
}

void sync_take(uint64_t token)
{
    if (is_in_use()) {
        start_thread();
        shared.is_finishing = false;
        shared.token = token;
        wake();
    }
}

void sync_finish(void)
{
    shared.is_finishing = true;
    wake();
}

void sync_release(void)
{
    shared.token = 0;
    wake();
}

enum sync_phase sync_phase(void)
{
    if (shared.token == 0) {
        return SYNC_FOLLOWING;
    }
    if (!shared.has_thread) {
        return SYNC_FAILED;
    }
    return shared.phase_token == shared.token ? shared.phase : SYNC_SETTLING;
}

bool sync_await(enum sync_phase phase, unsigned ms)
{
    for (uint64_t until_ms = clock_ms() + ms; sync_phase() == phase && clock_ms() < until_ms;) {
        poll(NULL, 0, 2);
    }
    return sync_phase() == phase;
}

bool sync_delays_commits(void)
{
    uint64_t awaited_ms = shared.awaited_ms;

    return awaited_ms != 0 && clock_ms() - awaited_ms >= SLOW_MS;
}

bool sync_has_stored_all(void)
{
    bool is_stored;

    pthread_mutex_lock(&shared.mutex);
    is_stored = shared.waiters != NULL && waiters_need_not_wait(shared.waiters);
    pthread_mutex_unlock(&shared.mutex);
    return is_stored;
}
