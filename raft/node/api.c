/* The functions of node.h that inspect or change a running member. Each is called by an SQL thread and runs a job on
 * the event loop thread, which answers with a copy of what was asked for. */
#include "raft/health/start_table.h"
#include "raft/lease/cluster_status.h"
#include "raft/node/node.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "raft/core/forward.h"
#include "raft/core/state.h"
#include "raft/health/departure.h"
#include "raft/health/slow_disk.h"
#include "raft/health/spares.h"
#include "raft/lease/lease_member.h"
#include "raft/membership/change.h"
#include "raft/membership/committed.h"
#include "raft/membership/join.h"
#include "raft/membership/roles.h"
#include "raft/membership/versions.h"
#include "raft/node/node_impl.h"
#include "raft/replication/catalog.h"
#include "raft/replication/proposer.h"
#include "raft/replication/read_index.h"
#include "raft/replication/retention.h"
#include "raft/replication/submit.h"
#include "raft/storage/envelope.h"
#include "vfs/format/entry.h"
#include "vfs/util/clock.h"
#include "vfs/util/id_list.h"

#define VIEW_TIMEOUT_MS 2000u
#define COMMIT_WAIT_MS 400u /* a few heartbeats */
#define CHECKPOINT_WAIT_MS 5000u
#define DEPARTURE_MS 5000u /* an election and a few changes */
#define COMMIT_POLL_NS 10000000
#define CHECKPOINT_POLL_NS 2000000

/* ---- status ---- */

/* Names the member's role, as dust_role() reports it. A state in which it takes no part in Raft comes before its role
 * there. */
static const char *role_of(const struct node *n)
{
    const struct raft_server *self;

    if (n->state == NODE_FAILED) {
        return "failed";
    }
    if (n->stopping) {
        return "stopped";
    }
    if (n->restart_pending) {
        return "recovering";
    }
    if (!n->running) {
        return "joining";
    }
    self = inside_server(&n->raft, n->self.id);
    if (self != NULL && self->role != RAFT_VOTER) {
        return spares_is_spare(n, self) ? "spare" : "standby";
    }
    switch (n->raft.state) {
    case RAFT_LEADER:
        return "leader";
    case RAFT_CANDIDATE:
        return "candidate";
    case RAFT_FOLLOWER:
        return "follower";
    default:
        return "failed";
    }
}

static void key_fingerprints(const struct keys *keys, char *out, size_t size)
{
    char hint[KEY_HINT_TEXT];

    out[0] = '\0';
    for (unsigned i = 0; i < keys->n; i++) {
        size_t used = strlen(out);

        snprintf(out + used, size - used, "%s%s", i == 0 ? "" : ", ", key_hint(keys, i, hint));
    }
}

static void describe_voters(const struct node *n, struct node_view *v)
{
    const struct raft_configuration *conf = &n->raft.configuration;

    if (!n->running || n->stopping) {
        return;
    }
    v->kept_voters = roles_kept_voters(n);
    for (const struct raft_server *s = conf->servers; s < conf->servers + conf->n; s++) {
        if (roles_is_away(n, s)) {
            id_list_add(v->away, sizeof v->away, s->id);
        }
    }
}

