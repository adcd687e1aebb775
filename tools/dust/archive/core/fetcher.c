#include "tools/dust/archive/core/fetcher.h"

#include <assert.h>
#include <pthread.h>
#include <stdlib.h>

#define WORKERS_MAX 8

struct worker {
    struct fetcher *fetcher;
    struct archive archive;
    pthread_t thread;
    pthread_cond_t changed;
    bool is_full;
    struct fetched slot;
};

struct fetcher {
    uint64_t count, next;
    name_fn name_of;
    const void *ctx;
    atomic_bool stopping;
    pthread_mutex_t mutex;
    unsigned n, started;
    struct worker workers[WORKERS_MAX];
};

/* Waits until the worker's slot is full, or empty. Returns false if the fetcher stops first. */
static bool await_slot(struct worker *w, bool is_full)
{
    struct fetcher *f = w->fetcher;

    pthread_mutex_lock(&f->mutex);
    while (w->is_full != is_full && !atomic_load(&f->stopping)) {
        pthread_cond_wait(&w->changed, &f->mutex);
    }
    pthread_mutex_unlock(&f->mutex);
    return !atomic_load(&f->stopping);
}

static void set_slot(struct worker *w, bool is_full)
{
    pthread_mutex_lock(&w->fetcher->mutex);
    assert(w->is_full != is_full); /* only the slot's present owner hands it over */
    w->is_full = is_full;
    pthread_cond_signal(&w->changed);
    pthread_mutex_unlock(&w->fetcher->mutex);
}

static void *work(void *arg)
{
    struct worker *w = arg;
    struct fetcher *f = w->fetcher;
    struct fetched *slot = &w->slot;

    for (uint64_t i = (uint64_t)(w - f->workers); i < f->count && await_slot(w, false); i += f->n) {
        slot->name = f->name_of(f->ctx, i);
        slot->error.code = archive_get(&w->archive, slot->name, &slot->header, &slot->body, &slot->error);
        set_slot(w, true);
    }
    return NULL;
}

/* Starts a worker's thread, with a handle on the archive of its own, since a handle is for one thread at a time. */
static int start_worker(struct fetcher *f, struct worker *w, const struct archive *a, struct err *e)
{
    int rv = archive_open(&w->archive, a->url, a->keys, &f->stopping, a->target->retries, e);

    if (rv != DUST_OK) {
        return rv;
    }
    w->fetcher = f;
    w->archive.generation = a->generation;
    pthread_cond_init(&w->changed, NULL);
    if (pthread_create(&w->thread, NULL, work, w) != 0) {
        pthread_cond_destroy(&w->changed);
        archive_close(&w->archive);
        return err_set(e, DUST_NOMEM, "cannot start a thread: out of memory or processes");
    }
    f->started++;
    return DUST_OK;
}

/* Starts the threads that download `count` objects ahead of the reader. */
int fetcher_start(const struct archive *a, uint64_t count, name_fn name_of, const void *ctx, unsigned workers,
    struct fetcher **out, struct err *e)
{
    struct fetcher *f = calloc(1, sizeof *f);

    if (f == NULL) {
        return out_of_memory(e);
    }
    f->count = count;
    f->name_of = name_of;
    f->ctx = ctx;

    /* There are no more workers than the array holds, than the archive allows, or than there are objects. */
    f->n = workers < WORKERS_MAX ? workers : WORKERS_MAX;
    f->n = a->workers_max != 0 && a->workers_max < f->n ? a->workers_max : f->n;
    f->n = count < f->n ? (unsigned)count : f->n;
    pthread_mutex_init(&f->mutex, NULL);
    while (f->started < f->n) {
        int rv = start_worker(f, &f->workers[f->started], a, e);

        if (rv != DUST_OK) {
            fetcher_stop(f);
            return rv;
        }
    }
    *out = f;
    return DUST_OK;
}

const struct fetched *fetcher_next(struct fetcher *f)
{
    struct worker *w;

    if (f->next == f->count) {
        return NULL;
    }

    /* The reader is done with the previous object, so its worker may fetch another. */
    if (f->next != 0) {
        set_slot(&f->workers[(f->next - 1) % f->n], false);
    }
    w = &f->workers[f->next++ % f->n];
    await_slot(w, true);
    return &w->slot;
}

void fetcher_stop(struct fetcher *f)
{
    atomic_store(&f->stopping, true);
    for (struct worker *w = f->workers; w < f->workers + f->started; w++) {
        /* Signal under the mutex, or a worker that has just checked `stopping` could miss it. */
        pthread_mutex_lock(&f->mutex);
        pthread_cond_signal(&w->changed);
        pthread_mutex_unlock(&f->mutex);
        pthread_join(w->thread, NULL);
        pthread_cond_destroy(&w->changed);
        archive_close(&w->archive);
        buffer_free(&w->slot.body);
    }
    pthread_mutex_destroy(&f->mutex);
    free(f);
}
