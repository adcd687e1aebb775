#include "raft/databases/former_file.h"

#include <string.h>

#include "raft/core/jobs.h"
#include "raft/core/state.h"
#include "raft/identity/label.h"
#include "raft/replication/catalog.h"
#include "vfs/paths/data_dir.h"

/* Answers once the labelled file is no longer a dropped or renamed database's. The call's bytes are the label. A
 * dropped database keeps its row until its files are out of the way. */
static void await_run(struct node *n, struct job *job)
{
    struct call *call = (struct call *)job;
    const struct catalog_row *row;
    struct label label;

    memcpy(&label, call->bytes, sizeof label);
    row = vid_equal(&label.cluster, &n->self.cluster) ? catalog_find(n, label.id) : NULL;
    if (row == NULL || (row->dropped_at == 0 && row->move != MOVE_LEAVING)) {
        call_answer(call, DUST_OK, NULL, 0, NULL);
    } else if (call_may_wait(n, call)) {
        call_park(n, call);
    } else {
        call_answer(call, DUST_BUSY,
            "the database has been dropped or renamed, but this member has not moved its file yet; try again", 0, NULL);
    }
}

int former_file_await(struct node *n, const char *path, uint32_t timeout_ms, struct err *e)
{
    struct label label;

    if (label_load(DATA_DIR(path), &label, NULL) != DUST_OK) {
        return DUST_OK;
    }
    return jobs_call_bytes(n, await_run, (uint64_t[CALL_ARGS]){0}, &label, sizeof label, timeout_ms, NULL, e);
}
