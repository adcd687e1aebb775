#include "raft/node/archive_calls.h"

#include <stdlib.h>

#include "raft/core/jobs.h"
#include "raft/core/state.h"
#include "raft/identity/root.h"
#include "raft/node/node.h"
#include "raft/replication/applier.h"
#include "raft/replication/catalog.h"
#include "raft/replication/shared_log.h"
#include "raft/storage/envelope.h"
#include "vfs/format/entry.h"

#define CALL_TIMEOUT_MS 2000u
#define CATCH_UP_MS 500u
#define CHUNK_BITS 24 /* of an argument that also holds the distance to the transaction's last chunk */

/* Reads a version's commit time from its log entry. 0: the log does not have that entry. */
static uint64_t commit_time_of(const struct node *n, const struct node_version *version)
{
    const struct raft_entry *found = inside_entry(&n->raft, version->index);
    struct envelope v;
    struct entry entry;

    if (found == NULL || found->type != RAFT_COMMAND) {
        return 0;
    }
    if (envelope_read(found->buf.base, found->buf.len, &v, NULL) != DUST_OK || v.kind != ENVELOPE_CHUNK) {
        return 0;
    }
    if (entry_decode(v.body, v.len, &entry, NULL) != DUST_OK) {
        return 0;
    }
    return vid_equal(&entry.id, &version->id) ? entry.time_us : 0;
}

/* Finds the id, the index and the time of the committed version with this number, or of the head for 0. False: it is
 * not known. */
static bool find_version(const struct replica *r, uint64_t seq, struct node_version *found)
{
    struct node *n = r->node;
    struct head_info head;

    store_agreed(r->db->store, &head);
    found->id = head.id;
    if (vid_none(&head.id) || seq > head.seq) {
        return false;
    }
    if (seq != 0 && !store_id_of(r->db->store, seq, &found->id)) {
        return false;
    }

    /* The cluster's first version has the cluster's id, and needs no index from the history. */
    if (!heads_index_of(applier_history(r), &found->id, &found->index) && !vid_equal(&found->id, &n->self.cluster)) {
        return false;
    }
    found->time_us = n->running ? commit_time_of(n, found) : 0;
    return true;
}

static bool answer_question(const struct replica *r, uint64_t question, uint64_t seq, struct node_version *found)
{
    if (question == NODE_SHARED_START) {
        return r->node->running && shared_log_start(r->node, &found->index);
    }
    if (question == NODE_LOG_END && found->is_shared) {
        found->index = shared_log_end(r->node);
        return true;
    }
    return find_version(r, seq, found);
}

/* Answers node_version. The arguments are the question, the database and the version's number. */
static void version_run(struct node *n, struct job *job)
{
    struct call *call = (struct call *)job;
    struct replica *r = replica_find(n, call->arg[1]);
    struct node_version found = {.cluster = n->self.cluster, .member = n->self.id, .database = call->arg[1]}, *copy;

    if (call_refuse_if_offline(n, call)) {
        return;
    }
    if (r == NULL) {
        call_answer(call, DUST_CLOSED, "the database was dropped", 0, NULL);
        return;
    }
    found.is_shared = catalog_in_use(n);
    if (!answer_question(r, call->arg[0], call->arg[2], &found)) {
        call_answer(call, DUST_AGAIN, "the member does not know that version", 0, NULL);
        return;
    }
    copy = malloc(sizeof *copy);
    if (copy != NULL) {
        *copy = found;
    }
    call_answer(call, copy != NULL ? DUST_OK : DUST_NOMEM, NULL, 0, copy);
}

int node_version(struct node *n, enum node_question question, uint64_t database, uint64_t seq, struct node_version *out,
    struct err *e)
{
    struct call_result r;
    int rv = jobs_call_args(n, version_run, (uint64_t[CALL_ARGS]){question, database, seq}, CALL_TIMEOUT_MS, &r, e);

    if (rv == DUST_OK) {
        memcpy(out, r.data, sizeof *out);
        free(r.data);
    }
    return rv;
}

/* Answers with the log's records from the cursor that node_read_log has packed into the arguments. The call's bytes are
 * the first database's name. */
static void read_run(struct node *n, struct job *job)
{
    struct call *call = (struct call *)job;
    struct log_cursor from = {.index = call->arg[0],
        .chunk = (uint32_t)(call->arg[1] & ((1U << CHUNK_BITS) - 1)),
        .pending = call->arg[0] + (call->arg[1] >> CHUNK_BITS),
        .is_shared = call->arg[4] != 0};
    uint8_t *records;
    size_t len = 0;
    int rv;

    if (n->stopping && !node_is_ending(n) && n->state != NODE_FAILED) {
        call_answer(call, DUST_OK, NULL, 0, NULL); /* libraft is being restarted, and the next read tells more */
        return;
    }
    if (call_refuse_if_offline(n, call)) {
        return;
    }
    if (!n->running) {
        call_answer(call, DUST_CLOSED, n->failure.code != DUST_OK ? n->failure.text : NULL, 0, NULL);
        return;
    }
    put64(from.head.b, call->arg[2]);
    put64(from.head.b + 8, call->arg[3]);
    records = malloc(LOG_RECORDS_MAX);
    rv = records != NULL ? shared_log_read(n, from, (const char *)call->bytes, records, &len) : DUST_NOMEM;
    if (rv != DUST_OK) {
        free(records);
        records = NULL;
    }
    call_answer(call, rv, NULL, len, records);
}

/* Has the event loop copy the log's records after a cursor, for an archiver. */
int node_read_log(struct node *n, const struct log_cursor *from, uint8_t **records, size_t *len, struct err *e)
{
    uint64_t chunk = from->chunk != 0 ? (from->pending - from->index) << CHUNK_BITS | from->chunk : 0;
    const uint64_t args[CALL_ARGS] = {
        from->index, chunk, get64(from->head.b), get64(from->head.b + 8), from->is_shared};
    struct call_result r;
    struct root root;
    int rv = root_load(n->db->path, &root, e);
    size_t name_len =
        database_name_check_path(root.first, strlen(root.first), NULL) == DUST_OK ? strlen(root.first) : 0;

    if (rv != DUST_OK) {
        return rv;
    }
    rv = jobs_call_bytes(n, read_run, args, root.first, name_len, CALL_TIMEOUT_MS, &r, e);

    /* The cursor is beyond this member's log. Only after catching up is it certain that it is beyond the cluster's
     * too. */
    if (rv == DUST_VOID && node_catch_up(n, CATCH_UP_MS, NULL) != DUST_OK) {
        *records = NULL;
        *len = 0;
        return DUST_OK;
    }
    if (rv == DUST_VOID) {
        rv = jobs_call_bytes(n, read_run, args, root.first, name_len, CALL_TIMEOUT_MS, &r, e);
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
