/* What leaves for other members: libraft's messages, past the guard, in parts if they are long, and only the last where
 * that says it all; our own notes; and the commit index, as soon as it matters to somebody.
 *
 * A request of libraft's is never completed before send_message returns, nor ever fails there: libraft would free it
 * twice. It is completed when its last part is on its way, or in a later turn of the loop if there was none. That of a probe does not wait:
 * it holds an array of all entries that the member lacks, and if it failed, libraft would do nothing but probe. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "raft/node/node_impl.h"

#define PART_ENTRIES 1024
#define PART_BYTES ((size_t)1 << 20)
#define PROBE_CHEAP_ENTRIES 4096u
#define NOTICE_DELAY_MS 2
#define RESERVED 256u /* messages of a turn of the loop while there is no memory */

struct send_req {
    struct node *node;
    struct raft_io_send *theirs;
    raft_io_send_cb cb;
    unsigned parts; /* not yet sent */
    int status;
    struct job job; /* to complete it from a later turn, when nothing was sent */
};

int send_init(struct node *n, struct err *e)
{
    n->send_reserve = calloc(RESERVED, sizeof *n->send_reserve);
    return n->send_reserve != NULL ? DUST_OK : err_set(e, DUST_NOMEM, "out of memory");
}

void send_deinit(struct node *n)
{
    free(n->send_reserve);
}

/* There is no way to tell libraft of a request without memory to remember it. So there is some beforehand: without
 * memory nothing leaves, and all of a turn are completed at its end. */
static struct send_req *send_req_new(struct node *n)
{
    struct send_req *s;

    do {
        s = calloc(1, sizeof *s);
        for (unsigned i = 0; s == NULL && i < RESERVED; i++) {
            s = n->send_reserve[i].node == NULL ? &n->send_reserve[i] : NULL;
        }
    } while (s == NULL);
    memset(s, 0, sizeof *s);
    s->node = n;
    return s;
}

static void send_req_free(struct send_req *s)
{
    if (s >= s->node->send_reserve && s < s->node->send_reserve + RESERVED) {
        s->node = NULL;
    } else {
        free(s);
    }
}

static void head_for(struct node *n, raft_id to, struct wire_head *h)
{
    memset(h, 0, sizeof *h);
    h->from = n->self.id;
    h->to = to;
    h->boot = n->boot;
    memcpy(h->cluster, n->self.cluster.b, sizeof h->cluster);
    snprintf(h->address, sizeof h->address, "%s", n->address);
}

static void finish_send(struct send_req *s, int status)
{
    if (status != 0) {
        s->status = status;
    }
    if (--s->parts == 0) {
        if (s->cb != NULL && s->node->raft_open && !s->node->raft_closed) {
            s->cb(s->theirs, s->status);
        }
        send_req_free(s);
    }
}

static void part_sent(void *arg, int status)
{
    finish_send(arg, status == DUST_OK ? 0 : RAFT_NOCONNECTION);
}

static void nothing_sent(struct node *n, struct job *job)
{
    struct send_req *s = (struct send_req *)((char *)job - offsetof(struct send_req, job));

    (void)n;
    finish_send(s, s->status);
}

static void complete_later(struct send_req *s, int status)
{
    s->status = status;
    s->job.run = nothing_sent;
    node_defer(s->node, &s->job);
}

static uint64_t bit_of(raft_id id)
{
    return 1ull << (id % 64);
}

/* ---- who is told what, and who can wait for it ---- */

static int place_of(const struct node *n, raft_id id)
{
    for (int i = 0; i < MAX_MEMBERS; i++) {
        if (n->io.told[i].id == id) {
            return i;
        }
    }
    return -1;
}

static int make_place(struct node *n, raft_id id)
{
    int at = place_of(n, id);

    for (int i = 0; i < MAX_MEMBERS && at < 0; i++) {
        if (!node_knows(n, n->io.told[i].id)) {
            memset(&n->io.told[i], 0, sizeof n->io.told[i]);
            n->io.told[i].id = id;
            at = i;
        }
    }
    return at;
}

static void told(struct node *n, raft_id id, raft_index commit)
{
    int at = make_place(n, id);

    if (at >= 0) {
        n->io.told[at].told = commit;
    }
}

static raft_index was_told(const struct node *n, raft_id id)
{
    int at = place_of(n, id);

    return at >= 0 ? n->io.told[at].told : 0;
}

