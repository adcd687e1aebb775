/* A round reads every page of app.db once, in steps that run in the thread pool.
 *
 *   resting ──scrub_interval has passed──▶ reading at scrub_rate ──the last page──▶ resting
 *
 * The position and the end of the last round are saved in `sums` after each step. A restart therefore continues the
 * round or the rest: a program that restarts often neither rereads the file each time nor fails to reach its end.
 *
 * Invariant: while `running`, only the worker uses the other fields.
 *
 * Failure cases
 *   - The saved progress is missing or unreadable, or the last round seems to end in the future: a round starts now.
 *   - A checkpoint is running, or has failed half way: the step is skipped, and its bytes are not made up for.
 *   - The file was overwritten while it had no connection: a repair would undo a user's restore, so the scrub stops there, and
 *     the next open judges the file. */
#include "raft/health/scrub.h"

#include <stdlib.h>

#include "raft/core/state.h"
#include "raft/health/replaced_file.h"
#include "raft/util/work.h"
#include "vfs/util/clock.h"
#include "vfs/util/wall_clock.h"

#define STEP_TICKS 5u
#define STEP_MS ((uint64_t)STEP_TICKS * TICK_MS)

struct scrub {
    bool running;
    bool loaded;       /* `progress` has been read from `sums` */
    bool has_finished; /* a round, since scrub_round_is_over last said so */
    struct sums_scrub progress;
    uint64_t rest_until_ms; /* by clock_boot_ms() */
    uint64_t credit_bytes;  /* may be read now; less than a page is carried over to the next step */
    struct work work;
};

struct scrub *scrub_new(void)
{
    return calloc(1, sizeof(struct scrub));
}

/* Reads the saved position, and continues a rest that an earlier process has begun. */
static void load_progress(struct scrub *s, const struct database *db)
{
    uint64_t now_ms = wall_clock_us() / 1000;
    uint64_t due_ms;

    s->loaded = true;
    s->progress = sums_load_scrub(db->sums);
    due_ms = s->progress.round_ended_ms + db->options.scrub_interval_ms;
    if (s->progress.pages_done == 0 && s->progress.round_ended_ms <= now_ms && now_ms < due_ms) {
        s->rest_until_ms = clock_boot_ms() + (due_ms - now_ms);
    }
}

/* Reports a page as corrupt, unless the whole file was replaced while it was closed. A repair would undo that
 * restore. */
static void judge_bad_page(struct scrub *s, struct database *db, uint32_t pgno)
{
    if (!db->held && !users_of_member(db->path) && replaced_file_is_found(db)) {
        s->has_finished = true; /* so that an added database can go to sleep */
        return;
    }
    database_found_damage(db, pgno, "app.db");
}

/* Checks as many pages as scrub_rate allows for one step, and saves the position. The caller holds fold_mutex, so no
 * checkpoint changes the pages or their checksums. */
static void read_pages(struct scrub *s, struct database *db, const struct head_info *base)
{
    uint8_t *page = malloc(db->page_size);
    uint32_t done_before = s->progress.pages_done;

    if (page == NULL) {
        return; /* until the next step */
    }
    s->credit_bytes = s->credit_bytes % db->page_size + (uint64_t)db->options.scrub_kib_per_s * 1024 * STEP_MS / 1000;
    while (s->credit_bytes >= db->page_size && s->progress.pages_done < base->n_pages) {
        uint32_t pgno = ++s->progress.pages_done;

        s->credit_bytes -= db->page_size;
        /* A page that is in the page store is read from there, and the next checkpoint overwrites it in app.db. */
        if (!store_has(db->store, pgno, base->seq) &&
            damage_in(-database_read_base(db, page, db->page_size, (uint64_t)(pgno - 1) * db->page_size)) != NULL) {
            judge_bad_page(s, db, pgno);
            s->progress.pages_done--; /* so that a restart finds the page again if it has not been repaired */
            break;
        }
    }
    free(page);
    if (s->progress.pages_done >= base->n_pages) {
        s->progress = (struct sums_scrub){.round_ended_ms = wall_clock_us() / 1000};
        s->rest_until_ms = clock_boot_ms() + db->options.scrub_interval_ms;
        s->has_finished = true;
    }
    if (s->progress.pages_done != done_before || db->options.scrub_interval_ms != 0) {
        sums_save_scrub(db->sums, &s->progress);
    }
}

/* In the thread pool: takes one step, unless the scrub is resting or a checkpoint is running. */
static void step_run(struct work *work)
{
    struct replica *r = work->data;
    struct database *db = r->db;
    struct head_info base;

    if (!r->scrub->loaded) {
        load_progress(r->scrub, db);
    }
    if (clock_boot_ms() < r->scrub->rest_until_ms || pthread_mutex_trylock(&db->fold_mutex) != 0) {
        return;
    }
    store_base(db->store, &base);
    if (!db->half_folded && base.n_pages != 0) {
        read_pages(r->scrub, db, &base);
    }
    pthread_mutex_unlock(&db->fold_mutex);
}

static void step_done(struct work *work)
{
    ((struct replica *)work->data)->scrub->running = false;
}

void scrub_tick(struct replica *r)
{
    struct scrub *s = r->scrub;

    if (s->running || r->node->ticks % STEP_TICKS != 0 || r->db->page_size == 0 || r->db->sums == NULL ||
        r->db->options.scrub_kib_per_s == 0 || clock_boot_ms() < s->rest_until_ms) {
        return;
    }
    s->running = true;
    s->work.data = r;
    work_queue(&r->node->loop, &s->work, step_run, step_done);
}

bool scrub_is_running(const struct replica *r)
{
    return r->scrub->running;
}

bool scrub_round_is_over(struct replica *r)
{
    struct scrub *s = r->scrub;
    bool is_over = !s->running && (s->has_finished || clock_boot_ms() < s->rest_until_ms);

    if (is_over) {
        s->has_finished = false;
    }
    return is_over;
}
