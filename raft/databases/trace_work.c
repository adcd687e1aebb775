#include "raft/databases/trace_work.h"

#include <stdio.h>
#include <stdlib.h>

#include "raft/core/state.h"
#include "raft/databases/old_directory.h"
#include "raft/identity/root.h"
#include "raft/replication/renames.h"
#include "raft/replication/traces.h"
#include "raft/storage/trace_file.h"
#include "raft/util/work.h"

#define RETRY_MS 1000U

struct trace_work {
    struct work work;
    bool is_busy;
    uint64_t failed_ms; /* when the traces last could not be saved; 0: they could */

    /* The thread pool's, while it is busy. */
    struct traces_image image;
    struct renaming directory;
    struct root root;
    int rv;
    struct err e;
};

struct trace_work *trace_work_new(void)
{
    return calloc(1, sizeof(struct trace_work));
}

static void begin(struct node *n, work_fn run, work_fn done)
{
    n->trace_work->is_busy = true;
    n->trace_work->work.data = n;
    work_queue(&n->loop, &n->trace_work->work, run, done);
}

/* ---- saving ---- */

static void save_run(struct work *work)
{
    struct node *n = work->data;
    struct trace_work *w = n->trace_work;

    w->rv = root_fix(n->db->path, &w->e);
    if (w->rv == DUST_OK) {
        w->rv = trace_file_save(n->db->dir, w->image.index, w->image.bytes, w->image.len, &w->e);
    }
}

static void save_done(struct work *work)
{
    struct node *n = work->data;
    struct trace_work *w = n->trace_work;

    w->is_busy = false;
    free(w->image.bytes);
    if (w->rv != DUST_OK) {
        if (w->failed_ms == 0) {
            report_err(&n->db->report, &w->e);
        }
        w->failed_ms = node_now(n);
        return;
    }
    w->failed_ms = 0;
    traces_saved(n, &w->image);
    for (unsigned i = 0; i < catalog_size(n); i++) {
        if (catalog_at(n, i)->move == MOVE_PARKED) {
            catalog_enqueue(n, catalog_at(n, i), QUEUE_BACKGROUND);
        }
    }
}

/* ---- directories ---- */

static void clear_run(struct work *work)
{
    struct node *n = work->data;
    struct trace_work *w = n->trace_work;

    if (root_load(n->db->path, &w->root, NULL) == DUST_OK) {
        old_directory_clear(w->root.dir, w->directory.from, w->directory.to);
    }
}

static void clear_done(struct work *work)
{
    struct node *n = work->data;

    n->trace_work->is_busy = false;
    traces_forget_directory(n);
}

static bool has_files_on_their_way(const struct node *n)
{
    for (unsigned i = 0; i < catalog_size(n); i++) {
        const struct catalog_row *row = catalog_at(n, i);

        if ((row->move != MOVE_IN_PLACE || row->dropped_at != 0) && row->failure == NULL) {
            return true;
        }
    }
    return false;
}

static bool is_in_use(const struct node *n, const char *directory)
{
    for (unsigned i = 0; i < catalog_size(n); i++) {
        if (name_is_below(catalog_at(n, i)->listing.name, directory)) {
            return true;
        }
    }
    return false;
}

void trace_work_poll(struct node *n)
{
    struct trace_work *w = n->trace_work;
    const struct trace *directory = traces_directory(n);

    if (w->is_busy || (w->failed_ms != 0 && node_now(n) - w->failed_ms < RETRY_MS)) {
        return;
    }
    if (traces_encode(n, &w->image)) {
        begin(n, save_run, save_done);
    } else if (directory != NULL && !traces_are_ahead(n) && !has_files_on_their_way(n)) {
        if (is_in_use(n, directory->name)) {
            traces_forget_directory(n);
            return;
        }
        snprintf(w->directory.from, sizeof w->directory.from, "%s", directory->name);
        snprintf(w->directory.to, sizeof w->directory.to, "%s", directory->to);
        begin(n, clear_run, clear_done);
    }
}