/* Answers with a new `struct node_view` of the member's present state. */
static void view_run(struct node *n, struct job *job)
{
    struct call *call = (struct call *)job;
    struct node_view *v = calloc(1, sizeof *v);
    struct peers_stats st = {0};
    const char *leader = NULL;

    if (v == NULL) {
        call_answer(call, DUST_NOMEM, NULL, 0, NULL);
        return;
    }
    v->id = n->self.id;
    snprintf(v->address, sizeof v->address, "%s", n->address);
    v->role = role_of(n);
    v->has_replaced = join_has_replaced(n);
    v->promotion_due = n->self.promotion != 0;
    describe_voters(n, v);
    key_fingerprints(&n->opt.keys, v->key, sizeof v->key);
    v->failure = n->failure;
    FOR_EACH_REPLICA (r, n) {
        v->in_flight += submit_count(r);
    }
    if (n->running && !n->stopping) {
        v->leader_id = node_is_led(n) ? node_leader(n, &leader) : 0;
        snprintf(v->leader, sizeof v->leader, "%s", v->leader_id != 0 ? leader : "");
        v->term = n->raft.current_term;
        v->applied = n->raft.last_applied;
        v->stored = n->raft.last_stored;
        v->commit = n->raft.commit_index;
        v->ready = node_is_leader(n) ? proposer_ready(n) : n->leader_ready;
        v->turn_holder = node_is_leader(n) ? n->replicas->lease_holder : lease_member_holder(n->replicas);
        v->log_bytes = retention_log_bytes(n);
        v->snapshot_index = inside_snapshot_index(&n->raft);
        if (slow_disk_is_slow(n)) {
            slow_disk_explain(n, v->slow);
        }
    }
    if (n->peers != NULL && !n->stopping) {
        peers_stats(n->peers, &st);
        v->messages_in = st.messages_in;
        v->messages_out = st.messages_out;
        v->bytes_in = st.bytes_in;
        v->bytes_out = st.bytes_out;
        v->dropped = st.dropped + n->messages_rejected;
    }

    /* Keep a copy, which node_view gives while the event loop is stalled. */
    pthread_mutex_lock(&n->mutex);
    *n->last_view = *v;
    pthread_mutex_unlock(&n->mutex);
    call_answer(call, DUST_OK, NULL, 0, v);
}

struct node_view *node_view_new(void)
{
    return calloc(1, sizeof(struct node_view));
}

/* Gives the last view, corrected for an event loop that is stalled. The others have stopped hearing this member, so
 * whatever it was, it is not that now. False: there is no such view. */
static bool view_of_stalled(struct node *n, const struct err *why, struct node_view *out)
{
    pthread_mutex_lock(&n->mutex);
    *out = *n->last_view;
    pthread_mutex_unlock(&n->mutex);
    if (out->role == NULL || why->code != DUST_BUSY) {
        return false;
    }
    out->role = n->state == NODE_FAILED ? "failed" : "recovering";
    out->leader_id = out->turn_holder = 0;
    out->leader[0] = '\0';
    out->ready = false;
    snprintf(out->slow, sizeof out->slow, "%s", why->text);
    return true;
}

/* Gives the member's status. If the event loop is stalled, it gives the last known one, corrected for that. */
void node_view(struct node *n, struct node_view *out)
{
    struct call_result r;
    struct err e;
    int rv = n != NULL ? jobs_inspect(n, view_run, 0, &r, &e) : DUST_CLOSED;

    if (rv != DUST_OK && n != NULL && view_of_stalled(n, &e, out)) {
        return;
    }

    /* A stalled event loop that has never given a view is waited for. */
    if (rv == DUST_OK || (rv == DUST_BUSY && jobs_call(n, view_run, 0, 0, VIEW_TIMEOUT_MS, &r, NULL) == DUST_OK)) {
        memcpy(out, r.data, sizeof *out);
        free(r.data);
    } else {
        *out = (struct node_view){.role = "stopped"};
    }
}

/* ---- members ---- */

/* Fill in what this member has heard from another, and what the leader has if its status heartbeat is recent. */
static void describe_member(struct node *n, const struct raft_server *listed, struct node_member *m)
{
    const struct raft_server *server = inside_server(&n->raft, m->id); /* NULL: it is being removed */
    const struct roster *roster = cluster_status_roster(n);
    const struct roster_line *line = roster_find(roster, m->id);
    uint64_t age = node_now(n) - roster->at_ms, fresh = 2ull * n->raft.election_timeout;

    m->last_contact_ms = node_last_heard_ms(n, listed);
    if (node_is_leader(n)) {
        m->has_match = server != NULL;
        m->match_index =
            server != NULL ? inside_match(&n->raft, (unsigned)(server - n->raft.configuration.servers)) : 0;
    } else if (line != NULL && age <= fresh) {
        m->has_match = true;
        m->match_index = line->match_index;
        /* A follower is up if it answers the leader. This member may hear it although it hears nobody. */
        if (line->heard_ms >= 0 && (!m->is_leader || m->last_contact_ms < 0 || (int64_t)age < m->last_contact_ms)) {
            m->last_contact_ms = line->heard_ms + (int64_t)age;
        }
    } else if (!m->is_leader && m->last_contact_ms > (int64_t)fresh) {
        m->last_contact_ms = -1; /* followers do not talk to each other, so silence means nothing */
    }
    snprintf(m->state, sizeof m->state, "%s",
        (m->last_contact_ms < 0)                ? "unknown"
        : (m->last_contact_ms > (int64_t)fresh) ? "down"
                                                : "up");
}

