#include "raft/node/archive_calls.h"

#include <stdlib.h>

#include "raft/core/jobs.h"
#include "raft/core/state.h"
#include "raft/node/node.h"
#include "raft/replication/applier.h"
#include "raft/replication/log_reader.h"
#include "vfs/format/entry.h"

#define CALL_TIMEOUT_MS 2000u
#define CATCH_UP_MS 500u
#define CHUNK_BITS 24 /* of an argument that also holds the distance to the transaction's last chunk */

static uint64_t commit_time_of(const struct node *n, const struct node_version *version)
{
    const struct raft_entry *found = inside_entry(&n->raft, version->index);
    struct entry entry;

    return found != NULL && found->type == RAFT_COMMAND &&
                   entry_decode(found->buf.base, found->buf.len, &entry, NULL) == DUST_OK &&
                   vid_equal(&entry.id, &version->id)
               ? entry.time_us
               : 0;
}

static void version_run(struct node *n, struct job *job)
{
    struct call *call = (struct call *)job;
    struct node_version found = {.cluster = n->self.cluster, .member = n->self.id}, *copy;
    struct head_info head;

    if (call_refuse_if_offline(n, call)) {
        return;
    }
    store_agreed(n->db->store, &head);
    found.id = head.id;
    if (vid_none(&head.id) || call->arg[0] > head.seq ||
        (call->arg[0] != 0 && !store_id_of(n->db->store, call->arg[0], &found.id)) ||
        (!heads_index_of(applier_history(n->replicas), &found.id, &found.index) &&
            !vid_equal(&found.id, &n->self.cluster))) {
        call_answer(call, DUST_AGAIN, "the member does not know that version", 0, NULL);
        return;
    }
    found.time_us = n->running ? commit_time_of(n, &found) : 0;
    copy = malloc(sizeof *copy);
    if (copy != NULL) {
        *copy = found;
    }
    call_answer(call, copy != NULL ? DUST_OK : DUST_NOMEM, NULL, 0, copy);
}

int node_version(struct node *n, uint64_t seq, struct node_version *out, struct err *e)
{
    struct call_result r;
    int rv = jobs_call(n, version_run, seq, 0, CALL_TIMEOUT_MS, &r, e);

    if (rv == DUST_OK) {
        memcpy(out, r.data, sizeof *out);
        free(r.data);
    }
    return rv;
}

static void read_run(struct node *n, struct job *job)
{
    struct call *call = (struct call *)job;
    struct log_cursor from = {.index = call->arg[0],
        .chunk = (uint32_t)(call->arg[1] & ((1U << CHUNK_BITS) - 1)),
        .pending = call->arg[0] + (call->arg[1] >> CHUNK_BITS)};
    uint8_t *records;
    size_t len = 0;
    int rv;

    if (call_refuse_if_offline(n, call)) {
        return;
    }
    put64(from.head.b, call->arg[2]);
    put64(from.head.b + 8, call->arg[3]);
    records = n->running ? malloc(LOG_RECORDS_MAX) : NULL;
    rv = !n->running ? DUST_CLOSED : records != NULL ? log_reader_read(n->replicas, from, records, &len) : DUST_NOMEM;
    if (rv != DUST_OK) {
        free(records);
        records = NULL;
    }
    call_answer(call, rv, NULL, len, records);
}

int node_read_log(struct node *n, const struct log_cursor *from, uint8_t **records, size_t *len, struct err *e)
{
    uint64_t chunk = from->chunk != 0 ? (from->pending - from->index) << CHUNK_BITS | from->chunk : 0;
    const uint64_t args[CALL_ARGS] = {from->index, chunk, get64(from->head.b), get64(from->head.b + 8)};
    struct call_result r;
    int rv = jobs_call_args(n, read_run, args, CALL_TIMEOUT_MS, &r, e);

    if (rv == DUST_VOID && node_catch_up(n, CATCH_UP_MS, NULL) != DUST_OK) {
        *records = NULL;
        *len = 0;
        return DUST_OK;
    }
    if (rv == DUST_VOID) {
        rv = jobs_call_args(n, read_run, args, CALL_TIMEOUT_MS, &r, e);
    }
    if (rv == DUST_VOID) {
        return err_set(e, DUST_STALE, "the cluster has not committed that index");
    }
    if (rv == DUST_OK) {
        *records = r.data;
        *len = r.num;
    }
    return rv;
}
