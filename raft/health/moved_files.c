/* Once a second, check that the member's paths still lead to the files that it has open. Otherwise it could keep
 * acknowledging writes that no restart would find. (A checkpoint checks for itself, in database_checkpoint, so the log
 * is never compacted for pages that went to a moved file.)
 *
 *   idle ──CHECK_TICKS──▶ checking in the thread pool ──in place──▶ idle
 *                                                     ──moved──▶ the member goes offline, as with a failing disk
 *
 * It comes back when the files are in place again (node/restart.c). If the file system hangs, only the check waits. */
#include "raft/health/moved_files.h"

#include <stdlib.h>

#include "raft/core/state.h"
#include "raft/util/work.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/ownership.h"

#define CHECK_TICKS 50u

struct moved_files {
    bool checking;
    struct ownership ownership; /* of app.db, as the last check found it */
    struct err result;          /* written in the thread pool while `checking` */
    struct work work;
};

struct moved_files *moved_files_new(void)
{
    return calloc(1, sizeof(struct moved_files));
}

void moved_files_start(struct node *n)
{
    if (!n->db->raft_place.known) { /* this is the first instance */
        place_note(&n->db->raft_place, DATA_IN(n->db->dir, DATA_LOG));
    }
}

/* In the thread pool. */
static void check_run(struct work *work)
{
    struct node *n = work->data;

    n->moved_files->result.code = DUST_OK;
    if (database_in_place(n->db, &n->moved_files->result) == DUST_OK) {
        ownership_follow_change(n->db->path, &n->moved_files->ownership);
    }
    /* The process loses the host lock if the application opens and closes that file, for example to copy it. */
    hostlock_take(&n->db->lock, n->db->dir, NULL);
}

static void check_done(struct work *work)
{
    struct node *n = work->data;
    struct moved_files *m = n->moved_files;

    m->checking = false;
    if (m->result.code != DUST_OK && n->running && !n->stopping) {
        n->events->restart_later(n, &m->result);
    }
}

void moved_files_tick(struct node *n)
{
    struct moved_files *m = n->moved_files;

    if (m->checking || n->stopping || n->ticks % CHECK_TICKS != 0) {
        return;
    }
    m->work.data = n;
    m->checking = true;
    work_queue(&n->loop, &m->work, check_run, check_done);
}