/* If no libraft instance is running, answer the call with the reason and return true. */
static bool refuse_without_instance(struct node *n, struct call *call)
{
    if (n->running && !n->stopping) {
        return false;
    }
    if (n->state == NODE_FAILED) {
        call_answer(call, n->failure.code, n->failure.text, 0, NULL);
    } else {
        call_answer(call, DUST_CLOSED, "this member is not running. SELECT dust_status() shows why", 0, NULL);
    }
    return true;
}

/* Answers with a new list of the members in this configuration, and how each of them is. */
static void answer_members(struct node *n, struct call *call, const struct raft_configuration *conf)
{
    raft_id leader = node_is_led(n) ? node_leader(n, NULL) : 0;
    struct node_member *list;
    raft_index last;

    list = calloc(conf->n + 1, sizeof *list);
    if (list == NULL) {
        call_answer(call, DUST_NOMEM, NULL, 0, NULL);
        return;
    }
    last = raft_last_index(&n->raft);
    for (unsigned i = 0; i < conf->n; i++) {
        struct node_member *m = &list[i];

        m->id = conf->servers[i].id;
        snprintf(m->address, sizeof m->address, "%s", node_address(n, &conf->servers[i]));
        m->role = spares_is_spare(n, &conf->servers[i]) ? RAFT_SPARE : conf->servers[i].role;
        m->is_self = m->id == n->self.id;
        m->is_leader = m->id == leader;

        /* `conf` is a copy only if it is the committed configuration, and a newer one is not committed yet. */
        m->superseded = conf != &n->raft.configuration;
        versions_text(n, m->id, m->version);
        start_table_get_url(n, m->id, m->http);
        if (m->is_self) {
            m->has_match = true;
            m->match_index = n->raft.last_stored;
            snprintf(m->state, sizeof m->state, "up");
        } else {
            describe_member(n, &conf->servers[i], m);
        }
        if (m->has_match) {
            m->lag = last > m->match_index ? last - m->match_index : 0;
        }
    }
    call_answer(call, DUST_OK, NULL, conf->n, list);
}

/* Answers with the list of members. arg[0]: only what is committed. */
static void members_run(struct node *n, struct job *job)
{
    struct call *call = (struct call *)job;
    struct raft_configuration committed;

    if (refuse_without_instance(n, call)) {
        return;
    }
    if (call->arg[0] != 0 && committed_configuration(n, &committed)) {
        answer_members(n, call, &committed);
        raft_configuration_close(&committed);
    } else {
        answer_members(n, call, &n->raft.configuration);
    }
}

/* Make a call whose answer is an array and its length. */
static int call_for_list(
    struct node *n, job_fn run, uint64_t a0, uint64_t a1, void **list, unsigned *count, struct err *e)
{
    struct call_result r;
    int rv = jobs_call(n, run, a0, a1, VIEW_TIMEOUT_MS, &r, e);

    if (rv == DUST_OK) {
        *list = r.data;
        *count = (unsigned)r.num;
    }
    return rv;
}

int node_members(struct node *n, struct node_member **list, unsigned *count, struct err *e)
{
    return call_for_list(n, members_run, 0, 0, (void **)list, count, e);
}

/* Lists the members of the committed configuration, after a short wait if a newer one is pending. A follower can hear
 * that its request for a change has succeeded before it hears the new commit index. */
int node_committed_members(struct node *n, struct node_member **list, unsigned *count, struct err *e)
{
    const struct timespec pause = {.tv_nsec = COMMIT_POLL_NS};
    uint64_t until = clock_ms() + COMMIT_WAIT_MS;

    for (;;) {
        struct call_result r = {.data = NULL};
        int rv = jobs_inspect(n, members_run, 1, &r, e);

        *list = r.data;
        *count = (unsigned)r.num;
        if (rv != DUST_OK || !(*list)[0].superseded || clock_ms() >= until) {
            return rv;
        }
        free(*list);
        nanosleep(&pause, NULL);
    }
}