void send_wanted(struct node *n, raft_id id, raft_index index)
{
    int at = make_place(n, id);

    if (at >= 0) {
        n->io.told[at].wanted = index;
    }
}

static bool is_waiting(const struct node *n, raft_id id)
{
    int at = place_of(n, id);

    return at >= 0 && n->io.told[at].told < n->io.told[at].wanted;
}

/* A commit needs a majority, and the quickest make it. The others need not hear of each entry at once: several together
 * cost them, and us, fewer messages, wake-ups and flushes, which the quickest have for themselves then. They hear so
 * little later (SPAN_WAIT_MS) that whoever falls behind has its place taken at once. */
static void find_prompt(struct node *n)
{
    const struct raft_configuration *conf = &n->raft.configuration;
    uint64_t prompt = 0, first[3] = {0, 0, UINT64_MAX};
    unsigned voters = 0, found = 1;

    if (n->raft.commit_index == n->io.prompt_at) {
        return;
    }
    n->io.prompt_at = n->raft.commit_index;
    for (unsigned i = 0; i < conf->n; i++) {
        voters += conf->servers[i].role == RAFT_VOTER;
    }
    first[0] = bit_of(n->grant.holder); /* who has the turn has to hear of its own at once */
    first[1] = n->io.prompt;
    for (int choice = 0; choice < 3; choice++) {
        for (unsigned i = 0; i < conf->n && found < voters / 2 + 1; i++) {
            uint64_t bit = bit_of(conf->servers[i].id);

            if (conf->servers[i].role == RAFT_VOTER && conf->servers[i].id != n->self.id && (prompt & bit) == 0 &&
                (first[choice] & bit) != 0 && inside_match(&n->raft, i) >= n->raft.commit_index) {
                prompt |= bit;
                found++;
            }
        }
    }
    n->io.prompt = found == voters / 2 + 1 ? prompt : UINT64_MAX;
}

/* Who has the turn hears at once what it is to stand on. */
static bool entries_can_wait(const struct node *n, const struct raft_message *m)
{
    return m->type == RAFT_IO_APPEND_ENTRIES && m->append_entries.n_entries != 0 &&
           (n->io.prompt & bit_of(m->server_id)) == 0 && m->server_id != n->grant.holder &&
           !is_waiting(n, m->server_id) && row_goes_on(&n->io.row, node_now(n)) && !inside_probing(&n->raft, m->server_id);
}

/* An answer that the leader has had already, as to its heartbeats, need not hurry either. Remembers it. */
static bool is_old_answer(struct node *n, const struct raft_message *m)
{
    const struct raft_append_entries_result *now = &m->append_entries_result;
    bool same = m->server_id == n->io.last_answer_to && now->term == n->io.last_answer.term &&
                now->last_log_index == n->io.last_answer.last_log_index;

    if (m->type != RAFT_IO_APPEND_ENTRIES_RESULT || now->rejected != 0) {
        return false;
    }
    n->io.last_answer = *now;
    n->io.last_answer_to = m->server_id;
    return same;
}

/* `s`: the request that it is a part of; NULL: of none. */
static bool put_message(struct node *n, struct send_req *s, const struct raft_message *m)
{
    struct wire_head h;
    size_t size;
    void *msg, *body;

    head_for(n, m->server_id, &h);
    size = wire_raft_size(&h, m);
    msg = peers_alloc(n->peers, size, &body);
    if (msg == NULL) {
        return false;
    }
    wire_raft_put(&h, m, body);
    if (s != NULL) {
        s->parts++;
    }
    peers_send(n->peers, m->server_address, msg, size, is_old_answer(n, m) ? PEER_PATIENT : PEER_NORMAL,
        s != NULL ? part_sent : NULL, s);
    return true;
}

/* ---- entries that wait for more (span.h) ---- */

static void send_span_at(struct node *n, int at)
{
    const struct raft_server *server = inside_server(&n->raft, n->io.told[at].id);
    struct raft_message m = {.type = RAFT_IO_APPEND_ENTRIES, .server_id = n->io.told[at].id};
    struct raft_entry entries[SPAN_ENTRIES_MAX];

    if (span_message(&n->io.told[at].span, &n->raft, entries, &m.append_entries) && server != NULL && node_is_leader(n) &&
        !n->self.refused) {
        m.server_address = server->address;
        put_message(n, NULL, &m);
    }
}

