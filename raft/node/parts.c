#include "raft/node/parts.h"

#include <stdlib.h>

#include "raft/core/forward.h"
#include "raft/core/health_table.h"
#include "raft/core/jobs.h"
#include "raft/core/rights_table.h"
#include "raft/databases/database_cache.h"
#include "raft/databases/folder_claims.h"
#include "raft/databases/member_wait.h"
#include "raft/databases/rename_cleanup.h"
#include "raft/databases/replica_parts.h"
#include "raft/databases/rights_watch.h"
#include "raft/databases/seen_logs.h"
#include "raft/health/condition.h"
#include "raft/health/erasure.h"
#include "raft/health/fast_election.h"
#include "raft/health/key_reload.h"
#include "raft/health/moved_files.h"
#include "raft/health/programs.h"
#include "raft/health/refetch.h"
#include "raft/health/repair.h"
#include "raft/health/reports.h"
#include "raft/health/single_member.h"
#include "raft/health/slow_disk.h"
#include "raft/health/slow_leader.h"
#include "raft/health/spares.h"
#include "raft/health/start_table.h"
#include "raft/lease/cluster_status.h"
#include "raft/lease/lease_leader.h"
#include "raft/lease/lease_member.h"
#include "raft/lease/lock_renewal.h"
#include "raft/lease/read_lease_leader.h"
#include "raft/lease/read_lease_member.h"
#include "raft/membership/admit.h"
#include "raft/membership/bootstrap.h"
#include "raft/membership/change.h"
#include "raft/membership/divergence.h"
#include "raft/membership/join.h"
#include "raft/membership/move.h"
#include "raft/membership/roles.h"
#include "raft/membership/versions.h"
#include "raft/node/loop.h"
#include "raft/node/node_impl.h"
#include "raft/node/restart.h"
#include "raft/replication/archivers.h"
#include "raft/replication/catalog.h"
#include "raft/replication/early_commit.h"
#include "raft/replication/fsm.h"
#include "raft/replication/io.h"
#include "raft/replication/name_records.h"
#include "raft/replication/named_locks.h"
#include "raft/replication/proposer.h"
#include "raft/replication/read_index.h"
#include "raft/replication/renames.h"
#include "raft/replication/replicate.h"
#include "raft/replication/retention.h"
#include "raft/replication/submit.h"
#include "raft/replication/throttle.h"
#include "raft/transfer/installer.h"
#include "raft/transfer/receiver.h"
#include "raft/transfer/sender.h"
#include "vfs/util/clock.h"

static void on_transactions_queued(struct node *n)
{
    FOR_EACH_REPLICA (r, n) {
        submit_pump(r);
    }
}

static void on_leader_ready(struct node *n)
{
    n->ready_ms = node_now(n);
    cluster_status_leader_ready(n);
    FOR_EACH_REPLICA (r, n) {
        lease_leader_ready(r);
        submit_again(r);
    }
}

static const struct node_events events = {
    .fail = node_fail,
    .restart_later = restart_later,
    .start_raft = node_begin_raft,
    .transactions_queued = on_transactions_queued,
    .before_rpc = replicate_flush,
    .applied = submit_applied,
    .aborted = submit_void,
    .leader_ready = on_leader_ready,
    .awaited_member = lease_leader_awaited,
    .visible_index = read_lease_visible,
    .lease_confirmed = read_lease_leader_confirmed,
    .transfer_refused = join_told,
    .repair_refused = repair_refused,
    .repair_may_ask = repair_may_ask,
};

