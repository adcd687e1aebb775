/* Joining, in the process that joins. admit.c is the cluster's side.
 *
 * The joiner asks all members it knows (RPC_JOIN); one that is not the leader passes the question on, and the leader
 * answers the joiner. The leader gives it an id never used before (the index of the log at that moment plus one), adds
 * it, and lets it follow as a standby; the joiner writes its `member` file, starts an empty log, receives the pages
 * (receiver.c) and then the log, and when it has caught up asks to be made a voter, if it is to be one. Every step can
 * be repeated: a joiner that asks again, with the same nonce, gets the same id, of another leader too.
 *
 *   joiner: asking ──JOIN_REPLY──▶ empty standby ──pages and log──▶ caught up ──CHANGE promote──▶ voter: up
 *              │                                │ nothing has come for join_stall_ms
 *              └──join_timeout_ms, or a final───┴─▶ failed, and nothing is left behind, unless it has asked to be a
 *                 refusal                              voter: then it may be one, and resumes
 *
 * A joiner whose process ends on the way, once it has its `member` file, is a member: it resumes as an empty standby,
 * and the file says whether it is still to ask to be made a voter, and from which index on. */
#include "raft/membership/join.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "raft/core/rights_table.h"
#include "raft/core/rpc.h"
#include "raft/core/state.h"
#include "raft/membership/bootstrap.h"
#include "raft/membership/change.h"
#include "raft/membership/contacts.h"
#include "raft/membership/roles.h"
#include "raft/membership/versions.h"
#include "raft/net/messages.h"
#include "raft/transfer/receiver.h"
#include "vfs/paths/patterns.h"

#pragma GCC diagnostic ignored "-Wframe-larger-than=" /* the large frames are on the event loop's stack */

#define JOIN_REPEAT_MS 300
#define PROMOTE_REPEAT_MS 200
#define LOG_CHANGED_MS 2000u /* between two log lines on what it waits for, if that has changed */
#define LOG_AGAIN_MS 30000u  /* and if not */

struct join {
    bool joining;
    bool has_replaced;
    uint64_t logged_ms;        /* when it last logged what it waits for, or began to wait */
    char logged[ERR_TEXT_MAX]; /* and what that was */
    uint64_t asked_ms, joined_ms;
    uint64_t moved_ms;     /* when the log or the pages last made progress */
    raft_index seen_log;   /* how far the log had come then */
    uint32_t seen_page;    /* and the pages */
    struct err join_err;   /* the last refusal, for the message at the deadline */
    raft_index join_index; /* the commit index when this member was added */
};

struct join *join_new(void)
{
    return calloc(1, sizeof(struct join));
}

/* ---- the joiner ---- */

/* The leader says that this file is not the cluster's first database (admit.c). */
static void follow_redirect(struct node *n, const struct note *note)
{
    char name[DATABASE_NAME_MAX + 1];
    struct err e;
    bool is_valid;

    note_text(note, name, sizeof name);
    is_valid = strcmp(name, DIRECTORY_MEMBER) == 0 || database_name_check(note->text, note->text_len, NULL) == DUST_OK;
    if (is_valid && n->opt.first_name != NULL) {
        memcpy(n->opt.first_name, name, sizeof name);
    }
    err_set(&e, DUST_REFUSED,
        "%s will not join the cluster, because it is not the cluster's first database. Join with a file named %s",
        patterns_file_name(n->db->path), is_valid ? name : "as the leader's is");
    if (is_valid && is_directory_member(n->db->path)) {
        err_set(&e, DUST_REFUSED, "the cluster has no directory member, so this member joins with its first database, %s", name);
    }
    n->events->fail(n, &e);
}

/* It replaces a member that has lost its disk (admit.c). */
static void inherit_role(struct node *n, enum member_role role)
{
    n->self.role = role;
    n->opt.standby = role != MEMBER_VOTER;
    n->opt.must_vote = false;
}

