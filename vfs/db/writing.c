#include "vfs/db/writing.h"

#include <fcntl.h>

#include "vfs/format/new_header.h"
#include "vfs/store/last_change.h"
#include "vfs/util/placeholder.h"

static struct applock *lock_of(struct database *db, const char *name)
{
    return applock_open(&db->app_lock, db->base, name) ? &db->app_lock : NULL;
}

void writing_prepare(struct database *db)
{
    (void)lock_of(db, placeholder_name(db->path, (char[DATA_PATH_SIZE]){0}));
}

/* A source that fails here fails in the fold too. */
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

int writing_fold(struct database *db, struct fold_source *src, bool is_reserved, struct err *e)
{
    struct placeholder_hold hold;
    int rv;

    if (placeholder_exists(db->path) && brings_data(src)) {
        (void)placeholder_try_use(db->path, NULL); /* the program's open reports a failure */
    }
    rv = placeholder_hold(db->path, &hold, e);
    if (rv != DUST_OK) {
        return rv;
    }
    src->lock = is_reserved ? NULL : lock_of(db, hold.name);
    rv = checkpoint_fold(db->base, db->file, hold.name, src, e);
    placeholder_release(&hold);
    return rv;
}

static void set_time(const struct database *db, struct timespec time)
{
    (void)futimens(db->app_lock.fd, (struct timespec[]){{.tv_nsec = UTIME_OMIT}, time});
}

void writing_set_time(struct database *db)
{
    struct timespec time = {.tv_nsec = UTIME_OMIT};

    last_change_time(db->store, &time);
    set_time(db, time);
}

int writing_marker(struct database *db, struct fold_source *src, struct err *e)
{
    struct stat before = {.st_mtim.tv_nsec = UTIME_OMIT};
    struct placeholder_hold hold;
    int rv = placeholder_hold(db->path, &hold, e);

    if (rv != DUST_OK) {
        return rv;
    }
    src->lock = lock_of(db, hold.name);
    (void)stat(hold.name, &before);
    rv = checkpoint_marker(db->base, db->file, hold.name, *src, e);
    set_time(db, before.st_mtim);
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
    rv = checkpoint_settle(db->base, db->file, hold.name, lock_of(db, hold.name), e);
    placeholder_release(&hold);
    return rv;
}