int node_advertise_http(struct node *n, const char *url, struct err *e)
{
    if (url[0] != '\0' && !http_url_is_valid(url, strlen(url))) {
        return err_set(e, DUST_MISUSE,
            "dust_advertise_http(url): expected http://HOST:PORT or https://HOST:PORT, of at most %d characters and "
            "without a user or a query, or NULL to withdraw the URL",
            HTTP_URL_MAX - 1);
    }
    start_table_set_url(n, url);
    return DUST_OK;
}

/* The caller frees it. NULL: out of memory. */
static char *describe_rename(const struct envelope *v)
{
    char text[2 * DATABASE_NAME_MAX + 8];
    struct renaming r;

    (void)renaming_read(v, &r);
    snprintf(text, sizeof text, "%s -> %s", r.from, r.to);
    return strdup(text);
}

/* ---- the log ---- */

/* Decodes a log entry into a row of dust_log. out->sql is allocated, or NULL. */
static void describe_entry(struct node_entry *out, raft_index index, const struct raft_entry *le)
{
    struct envelope v;
    struct entry entry;
    struct err e;

    *out = (struct node_entry){.index = index, .term = le->term, .bytes = le->buf.len};
    switch (le->type) {
    case RAFT_BARRIER:
        out->kind = "barrier";
        return;
    case RAFT_CHANGE:
        out->kind = "configuration";
        return;
    default:
        break;
    }
    if (envelope_read(le->buf.base, le->buf.len, &v, &e) != DUST_OK ||
        (v.kind == ENVELOPE_CHUNK && entry_decode(v.body, v.len, &entry, &e) != DUST_OK)) {
        out->kind = "unreadable";
        return;
    }

    /* A database's id is the index of the entry that creates it. */
    out->database = v.kind == ENVELOPE_CREATE ? index : v.database;
    if (v.kind == ENVELOPE_RENAME) {
        out->kind = "rename";
        out->sql = describe_rename(&v);
        return;
    }
    if (v.kind != ENVELOPE_CHUNK) {
        out->kind = v.kind == ENVELOPE_CREATE ? "create" : v.kind == ENVELOPE_CANCEL ? "cancel" : "drop";
        out->sql = v.kind == ENVELOPE_CREATE ? strndup((const char *)v.body, v.len) : NULL;
        return;
    }
    out->kind = entry.part == 0 && entry.last ? "transaction" : "part";
    out->id = entry.id;
    out->parent = entry.parent;
    out->origin = entry.origin;
    out->n_pages = entry.n_records;
    out->time_us = entry.time_us;
    if (entry.sql_len != 0) {
        out->sql = strndup(entry.sql, entry.sql_len);
    }
}

/* Answers with descriptions of the applied entries that the log still has. arg[0]: the first index. arg[1]: how many at
 * most. */
static void log_run(struct node *n, struct job *job)
{
    struct call *call = (struct call *)job;
    raft_index index = call->arg[0], max = call->arg[1];
    const struct raft_entry *le;
    struct node_entry *list;
    unsigned count = 0;

    if (refuse_without_instance(n, call)) {
        return;
    }
    if (index <= inside_offset(&n->raft)) {
        index = inside_offset(&n->raft) + 1;
    }
    list = calloc(max + 1, sizeof *list);
    if (list == NULL) {
        call_answer(call, DUST_NOMEM, NULL, 0, NULL);
        return;
    }
    while (count < max && index <= n->raft.last_applied && (le = inside_entry(&n->raft, index)) != NULL) {
        describe_entry(&list[count++], index++, le);
    }
    call_answer(call, DUST_OK, NULL, count, list);
}

int node_log(struct node *n, uint64_t from, unsigned max, struct node_entry **list, unsigned *count, struct err *e)
{
    return call_for_list(n, log_run, from, max, (void **)list, count, e);
}

void node_log_free(struct node_entry *list, unsigned count)
{
    for (unsigned i = 0; i < count; i++) {
        free(list[i].sql);
    }
    free(list);
}

/* ---- changes to the cluster ---- */

/* Makes a membership change as the leader, or forwards it to the leader. arg[0]: what to do. arg[1]: the member. */
static void change_run(struct node *n, struct job *job)
{
    struct call *call = (struct call *)job;
    struct requester who = {.call = call};
    struct change_request request = {.what = call->arg[0], .member_id = call->arg[1]};

    if (node_is_leader(n)) {
        change_lead(n, &who, (int)request.what, request.member_id);
    } else {
        forward_to_leader(n, call, change_request_encode(&request));
    }
}

