#include "vfs/db/writing.h"

#include <fcntl.h>

#include "vfs/format/new_header.h"
#include "vfs/paths/placeholder.h"
#include "vfs/store/file_stamp.h"
#include "vfs/store/last_change.h"
#include "vfs/util/clock.h"

#define STAMP_MS 100U        /* between two changes of the file's time, in a steady stream of commits */
#define STAMP_BURST_MS 3000U /* so much of that may be spent ahead */
#define STAMP_STEP_NS 1000U

static struct applock *lock_of(struct database *db, const char *name)
{
    return applock_open(&db->app_lock, db->base, name) ? &db->app_lock : NULL;
}

void writing_prepare(struct database *db)
{
    (void)lock_of(db, placeholder_name(db->path, (char[DATA_PATH_SIZE]){0}));
}

/* Decides whether a checkpoint would write more than the first page of a new database. A source that fails here fails
 * in the fold too. */
static bool brings_data(const struct fold_source *src)
{
    const uint8_t *page = NULL;
    uint32_t pgno = 0;
    struct err e;
    bool has_data;

    if (src->n_pages_after > 1) {
        return true;
    }
    has_data = src->rewind(src->ctx, &e) == DUST_OK && src->next(src->ctx, &pgno, &page, &e) == DUST_OK && pgno == 1 &&
               !header_is_placeholder(page);
    (void)src->rewind(src->ctx, &e);
    return has_data;
}

/* Writes pages into the member's file, under the name that it has now. A placeholder gets its real name before it gets
 * data. */
int writing_fold(struct database *db, struct fold_source *src, bool is_reserved, struct err *e)
{
    struct placeholder_hold hold;
    int rv;

    if (placeholder_exists(db->path) && brings_data(src)) {
        (void)placeholder_try_use(db->path, NULL); /* the program's open reports a failure */
    }

    /* The hold keeps the file from being renamed while its journal lies beside it. */
    rv = placeholder_hold(db->path, &hold, e);
    if (rv != DUST_OK) {
        return rv;
    }
    src->lock = is_reserved ? NULL : lock_of(db, hold.name);

    /* This checkpoint will not pause the lengthening by itself, so that is paused for the whole of it. */
    if (src->lengthening == NULL) {
        lengthening_pause(&db->lengthening);
    }
    file_stamp_begin(db->store);
    rv = checkpoint_fold(db->base, db->file, hold.name, src, e);
    lengthening_resume(&db->lengthening, db->file);
    file_stamp_end(db->store, db->path, true);
    placeholder_release(&hold);
    return rv;
}

static void set_time(const struct database *db, struct timespec time)
{
    file_stamp_begin(db->store);
    (void)futimens(db->app_lock.fd, (struct timespec[]){{.tv_nsec = UTIME_OMIT}, time});
    file_stamp_end(db->store, db->path, true);
}

/* Returns the modification time for a file that lacks the last commit. A file that lacks the last commit is dated up to
 * a second before it. Otherwise the checkpoint would change neither its size nor its time, and a tool such as rsync
 * that has copied it meanwhile, outside `dust run`, would never copy it again. */
static struct timespec provisional(struct database *db, struct timespec commit)
{
    uint64_t time_ns = last_change_ns(commit) - LAST_CHANGE_NS_PER_S, last_ns = db->stamp_ns;

    if (last_ns >= time_ns && last_ns <= last_change_ns(commit)) { /* the time does not go back */
        time_ns = last_ns + STAMP_STEP_NS;
    }
    db->stamp_ns = time_ns;
    return last_change_timespec(time_ns);
}

/* Writes a committed version into the file, and then sets the file's modification time by the last commit. */
int writing_checkpoint(struct database *db, struct fold_source *src, uint32_t n_pages_before, struct err *e)
{
    uint32_t most = n_pages_before > src->n_pages_after ? n_pages_before : src->n_pages_after; /* a hot journal's too */
    struct timespec time = {.tv_nsec = UTIME_OMIT};
    struct head_info newest;
    int rv;

    lengthening_begin_checkpoint(&db->lengthening, (int64_t)most * src->page_size);
    rv = writing_fold(db, src, false, e);
    last_change_time(db->store, &time);
    store_agreed(db->store, &newest);
    if (time.tv_nsec == UTIME_OMIT) {
        return rv;
    }

    /* The file gets the time of the last commit only if it really holds that version. */
    if (rv == DUST_OK && vid_equal(&newest.id, &src->id)) {
        db->stamp_ns = last_change_ns(time);
    } else {
        time = provisional(db, time);
    }
    set_time(db, time);
    return rv;
}

/* Gives the file the new version's length and, at a limited rate, another time. Returns whether it may have changed the
 * file. */
static bool lengthen_and_stamp(struct database *db, uint32_t n_pages)
{
    bool has_grown = lengthening_commit(&db->lengthening, db->file, (int64_t)n_pages * db->page_size);
    uint64_t now_ms = clock_ms();
    bool is_due = db->stamped_ms <= now_ms + STAMP_BURST_MS;
    struct timespec now;

    /* Each change of the time spends STAMP_MS of a budget, which allows bursts of STAMP_BURST_MS. */
    if (is_due) {
        db->stamped_ms = (db->stamped_ms > now_ms ? db->stamped_ms : now_ms) + STAMP_MS;
    }

    /* The time is set by path, so make sure that the path still leads to the member's file. */
    if ((has_grown || is_due) && place_is(&db->app_place, db->path)) {
        clock_gettime(CLOCK_REALTIME, &now);
        (void)utimensat(AT_FDCWD, db->path, (struct timespec[]){{.tv_nsec = UTIME_OMIT}, provisional(db, now)}, 0);
    }
    return has_grown || is_due;
}

/* Gives the file the length of a new version and another time, so that stat() shows the commit. The store of --files is
 * left out, because no program sees it. */
void writing_note_commit(struct database *db, uint32_t n_pages)
{
    if (!is_file_store(db->path)) {
        bool has_changed;

        file_stamp_begin(db->store);
        file_stamp_note_commit(db->store);
        has_changed = lengthen_and_stamp(db, n_pages);
        file_stamp_end(db->store, db->path, has_changed);
    }
}

/* Rewrites only the header marker of the member's file. */
int writing_marker(struct database *db, struct fold_source *src, struct err *e)
{
    struct stat before = {.st_mtim.tv_nsec = UTIME_OMIT};
    struct placeholder_hold hold;
    int rv = placeholder_hold(db->path, &hold, e);

    if (rv != DUST_OK) {
        return rv;
    }
    src->lock = lock_of(db, hold.name);

    /* A new marker changes no data, so the file gets its old time back afterwards. */
    (void)stat(hold.name, &before);
    file_stamp_begin(db->store);
    rv = checkpoint_marker(db->base, db->file, hold.name, *src, e);
    lengthening_resume(&db->lengthening, db->file);
    set_time(db, before.st_mtim);
    file_stamp_end(db->store, db->path, true);
    placeholder_release(&hold);
    return rv;
}

int writing_settle(struct database *db, struct err *e)
{
    struct placeholder_hold hold;
    int rv = placeholder_hold(db->path, &hold, e);

    if (rv != DUST_OK) {
        return rv;
    }
    file_stamp_begin(db->store);
    rv = checkpoint_settle(db->base, db->file, hold.name, lock_of(db, hold.name), e);
    file_stamp_end(db->store, db->path, true);
    placeholder_release(&hold);
    return rv;
}
