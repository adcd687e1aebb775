/* driver_impl - what the files of this folder share. driver.c describes the states and invariants. */
#ifndef DUST_RAFT_COWSQL_DRIVER_IMPL_H
#define DUST_RAFT_COWSQL_DRIVER_IMPL_H

#include "raft/cowsql/compat.h"

struct driver {
    struct raft_log log; /* first: raft.legacy.log points here */
    struct raft *r;
    unsigned short stopped_in; /* the library's state when RAFT_UNAVAILABLE took its place */
    raft_index known_commit;   /* committed in the cluster, though perhaps not stored here yet */
    raft_time previous_window; /* as leader: when the period before raft.election_timer_start began */

    struct request *first_request, *last_request; /* proposals that wait to be applied, oldest first */
    struct raft_change *change;                   /* the membership change under way */
    raft_id catching_up;                          /* not 0: `change` waits for this server, and has no entry yet */
    raft_index change_index;                      /* otherwise: its entry */

    /* The one snapshot that is being taken or installed. */
    struct raft_snapshot snapshot;
    struct raft_buffer received;
    struct raft_io_async_work work;
    struct raft_io_snapshot_put put;
};

/* The memory for writing entries. It is allocated before the library is told of them. */
struct write;

static inline struct driver *driver_of(const struct raft *r)
{
    return (struct driver *)r->legacy.log;
}

static inline bool driver_stopped(const struct raft *r)
{
    return r->state == RAFT_UNAVAILABLE;
}

/* ---- driver.c ---- */

/* Give the library one event and carry out what it asks for. `write` has room for the entries that the event brings, if
 * any, and is used or freed. */
int driver_step(struct raft *r, struct raft_event *event, struct write *write);

/* Take no further part in the cluster. */
void driver_stop(struct raft *r, int status);

/* Set the error message, and return the status. */
int driver_error(struct raft *r, int status);

int driver_copy_configuration(const struct raft_configuration *from, struct raft_configuration *to);

/* ---- events.c ---- */

void events_tick(struct raft_io *io);
void events_receive(struct raft_io *io, struct raft_message *message);

/* ---- output.c ---- */

/* NULL: no memory. */
struct write *output_prepare(struct raft *r, unsigned n_entries);
void output_discard(struct write *write);
void output_write(struct write *write, raft_index first, const struct raft_entry *entries, unsigned n);
void output_send(struct raft *r, const struct raft_message *message);

/* ---- requests.c ---- */

/* Apply what is committed, and complete the requests that waited for it. */
void requests_apply(struct raft *r);

/* Move a promotion or a transfer of leadership on, if it can. */
void requests_poll(struct raft *r);

/* This member leads no longer. */
void requests_fail(struct raft *r);

/* ---- snapshots.c ---- */

void snapshots_take_if_due(struct raft *r);
void snapshots_install(struct raft *r, const struct raft_snapshot_metadata *metadata, struct raft_buffer data);

/* Free a snapshot that raft_io has loaded, except for the contents of its first buffer and its configuration. */
void snapshots_free_shell(struct raft_snapshot *snapshot);

#endif