void join_reply_received(struct node *n, const struct note *note)
{
    struct join *j = n->join;
    struct join_reply reply = join_reply_decode(note);
    char text[ERR_TEXT_MAX];
    struct err e;
    int rv = DUST_OK;

    if (!j->joining || n->self.id != 0 || n->state == NODE_FAILED || reply.request != n->boot) {
        return; /* (an answer to an earlier try may have been under way: the member it names may be gone) */
    }
    if (note->code == DUST_MOVED) {
        follow_redirect(n, note);
        return;
    }
    if (note->code != DUST_OK) {
        note_text(note, text, sizeof text);
        err_set(&j->join_err, note->code, "%s", text);
        j->has_replaced = j->has_replaced || strstr(text, ADDRESS_TAKEN_TEXT) != NULL;
        if (note->code != DUST_AGAIN) {
            n->events->fail(n, &j->join_err);
        }
        return;
    }
    if (reply.cluster_len != 16 || reply.member_id == 0 || reply.page_size < 512 || reply.page_size > 65536 ||
        (reply.page_size & (reply.page_size - 1)) != 0) {
        return;
    }
    memcpy(n->self.cluster.b, reply.cluster, 16);
    n->self.id = reply.member_id;
    n->self.page_size = (uint32_t)reply.page_size;
    n->db->origin = n->self.id;
    rights_table_join(n, reply.rights, reply.rights_len);
    database_set_page_size(n->db, n->self.page_size);
    j->join_index = reply.commit_index;
    if (reply.inherited != 0 && reply.inherited <= 1U + MEMBER_SPARE) {
        inherit_role(n, (enum member_role)(reply.inherited - 1));
    }
    n->self.promotion = n->opt.standby ? 0 : j->join_index != 0 ? j->join_index : 1;
    rv = store_format(n->db->store, n->self.page_size, &(struct vid){{0}}, 0, 0, &e);
    if (rv == DUST_OK) {
        rv = member_save(n->db->dir, &n->self, &e);
    }
    if (rv == DUST_OK) {
        rv = n->events->start_raft(n, &e);
    }
    if (rv != DUST_OK) {
        n->events->fail(n, &e);
        return;
    }
    j->joined_ms = node_now(n);
    j->join_err.text[0] = '\0';
}

void join_told(struct node *n, const struct note *note)
{
    char text[ERR_TEXT_MAX];

    if (n->join->joining && note->text_len != 0) {
        note_text(note, text, sizeof text);
        err_set(&n->join->join_err, note->code, "%s", text);
    }
}

/* Taken in: is anything coming? That pages which have come are put into app.db takes as long as the disk does. */
static bool stalled(struct node *n)
{
    struct join *j = n->join;
    raft_index log = n->raft.last_stored + n->raft.last_applied;
    uint32_t page = receiver_next_page(n);

    if (j->moved_ms == 0 || log > j->seen_log || page > j->seen_page) {
        j->moved_ms = node_now(n);
        j->seen_log = log > j->seen_log ? log : j->seen_log;
        j->seen_page = page > j->seen_page ? page : j->seen_page;
    }
    return !receiver_writing(n) && node_now(n) - j->moved_ms > n->opt.join_stall_ms;
}

/* Fills in request->names. Patterns that are too long for the buffer are sent as "*", which is stricter. */
static void add_names(const struct node *n, struct join_request *request, char *buffer, size_t size)
{
    const char *patterns = n->opt.join_patterns != NULL ? n->opt.join_patterns : "";
    size_t path_len = strlen(n->db->path);
    int len = snprintf(buffer, size, "%.255s%c%s%c%.255s%c%s", patterns_file_name(n->db->path), '\0',
        strlen(patterns) + 769 <= size ? patterns : "*", '\0', n->opt.join_name != NULL ? n->opt.join_name : "", '\0',
        n->db->path + (path_len > 255 ? path_len - 255 : 0));

    request->names = (const uint8_t *)buffer;
    request->names_len = (uint32_t)len + 1;
}

static uint64_t time_limit_ms(const struct node *n)
{
    uint32_t ms = n->opt.join_timeout_ms != 0 ? n->opt.join_timeout_ms : JOIN_DEFAULT_MS;
    bool answered = n->join->join_err.text[0] != '\0' || n->self.id != 0;

    ms = answered && n->opt.join_answered_ms > ms ? n->opt.join_answered_ms : ms;
    return ms == JOIN_NO_LIMIT ? UINT64_MAX : ms;
}

void join_wait(struct node *n, uint64_t waited_ms, const char *reason)
{
    struct join *j = n->join;
    const char *verb = n->forming ? "form a" : "join the";
    struct err e;

    if (waited_ms > time_limit_ms(n)) {
        err_set(&e, DUST_NOLEADER, "could not %s cluster within %llu ms: %s", verb,
            (unsigned long long)time_limit_ms(n), reason);
        n->events->fail(n, &e);
    } else if (j->logged_ms == 0) {
        j->logged_ms = node_now(n) - LOG_CHANGED_MS / 2;
    } else if (node_now(n) - j->logged_ms >= (strcmp(j->logged, reason) != 0 ? LOG_CHANGED_MS : LOG_AGAIN_MS)) {
        j->logged_ms = node_now(n);
        snprintf(j->logged, sizeof j->logged, "%s", reason);
        report(&n->db->report, DUST_OK, "%s: %s", n->forming ? REPORT_BOOTSTRAPPING : REPORT_JOINING, reason);
    }
}

