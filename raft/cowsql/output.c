/* What a step of the library asks for: entries to write and messages to send. */
#include <stdlib.h>

#include "raft/cowsql/driver_impl.h"
#include "raft/cowsql/entries.h"
#include "raft/cowsql/progress.h"

/* The library does not count on the entries of a probe, so a long log need not be walked through for each. */
#define PROBE_ENTRIES_MAX 1024u

struct write {
    struct raft_io_append request;
    struct raft *r;
    struct share *share;
    raft_index first;
    unsigned n;
    struct raft_entry entries[];
};

struct sending {
    struct raft_io_send request;
    struct raft_io_snapshot_get get;
    struct raft *r;
    raft_term term;
    struct raft_message message;
    struct raft_entry entries[];
};

/* ---- entries ---- */

struct write *output_prepare(struct raft *r, unsigned n_entries)
{
    struct write *w = malloc(sizeof *w + n_entries * sizeof w->entries[0]);

    if (w == NULL) {
        return NULL;
    }
    w->request.data = w;
    w->r = r;
    w->share = entries_prepare(&driver_of(r)->log, n_entries);
    if (w->share == NULL) {
        free(w);
        return NULL;
    }
    return w;
}

void output_discard(struct write *write)
{
    if (write != NULL) {
        free(write->share);
        free(write);
    }
}

/* The last of the written entries that has not been truncated meanwhile; 0 if there is none. */
static raft_index last_kept(const struct write *w)
{
    for (unsigned i = w->n; i > 0; i--) {
        const struct raft_entry *entry = entries_get(&driver_of(w->r)->log, w->first + i - 1);

        if (entry != NULL && entry->batch == w->entries[i - 1].batch) {
            return w->first + i - 1;
        }
    }
    return 0;
}

/* Ends a write of entries: tells the library how far the log is on disk, or stops the instance if the write has
 * failed. */
static void on_written(struct raft_io_append *request, int status)
{
    struct write *w = request->data;
    struct raft *r = w->r;
    struct raft_event event = {.type = RAFT_PERSISTED_ENTRIES};

    event.persisted_entries.index = driver_stopped(r) ? 0 : last_kept(w);
    entries_return(w->entries, w->n);
    free(w);
    if (status != 0) {
        driver_stop(r, status);
    } else if (event.persisted_entries.index > r->last_stored) {
        driver_step(r, &event, NULL);
    }
}

/* Adds the entries that the library has accepted to the log in memory, and starts writing them to disk. */
void output_write(struct write *write, raft_index first, const struct raft_entry *entries, unsigned n)
{
    struct raft *r = write->r;
    struct raft_log *log = &driver_of(r)->log;
    int rv = driver_stopped(r) ? RAFT_SHUTDOWN : 0;

    /* The new entries replace conflicting ones. The log in memory follows the library even after a stop, but the disk
     * is then left alone. */
    if (first <= entries_last(log)) {
        entries_truncate(log, first);
        if (rv == 0) {
            rv = r->io->truncate(r->io, first);
        }
    }
    entries_append(log, write->share, entries, n);
    for (unsigned i = 0; i < n; i++) {
        if (entries[i].type == RAFT_CHANGE) {
            r->configuration_uncommitted_index = first + i; /* as a follower the library notes `first` */
        }
    }
    write->first = first;
    write->n = n;

    /* The loan keeps the data alive during the write, even if the entries are truncated meanwhile. */
    entries_lend(log, first, write->entries, n);
    if (rv == 0) {
        rv = r->io->append(r->io, &write->request, write->entries, n, on_written);
    }
    if (rv != 0) {
        on_written(&write->request, rv);
    }
}

/* ---- messages ---- */

/* Releases a message that has been sent or given up. If entries or a snapshot were lost, the leader goes back to
 * probing that follower. */
static void on_sent(struct raft_io_send *request, int status)
{
    struct sending *s = request->data;
    struct raft_message *m = &s->message;
    struct raft_progress *p = s->term == s->r->current_term ? progress_of(s->r, m->server_id) : NULL;

    if (m->type == RAFT_APPEND_ENTRIES) {
        entries_return(s->entries, m->append_entries.n_entries);
    } else if (m->type == RAFT_INSTALL_SNAPSHOT) {
        raft_configuration_close(&m->install_snapshot.conf);
        raft_free(m->install_snapshot.data.base);
    }
    if (status != 0 && p != NULL && (m->type == RAFT_APPEND_ENTRIES || m->type == RAFT_INSTALL_SNAPSHOT)) {
        progress_lost(p);
    }
    free(s);
}