/* Each part: its field in `struct node`, and its constructor. A new part holds nothing but its own memory. */
#define PARTS(X)                                                                                                       \
    X(addresses, addresses_new)                                                                                        \
    X(jobs, jobs_new)                                                                                                  \
    X(forward, forward_new)                                                                                            \
    X(health_table, health_table_new)                                                                                  \
    X(rights_table, rights_table_new)                                                                                  \
    X(archivers, archivers_new)                                                                                        \
    X(catalog, catalog_new)                                                                                            \
    X(renames, renames_new)                                                                                            \
    X(name_records, name_records_new)                                                                                  \
    X(rename_cleanup, rename_cleanup_new)                                                                              \
    X(early_commit, early_commit_new)                                                                                  \
    X(fsm, fsm_new)                                                                                                    \
    X(io, io_new)                                                                                                      \
    X(named_locks, named_locks_new)                                                                                    \
    X(proposer, proposer_new)                                                                                          \
    X(read_index, read_index_new)                                                                                      \
    X(replicate, replicate_new)                                                                                        \
    X(retention, retention_new)                                                                                        \
    X(throttle, throttle_new)                                                                                          \
    X(installer, installer_new)                                                                                        \
    X(receiver, receiver_new)                                                                                          \
    X(sender, sender_new)                                                                                              \
    X(admit, admit_new)                                                                                                \
    X(bootstrap, bootstrap_new)                                                                                        \
    X(change, change_new)                                                                                              \
    X(divergence, divergence_new)                                                                                      \
    X(versions, versions_new)                                                                                          \
    X(join, join_new)                                                                                                  \
    X(move, move_new)                                                                                                  \
    X(cluster_status, cluster_status_new)                                                                              \
    X(lock_renewal, lock_renewal_new)                                                                                  \
    X(single_member, single_member_new)                                                                                \
    X(condition, condition_new)                                                                                        \
    X(erasure, erasure_new)                                                                                            \
    X(fast_election, fast_election_new)                                                                                \
    X(key_reload, key_reload_new)                                                                                      \
    X(moved_files, moved_files_new)                                                                                    \
    X(programs, programs_new)                                                                                          \
    X(refetch, refetch_new)                                                                                            \
    X(reports, reports_new)                                                                                            \
    X(slow_disk, slow_disk_new)                                                                                        \
    X(slow_leader, slow_leader_new)                                                                                    \
    X(roles, roles_new)                                                                                                \
    X(spares, spares_new)                                                                                              \
    X(start_table, start_table_new)                                                                                    \
    X(folder_claims, folder_claims_new)                                                                                \
    X(read_lease_leader, read_lease_leader_new)                                                                        \
    X(read_lease_member, read_lease_member_new)                                                                        \
    X(seen_logs, seen_logs_new)                                                                                        \
    X(member_wait, member_wait_new)                                                                                    \
    X(database_cache, database_cache_new)                                                                              \
    X(rights_watch, rights_watch_new)                                                                                  \
    X(event_loop, loop_new)                                                                                            \
    X(last_view, node_view_new)                                                                                        \
    X(restart, restart_new)                                                                                            \
    X(thread, node_thread_new)

static void free_parts(struct node *n)
{
#define FREE_PART(field, constructor) free(n->field);
    PARTS(FREE_PART)
#undef FREE_PART
    free(n);
}

/* Allocates a node with all its parts and the first database's replica, so that none of that can fail later, during a
 * commit. */
struct node *parts_create(struct database *db)
{
    struct node *n = calloc(1, sizeof *n);
    bool complete = true;

    if (n == NULL) {
        return NULL;
    }
#define NEW_PART(field, constructor)                                                                                   \
    n->field = (constructor)();                                                                                        \
    complete = complete && n->field != NULL;
    PARTS(NEW_PART)
#undef NEW_PART
    n->replicas = complete ? replica_create(n, db, 0) : NULL;
    if (n->replicas == NULL) {
        free_parts(n);
        return NULL;
    }
    n->db = db;
    n->events = &events;
    pthread_mutex_init(&n->mutex, NULL);
    cond_init_monotonic(&n->cond);
    return n;
}

/* Releases what the parts hold, and then frees the node. */
void parts_destroy(struct node *n)
{
    if (n == NULL) {
        return;
    }
    read_index_deinit(n);
    database_cache_deinit(n);
    folder_claims_release(n);
    replica_destroy(n->replicas);
    proposer_deinit(n);
    start_table_deinit(n);
    name_records_deinit(n); /* before the catalog, through whose rows they are reached */
    catalog_deinit(n);
    promise_close(&n->promise);
    rights_table_deinit(n);
    jobs_deinit(n);
    pthread_cond_destroy(&n->cond);
    pthread_mutex_destroy(&n->mutex);
    free_parts(n);
}

void parts_leader_changed(struct node *n)
{
    bool leases_end;

    proposer_leader_changed(n);
    leases_end = cluster_status_leader_changed(n);
    FOR_EACH_REPLICA (r, n) {
        submit_leader_changed(r);
        if (leases_end) {
            lease_member_reset(r);
            lease_leader_reset(r);
        }
    }
}

/* Answers everybody who waits on this member with an error. Without `transaction_text`, transactions stay in flight. */
void parts_fail_waiters(struct node *n, const char *transaction_text, int code, const char *text)
{
    if (transaction_text != NULL) {
        FOR_EACH_REPLICA (r, n) {
            submit_fail(r, DUST_UNKNOWN, transaction_text);
        }
    }
    change_fail(n, code, text);
    forward_fail(n, code, text);
    read_index_fail(n, code, text);
    read_lease_member_stop(n);
    member_wait_fail(n);

    /* The event loop is about to end. Parked calls get a chance to see that, and a snapshot must stop waiting in the
     * thread pool. */
    if (n->stopping) {
        jobs_run_parked(n);
        catalog_end_snapshot(n);
    }
}