static void describe_wait(const struct node *n, struct err *why)
{
    struct err name;

    if (n->join->join_err.text[0] != '\0') {
        *why = n->join->join_err;
        return;
    }
    if (!bootstrap_may_join(n)) {
        bootstrap_describe(n, why->text, sizeof why->text);
    } else {
        err_set(why, DUST_NOLEADER,
            "no member responded at the given addresses. The members must also be able to reach this one at %.100s. A "
            "member's file may not be open in any program or `dust serve`. Check the addresses%s%s",
            n->address,
            n->opt.keys.is_local ? ". If the cluster has a key file, or another user or home, give a member's "
                                   "DB-dust/key or key-local with --keyfile FILE (or keyfile=FILE)"
                                 : ", and that all members have the same key (dust_status shows its fingerprint)",
            n->opt.bootstrap_expect == 0
                ? ""
                : ". This member has seen a cluster there before, so it does not form a new "
                  "one. If that cluster is gone for good, delete this member's state directory");
    }
    if (n->opt.standby) {
        err_add(why, ". A standby or a spare never forms a cluster, and does not count for bootstrap_expect: to form "
                     "one, start this member without `role`");
    }
    for (unsigned i = 0; i < n->opt.n_join; i++) {
        if (peers_unresolved(n->peers, n->opt.join[i].text, &name)) {
            err_add(why, " (%.300s)", name.text);
            return;
        }
    }
    if (bootstrap_may_join(n) && address_is_name(n->address)) {
        err_add(
            why, ". The members have to be able to resolve %.100s", n->address);
    }
}

/* Ask every member that `join` stands for, except this one. */
static void ask(struct node *n)
{
    struct join_request request = {.request = n->boot,
        .incarnation = n->boot,
        .standby = n->opt.standby,
        .bootstrapping = n->opt.bootstrap_expect != 0,
        .release = release_own(),
        .address = n->address,
        .address_len = (uint32_t)strlen(n->address)};
    struct address found[CONTACTS_MAX];
    char names[2048];

    add_names(n, &request, names, sizeof names);
    bootstrap_ask_to_join(n, join_request_encode(&request));
    for (unsigned i = 0; i < n->opt.n_join && bootstrap_may_join(n); i++) {
        unsigned count = peers_expand(n->peers, n->opt.join[i].text, found, CONTACTS_MAX);

        for (unsigned k = 0; k < count; k++) {
            if (!contacts_is_own(n, found[k].text)) {
                rpc_send(n, found[k].text, 0, join_request_encode(&request));
            }
        }
    }
}

/* Ends the join if the leader is too old, which shows only after it has added this member. Returns whether it has ended. */
static bool fail_if_leader_is_refused(struct node *n)
{
    raft_id leader = n->running ? node_leader(n, NULL) : 0;
    struct err e;

    if (leader == 0 || versions_check_member(n, leader, starts_known(&n->starts, leader), &e) == DUST_OK) {
        return false;
    }
    err_add(&e, ". That member has already added this one: run dust_remove(%llu) there", (unsigned long long)n->self.id);
    e.code = DUST_REFUSED;
    n->join->joining = false;
    n->events->fail(n, &e);
    return true;
}