/* Before anything else goes to this member. */
static void send_span(struct node *n, raft_id id)
{
    int at = place_of(n, id);

    if (at >= 0 && !span_is_empty(&n->io.told[at].span)) {
        send_span_at(n, at);
    }
}

static void on_spans_due(uv_timer_t *timer)
{
    struct node *n = timer->data;

    for (int at = 0; at < MAX_MEMBERS && !n->stopping; at++) {
        if (!span_is_empty(&n->io.told[at].span)) {
            send_span_at(n, at);
        }
    }
}

/* False: it has to be sent now. */
static bool send_later(struct node *n, const struct raft_message *m)
{
    int at = entries_can_wait(n, m) ? make_place(n, m->server_id) : -1;

    if (at < 0 || !span_add(&n->io.told[at].span, &m->append_entries)) {
        return false;
    }
    if (!uv_is_active((uv_handle_t *)&n->spans)) {
        uv_timer_start(&n->spans, on_spans_due, SPAN_WAIT_MS, 0);
    }
    return true;
}

static bool send_one(struct node *n, struct send_req *s, const struct raft_message *m)
{
    if (send_later(n, m)) {
        return true;
    }
    send_span(n, m->server_id);
    return put_message(n, s, m);
}

/* ---- a leader is told once what is stored ---- */

void send_answer(struct node *n)
{
    if (n->io.answer_due) {
        n->io.answer_due = false;
        if (n->peers != NULL && !n->stopping) {
            send_one(n, NULL, &n->io.answer);
        }
    }
}

/* Several appends may come to their end together: that the last one is stored says it of all. */
static void answer(struct node *n, const struct raft_message *m)
{
    struct raft_message *due = &n->io.answer;

    if (n->io.answered) {
        return; /* with these very words */
    }
    if (n->io.answer_due &&
        (due->server_id != m->server_id || due->append_entries_result.term != m->append_entries_result.term ||
            due->append_entries_result.last_log_index > m->append_entries_result.last_log_index)) {
        send_answer(n);
    }
    snprintf(n->io.answer_to, sizeof n->io.answer_to, "%s", m->server_address);
    *due = *m;
    due->server_address = n->io.answer_to;
    n->io.answer_due = true;
}

/* libraft answers when it has applied what is agreed on by now. The leader need not wait for that. */
void send_stored(struct node *n)
{
    struct raft_message m = {.type = RAFT_IO_APPEND_ENTRIES_RESULT,
        .append_entries_result = {.term = n->raft.current_term, .last_log_index = n->raft.last_stored}};

    if (!n->io.stored || n->raft.state != RAFT_FOLLOWER || n->self.refused) {
        return;
    }
    n->io.stored = false;
    m.server_id = node_leader(n, &m.server_address);
    if (m.server_id != 0 && guard_send(&n->io.guard, &m)) {
        answer(n, &m);
        send_answer(n);
        n->io.answered = true;
    }
}

int send_message(
    struct raft_io *raft_io, struct raft_io_send *req, const struct raft_message *message, raft_io_send_cb cb)
{
    struct node *n = io_node(raft_io);
    struct raft_message m = *message;
    struct send_req *s = send_req_new(n);
    struct guard_split split;
    struct raft_append_entries part;

    s->theirs = req;
    s->cb = cb;
    s->parts = 1; /* ours, until all parts are on their way */
    if (!guard_send(&n->io.guard, &m) || m.server_address == NULL || n->peers == NULL || n->stopping ||
        n->self.refused) {
        complete_later(s, 0);
        return 0;
    }
    if (m.type == RAFT_IO_APPEND_ENTRIES) {
        bool probe = inside_probing(&n->raft, m.server_id);

        guard_split_init(&split, &n->io.guard, &m, PART_ENTRIES, PART_BYTES);
        while (guard_split_next(&split, &part)) {
            m.append_entries = part;
            if (!send_one(n, probe ? NULL : s, &m)) {
                s->status = RAFT_NOMEM;
                break;
            }
        }
        told(n, m.server_id, m.append_entries.leader_commit);
    } else if (m.type == RAFT_IO_APPEND_ENTRIES_RESULT && m.append_entries_result.rejected == 0) {
        answer(n, &m);
    } else if (!send_one(n, s, &m)) {
        s->status = RAFT_NOMEM;
    }
    complete_later(s, s->status);
    return 0;
}