static void send_now(struct sending *s)
{
    int rv = s->r->io->send(s->r->io, &s->request, &s->message, on_sent);

    if (rv != 0) {
        on_sent(&s->request, rv);
    }
}

/* Completes an InstallSnapshot message with the loaded snapshot and sends it, if the follower still needs it. */
static void on_snapshot_loaded(struct raft_io_snapshot_get *get, struct raft_snapshot *snapshot, int status)
{
    struct sending *s = get->data;
    struct raft *r = s->r;
    struct raft_install_snapshot *m = &s->message.install_snapshot;
    struct raft_progress *p = s->term == r->current_term ? progress_of(r, s->message.server_id) : NULL;

    if (status == 0) { /* it may be newer than the one that the library has asked for */
        m->last_index = snapshot->index;
        m->last_term = snapshot->term;
        m->conf = snapshot->configuration;
        m->conf_index = snapshot->configuration_index;
        m->data = snapshot->bufs[0];
        snapshots_free_shell(snapshot);
    }
    if (status != 0 || p == NULL || p->state != PROGRESS_SENDING_SNAPSHOT) {
        on_sent(&s->request, status);
        return;
    }
    p->snapshot_index = m->last_index;

    /* The configuration may have been replaced during the load, and the message's address with it. */
    s->message.server_address = r->configuration.servers[p - r->leader_state.progress].address;
    send_now(s);
}

static void load_snapshot(struct sending *s)
{
    int rv;

    raft_configuration_init(&s->message.install_snapshot.conf);
    s->message.install_snapshot.data = (struct raft_buffer){0};
    s->get.data = s;
    rv = s->r->io->snapshot_get(s->r->io, &s->get, on_snapshot_loaded);
    if (rv != 0) {
        on_sent(&s->request, rv);
    }
}

/* Corrects an AppendEntries message that the library has made, before it is sent. */
static void adjust_entries(struct raft *r, raft_id to, struct raft_append_entries *a)
{
    const struct raft_log *log = &driver_of(r)->log;
    const struct raft_progress *p = progress_of(r, to);

    a->leader_commit = r->commit_index;
    if (p != NULL && p->state == PROGRESS_PROBING && a->n_entries > PROBE_ENTRIES_MAX) {
        a->n_entries = PROBE_ENTRIES_MAX;
    }
    /* While a follower fetches the pages of a snapshot, the library's heartbeats name that snapshot's last entry. Each
     * rejection would make it send the snapshot again, so they name the end of the log. */
    if (p != NULL && p->state == PROGRESS_SENDING_SNAPSHOT && entries_last(log) > log->offset) {
        a->prev_log_index = entries_last(log);
        a->prev_log_term = entries_get(log, a->prev_log_index)->term;
    }
}

/* Sends one of the library's messages, after adding the entries or the snapshot that it refers to. */
void output_send(struct raft *r, const struct raft_message *message)
{
    struct raft_message m = *message;
    unsigned n_entries = 0;
    struct sending *s;

    if (m.type == RAFT_APPEND_ENTRIES) {
        adjust_entries(r, m.server_id, &m.append_entries);
        n_entries = m.append_entries.n_entries;
    }
    s = malloc(sizeof *s + n_entries * sizeof s->entries[0]);

    /* Without memory the message is lost, and Raft sends it again. */
    if (s == NULL) {
        return;
    }
    s->request.data = s;
    s->r = r;
    s->term = r->current_term;
    s->message = m;
    if (m.type == RAFT_APPEND_ENTRIES) {
        entries_lend(&driver_of(r)->log, m.append_entries.prev_log_index + 1, s->entries, n_entries);
        s->message.append_entries.entries = n_entries != 0 ? s->entries : NULL;
    }
    if (m.type == RAFT_INSTALL_SNAPSHOT) {
        load_snapshot(s);
    } else {
        send_now(s);
    }
}