/* Ask the members we were told of; and once taken in, see whether we have arrived. */
void join_tick(struct node *n, bool is_held_back)
{
    struct join *j = n->join;
    const struct raft_server *self;
    struct err e = {0};

    if (j->joined_ms == 0) {
        if (j->asked_ms == 0 || node_now(n) - j->asked_ms >= JOIN_REPEAT_MS) {
            j->asked_ms = node_now(n);
            ask(n);
        }
        describe_wait(n, &e);
        join_wait(n, n->name_wait_ms + n->ticks * TICK_MS, e.text);
        return;
    }
    if (n->forming) {
        return; /* bootstrap_wait.c has the time limit */
    }
    if (fail_if_leader_is_refused(n)) {
        return;
    }
    self = inside_server(&n->raft, n->self.id); /* none while it waits for its disk (restart.c) */
    if (self != NULL && n->raft.last_applied >= j->join_index && n->db->page_size != 0 &&
        (n->opt.standby || n->opt.vote_later || self->role == RAFT_VOTER) && n->leader_ready &&
        (!is_held_back || n->opt.standby || stalled(n))) {
        j->joining = false;
        node_set_up(n);
    } else if (stalled(n) && *n->opt.counted_on) {
        err_set(&e, DUST_NOLEADER,
            "join stalled: added as member %llu and about to become a voter, but received no data for %u ms. Open the "
            "database again to resume the join, because the cluster may already depend on this member's vote",
            (unsigned long long)n->self.id, n->opt.join_stall_ms);
        j->joining = false;
        n->events->fail(n, &e);
    } else if (stalled(n)) {
        err_set(&e, n->restart_pending ? n->failure.code : DUST_NOLEADER,
            "join stalled: added as member %llu, but received no data for %u ms. Join again from the same address. Run "
            "dust_remove(%llu) on another member if this one is not to come back (%s)",
            (unsigned long long)n->self.id, n->opt.join_stall_ms, (unsigned long long)n->self.id,
            n->restart_pending            ? n->failure.text
            : j->join_err.text[0] != '\0' ? j->join_err.text
                                          : "check that the leader is healthy and that a majority is up");
        j->joining = false;
        n->events->fail(n, &e);
    }
}

void join_start(struct node *n)
{
    n->join->joining = true;
    join_tick(n, false);
}

uint64_t join_added_ms(const struct node *n)
{
    return n->join->joined_ms;
}

bool join_has_replaced(const struct node *n)
{
    return n->join->has_replaced;
}

bool join_active(const struct node *n)
{
    return n->join->joining;
}

/* ---- to be a voter ---- */

/* It is a voter, or is to be none: the file says so before anything else may happen to its role. If it cannot be written,
 * this is tried again. */
static void promotion_over(struct node *n, enum member_role role)
{
    struct member self = n->self;

    self.promotion = 0;
    self.role = role;
    if (member_save(n->db->dir, &self, NULL) == DUST_OK) {
        n->self = self;
    }
}

/* A leader of 0.8.0 demotes nobody, so a deploy that upgrades onto new addresses would leave no majority. */
static void ask_to_lead_old_members(struct node *n)
{
    struct change_request request = {.what = CHANGE_TRANSFER, .member_id = n->self.id};
    const char *address;
    raft_id leader = node_leader(n, &address);

    if (change_count_voters(n) > ROLES_LEAST_KEPT && versions_member_is_known(n, leader) &&
        !versions_member_has(n, leader, "0.9.0")) {
        rpc_send(n, address, leader, change_request_encode(&request));
    }
}

/* Taken in, and to be a voter: ask for it until it is so, in this start of the member or in a later one. Once it has been
 * one it does not ask any more, so that it stays what it is made then. */
void join_promote_tick(struct node *n)
{
    const struct raft_server *self = inside_server(&n->raft, n->self.id);
    struct change_request request = {.what = CHANGE_PROMOTE,
        .member_id = n->self.id,
        .by_join = true,
        .may_be_spare = !n->opt.must_vote,
        .expected = n->opt.bootstrap_expect};
    const char *address;
    raft_id leader;

    if (n->self.promotion == 0 || (n->opt.vote_later && !n->forming) || !n->running ||
        n->ticks % (PROMOTE_REPEAT_MS / TICK_MS) != 0 || self == NULL) {
        return;
    }
    leader = node_leader(n, &address);
    if (self->role == RAFT_VOTER) {
        /* The entry can still be truncated unless it is committed. After a restart, only the log tells. */
        if (!inside_has_change(&n->raft, n->raft.commit_index + 1)) {
            promotion_over(n, MEMBER_VOTER);
            ask_to_lead_old_members(n);
        }
    } else if (leader != 0 && n->raft.last_applied >= n->self.promotion) {
        if (n->join->joining) {
            *n->opt.counted_on = true;
        }
        rpc_send(n, address, leader, change_request_encode(&request));
    }
}

/* Only one answer is news: that it was demoted meanwhile, or is to be a spare. The shape that says so comes first. */
void join_promote_answered(struct node *n, const struct note *note)
{
    if (n->running && n->self.promotion != 0 && note->code == DUST_REFUSED) {
        n->opt.standby = true; /* what join_tick waits for, if the join is still under way */
        promotion_over(n, roles_lists(n, n->self.id) ? MEMBER_SPARE : MEMBER_STANDBY);
        if (n->self.role == MEMBER_SPARE) {
            report(&n->db->report, DUST_OK,
                "this member is a spare, because the cluster has its voters. To add a voter, run `dust promote %llu`",
                (unsigned long long)n->self.id);
        }
    }
}