static bool is_listed(struct node *n, uint64_t id)
{
    struct node_member *list = NULL;
    unsigned count = 0;
    bool found = false;

    if (node_members(n, &list, &count, NULL) == DUST_OK) {
        for (unsigned i = 0; i < count; i++) {
            found = found || list[i].id == id;
        }
        free(list);
    }
    return found;
}

int node_change(struct node *n, enum node_change what, uint64_t id, uint32_t timeout_ms, struct err *e)
{
    bool was_member = what == CHANGE_REMOVE && is_listed(n, id);
    int rv = forward_call(n, change_run, (uint64_t)what, id, NULL, timeout_ms, e);

    /* An earlier attempt has removed the member, and its reply was lost. */
    return rv == DUST_NOTFOUND && was_member ? DUST_OK : rv;
}

static void hand_over_run(struct node *n, struct job *job)
{
    struct call *call = (struct call *)job;
    struct requester who = {.call = call};

    if (node_is_leader(n)) {
        change_lead(n, &who, CHANGE_TRANSFER, 0);
    } else {
        call_answer(call, DUST_OK, NULL, 0, NULL);
    }
}

int node_depart(struct node *n, struct err *e)
{
    return forward_call(n, departure_run, 0, 0, NULL, DEPARTURE_MS, e);
}

void node_hand_over(struct node *n, uint32_t timeout_ms)
{
    forward_call(n, hand_over_run, 0, 0, NULL, timeout_ms, NULL);
}

bool node_was_removed(struct node *n)
{
    return atomic_load(&n->removed);
}

/* ---- the database ---- */

/* Answers once the catalog has reached an index. arg[0]: the index. */
static void catch_up_run(struct node *n, struct job *job)
{
    struct call *call = (struct call *)job;

    if (catalog_position(n) >= call->arg[0]) {
        call_answer(call, DUST_OK, NULL, 0, NULL);
    } else if (call_may_wait(n, call)) {
        call_park(n, call);
    } else {
        call_answer(call, DUST_BUSY,
            "this member has not caught up with the cluster in time. Try again, or use another member", 0, NULL);
    }
}

/* Waits until this member, its catalog included, has all that the cluster has committed so far. After a snapshot
 * transfer or a start, the first database can be ahead of the log, and so of the catalog. */
int node_catch_up(struct node *n, uint32_t timeout_ms, struct err *e)
{
    uint64_t until = clock_ms() + timeout_ms, index, now;
    int rv = read_index_catch_up_passing(n->replicas, 0, &index, timeout_ms, e);

    now = clock_ms();
    return rv == DUST_OK ? jobs_call(n, catch_up_run, index, 0, now < until ? (uint32_t)(until - now) : 1, NULL, e)
                         : rv;
}

int node_outcome(
    struct database *db, const struct vid *id, uint64_t after, uint32_t timeout_ms, enum outcome *out, struct err *e)
{
    return outcome_find(db->rep.ctx, id, after, timeout_ms, out, e);
}

static bool is_first_snapshot_coming(const struct node *n)
{
    if (!n->running || n->raft.configuration.n != 1 || inside_snapshot_index(&n->raft) != 0) {
        return false;
    }
    return inside_taking_snapshot(&n->raft) || n->raft.last_applied < inside_last_index(&n->raft);
}

static void await_first_snapshot_run(struct node *n, struct job *job)
{
    struct call *call = (struct call *)job;

    if (call_may_wait(n, call) && !n->stopping && is_first_snapshot_coming(n)) {
        call_park(n, call);
    } else {
        call_answer(call, DUST_OK, NULL, 0, NULL);
    }
}

void node_await_first_snapshot(struct node *n, uint32_t timeout_ms)
{
    (void)jobs_call(n, await_first_snapshot_run, 0, 0, timeout_ms, NULL, NULL);
}

int node_checkpoint(struct database *db, struct err *e)
{
    uint64_t until = clock_ms() + CHECKPOINT_WAIT_MS;
    struct timespec pause = {.tv_nsec = CHECKPOINT_POLL_NS};
    int rv;

    for (;;) {
        rv = database_checkpoint(db, NULL, e);
        if (rv != DUST_BUSY || clock_ms() >= until) {
            return rv;
        }
        nanosleep(&pause, NULL);
    }
}