/* For each probe libraft walks all entries that the member lacks, twice, while no commit gets on. */
void send_tick(struct node *n)
{
    const struct raft_configuration *conf = &n->raft.configuration;

    for (unsigned i = 0; node_is_leader(n) && i < conf->n; i++) {
        const struct raft_server *s = &conf->servers[i];

        if (s->id != n->self.id && inside_probing(&n->raft, s->id) && inside_unsent(&n->raft, i) > PROBE_CHEAP_ENTRIES &&
            !peers_connected(n->peers, s->address)) {
            inside_set_last_probe(&n->raft, s->id, node_now(n));
        }
    }
}

static void put_note(struct node *n, const char *address, raft_id to, const struct note *note, enum peer_class cls)
{
    struct wire_head h;
    size_t size;
    void *msg, *body;

    if (n->peers == NULL || n->stopping || n->self.refused || address == NULL || address[0] == '\0') {
        return;
    }
    send_span(n, to);
    head_for(n, to, &h);
    size = wire_note_size(&h, note);
    msg = peers_alloc(n->peers, size, &body);
    if (msg != NULL) {
        wire_note_put(&h, note, body);
        peers_send(n->peers, address, msg, size, cls, NULL, NULL);
    }
}

void send_note(struct node *n, const char *address, raft_id to, const struct note *note)
{
    put_note(n, address, to, note, PEER_NORMAL);
}

void send_note_soon(struct node *n, const char *address, raft_id to, const struct note *note)
{
    put_note(n, address, to, note, PEER_SOON);
}

/* ---- followers learn the commit index at once ---- */

static void on_notice(uv_timer_t *timer)
{
    send_commit(timer->data, true);
}

/* libraft tells a follower the commit index only with the next entries or the next heartbeat. An empty AppendEntries
 * up to what the follower is known to have carries it at once. Urgent for the member whose transaction was just
 * agreed on, for the one that waits for the turn, and where somebody waits to read; the others hear it when nothing
 * else has told them for a while. */
void send_commit(struct node *n, bool everybody)
{
    struct raft *r = &n->raft;
    uint64_t urgent = n->fsm.urgent, awaited;
    bool rest = false;

    n->fsm.urgent = 0;
    if (!node_is_leader(n) || n->self.refused) {
        n->io.prompt = UINT64_MAX;
        return;
    }
    find_prompt(n);
    awaited = allot_awaited(n);
    if (n->io.moved != r->commit_index) {
        row_add(&n->io.row, r->commit_index - n->io.moved, node_now(n));
        n->io.news = row_goes_on(&n->io.row, node_now(n)) ? n->io.news : r->commit_index;
        n->io.moved = r->commit_index;
    }
    for (unsigned i = 0; i < r->configuration.n; i++) {
        const struct raft_server *server = &r->configuration.servers[i];
        raft_index match = inside_match(r, i);
        raft_index commit = r->commit_index < match ? r->commit_index : match;
        struct raft_message m = {
            .type = RAFT_IO_APPEND_ENTRIES, .server_id = server->id, .server_address = server->address};
        raft_term term;

        if (server->id == n->self.id || commit <= was_told(n, server->id)) {
            continue;
        }
        if (!everybody && server->id != awaited && (urgent & bit_of(server->id)) == 0 && !is_waiting(n, server->id) &&
            was_told(n, server->id) >= n->io.news) {
            rest = true;
            continue;
        }
        term = inside_term(r, match);
        if (term == 0) {
            continue;
        }
        m.append_entries = (struct raft_append_entries){
            .term = r->current_term, .prev_log_index = match, .prev_log_term = term, .leader_commit = commit};
        if (guard_send(&n->io.guard, &m) && send_one(n, NULL, &m)) {
            told(n, server->id, m.append_entries.leader_commit);
        }
    }
    /* While entries follow each other faster than that, they carry it. */
    if (rest && (n->io.noticed != r->commit_index || !uv_is_active((uv_handle_t *)&n->notice))) {
        n->io.noticed = r->commit_index;
        uv_timer_start(&n->notice, on_notice, NOTICE_DELAY_MS, 0);
    }
}
