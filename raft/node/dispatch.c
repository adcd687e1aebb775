/* Incoming messages. Only those encrypted for this incarnation get here (net/channel.c).
 *
 * A message is dropped unless it is well-formed, from this cluster, addressed to this member, and sent by another
 * member that is neither a clone nor too old. The messages of a join are exempt, because the joining process has no
 * identity yet. A leader also drops messages from former members, and tells them that they were removed.
 *
 * libraft's messages then go through the guard to libraft, and dust's own to the part that they are for. */
#include "raft/node/dispatch.h"

#include <string.h>

#include "raft/core/forward.h"
#include "raft/core/rpc.h"
#include "raft/core/state.h"
#include "raft/databases/member_wait.h"
#include "raft/databases/requests.h"
#include "raft/databases/rights_watch.h"
#include "raft/health/departure.h"
#include "raft/health/erasure.h"
#include "raft/health/fast_election.h"
#include "raft/health/reports.h"
#include "raft/lease/cluster_status.h"
#include "raft/lease/lease_leader.h"
#include "raft/lease/lease_member.h"
#include "raft/lease/lock_renewal.h"
#include "raft/lease/read_lease_leader.h"
#include "raft/lease/read_lease_member.h"
#include "raft/membership/admit.h"
#include "raft/membership/bootstrap.h"
#include "raft/membership/change.h"
#include "raft/membership/clone_check.h"
#include "raft/membership/join.h"
#include "raft/membership/move.h"
#include "raft/membership/retire.h"
#include "raft/membership/roles.h"
#include "raft/membership/superseded.h"
#include "raft/membership/versions.h"
#include "raft/replication/early_commit.h"
#include "raft/replication/io.h"
#include "raft/replication/proposer.h"
#include "raft/replication/read_index.h"
#include "raft/replication/submit.h"
#include "raft/transfer/installer.h"
#include "raft/transfer/receiver.h"
#include "raft/transfer/sender.h"

/* Passes one of dust's own messages, which admit() has accepted, to the part that handles its kind. */
static void dispatch_rpc(struct node *n, const struct wire_head *h, const struct note *note)
{
    switch (note->kind) {
    case RPC_SUBMIT:
        read_lease_leader_expect_writer(n, h->from);
        proposer_received(n, h, note);
        break;
    case RPC_SUBMIT_REFUSED:
        if (replica_find(n, note->database) != NULL) {
            submit_refused(replica_find(n, note->database), note);
        }
        break;
    case RPC_LEADER_STORED:
        early_commit_received(n, h, note);
        break;
    case RPC_LEASE_STATE:
        lease_member_received(n, h, note);
        break;
    case RPC_LEASE_REQUEST:
        lease_leader_received(n, h, note);
        break;
    case RPC_FETCH:
        if (n->running) {
            sender_received(n, h, note);
        }
        break;
    case RPC_FETCH_REPLY:
        if (n->running) {
            receiver_received(n, note);
        }
        break;
    case RPC_JOIN:
        if (!bootstrap_request_received(n, note)) {
            admit_received(n, note);
        }
        break;
    case RPC_PROBE_REPLY:
        bootstrap_reply_received(n, h, note);
        break;
    case RPC_JOIN_REPLY:
        join_reply_received(n, note);
        break;
    case RPC_CHANGE:
        if (change_request_decode(note).what == CHANGE_DEPART) {
            departure_received(n, h, note);
        } else {
            change_received(n, h, note);
        }
        break;
    case RPC_CATALOG:
        requests_received(n, h, note);
        break;
    case RPC_CHANGE_REPLY:
        /* A new member's request for its own promotion has no number. */
        if (note->req == 0) {
            join_promote_answered(n, note);
        } else {
            forward_reply_received(n, note);
        }
        break;
    case RPC_READ_INDEX:
        read_lease_leader_expect_writer(n, h->from); /* it may be a transaction that has changed nothing */
        read_index_received(n, h, note);
        break;
    case RPC_READ_INDEX_REPLY:
    case RPC_CONFIRM_LEADER:
    case RPC_LEADER_CONFIRMED:
        read_index_received(n, h, note);
        break;
    case RPC_REMOVED:
        change_removed(n, h, note);
        break;
    case RPC_CLONE_DETECTED:
        clone_check_received(n, h, note);
        break;
    case RPC_HTTP_URL:
        break;
    case RPC_LOCK_ROUND:
        lock_renewal_received(n, h, note);
        break;
    case RPC_SHAPE:
        roles_received(n, note);
        break;
    case RPC_BARRIER:
        erasure_barrier_requested(n, note);
        break;
    case RPC_RIGHTS:
        rights_watch_received(n, h, note);
        break;
    case RPC_HEALTH:
        reports_received(n, h, note);
        break;
    case RPC_SCHEMA_WAIT:
    case RPC_SHOWN:
        member_wait_received(n, h, note);
        break;
    case RPC_READ_LEASE: {
        struct read_lease_report m = read_lease_report_decode(note);

        read_lease_leader_reported(n, h->from, h->boot, &m);
        break;
    }
    case RPC_READ_LEASE_ANSWER: {
        struct read_lease_answer m = read_lease_answer_decode(note);

        read_lease_member_told(n, &m);
        break;
    }
    case RPC_RETIRE: /* it counts only from another cluster */
        break;
    case RPC_LOCATE:
        break; /* admit() has passed it on */
    default:
        report(&n->db->report, DUST_VERSION,
            REPORT_IGNORED " of unknown kind %u from %s, which may run a newer version of dust", note->kind,
            h->address);
    }
}

/* ---- former members ---- */

/* Is this entry in the log, or was it before the log was compacted? One leader wrote all entries of a term and only
 * appended, so a log that has one of them also has the earlier ones of that term. */
static bool log_had(const struct node *n, struct log_position entry)
{
    const struct raft *r = &n->raft;
    struct log_position elected = proposer_elected_after(n);

    return inside_has(r, entry.index, entry.term) ||
           (entry.term != 0 && ((entry.term == inside_snapshot_term(r) && entry.index <= inside_snapshot_index(r)) ||
                                   (entry.term == elected.term && entry.index <= elected.index)));
}

/* The entry that a message says its sender has. If it names none, one that is beyond everything in this log. */
static struct log_position senders_entry(const struct node *n, const struct wire_head *h, const struct wire_body *b)
{
    if (h->type == RAFT_IO_REQUEST_VOTE) {
        return (struct log_position){b->message.request_vote.last_log_index, b->message.request_vote.last_log_term};
    }
    if (h->type == WIRE_NOTE && b->note.kind == RPC_READ_INDEX) {
        struct read_index_request request = read_index_request_decode(&b->note);

        if (request.last_term != 0) {
            return (struct log_position){request.last_index, request.last_term};
        }
    }
    return (struct log_position){inside_last_index(&n->raft) + 1, UINT64_MAX};
}

/* How far is the log of a former member committed? If the leader has the same entry, the two logs are equal up to there
 * (Raft, section 5.3). If not, the former member has to name an earlier entry. */
static struct removal_notice judge_log(const struct node *n, struct log_position theirs)
{
    const struct raft *r = &n->raft;
    struct log_position elected = proposer_elected_after(n);
    raft_index last = inside_last_index(r), index;

    if (log_had(n, theirs)) {
        return (struct removal_notice){
            .verdict = REMOVED_COMMITTED, .index = theirs.index < r->commit_index ? theirs.index : r->commit_index};
    }
    if (theirs.term == elected.term && theirs.index > elected.index) {
        return (struct removal_notice){.verdict = REMOVED_ASK, .index = elected.index, .term = elected.term};
    }
    if (theirs.index <= inside_offset(r)) {
        return (struct removal_notice){.verdict = REMOVED_UNKNOWN};
    }

    /* Ask about an earlier entry. Those of a later term than theirs are skipped, because their log cannot have them. */
    index = theirs.index <= last ? theirs.index - 1 : last;
    while (index > inside_offset(r) && inside_term(r, index) > theirs.term) {
        index--;
    }
    return (struct removal_notice){.verdict = REMOVED_ASK, .index = index, .term = inside_term(r, index)};
}

/* Tells a former member that it was removed, and how far its log is committed. A member that is told of its removal
 * never comes back. So the removal has to be committed, and this leader has to be sure that it still leads: a successor
 * might have added a member that is unknown here. */
static void tell_removed(struct node *n, const struct wire_head *h, const struct wire_body *b)
{
    if (proposer_ready(n) && n->raft.configuration_uncommitted_index == 0 &&
        cluster_status_majority_age_ms(n) < fast_election_quiet_ms(n)) {
        struct removal_notice notice = judge_log(n, senders_entry(n, h, b));

        rpc_send(n, h->address, h->from, removal_notice_encode(&notice));
    }
}

/* ---- checking the sender ---- */

static bool is_locate(const struct wire_head *h, const struct wire_body *b)
{
    return h->type == WIRE_NOTE && b->note.kind == RPC_LOCATE;
}

/* Is the message from another member of this cluster, and for this member? If not, it logs why, or deals with it as one
 * of a recovered cluster. */
static bool is_addressed_here(struct node *n, const struct wire_head *h, const struct wire_body *b)
{
    char theirs[VID_HEX_SIZE], ours[VID_HEX_SIZE];

    if (memcmp(h->cluster, n->self.cluster.b, sizeof h->cluster) != 0) {
        if (retire_handle(n, h, b)) {
            return false;
        }
        report(&n->db->report, DUST_REFUSED,
            REPORT_IGNORED " from member %llu (%s) of another cluster, %s: this is member %llu of cluster %s. "
                           "If this member has the newer data, save that with `dust recover` before you replace it",
            (unsigned long long)h->from, h->address, vid_hex((const struct vid *)(const void *)h->cluster, theirs),
            (unsigned long long)n->self.id, vid_hex(&n->self.cluster, ours));
        superseded_check(n, h, b);
        return false;
    }

    /* RPC_LOCATE is for whichever member listens at this address. */
    if ((h->to != n->self.id && !is_locate(h, b)) || h->from == n->self.id || h->from == 0) {
        /* One for another member is usual for a while after this one has taken its address. */
        report(&n->db->report, h->to != n->self.id ? REPORT_WARNING : DUST_REFUSED,
            REPORT_IGNORED " from member %llu (%s) for member %llu: this is member %llu", (unsigned long long)h->from,
            h->address, (unsigned long long)h->to, (unsigned long long)n->self.id);
        return false;
    }
    return true;
}

/* Does this message show that its sender also receives from this member? A member whose port is closed still sends what
 * it would send unasked. That must neither show it as up, nor keep the watchdog from replacing a connection that TCP
 * has backed off on. A follower asks the other followers nothing. */
static bool shows_it_hears(const struct node *n, const struct wire_head *h, const struct wire_body *b)
{
    if (h->type != WIRE_NOTE || is_locate(h, b)) {
        return h->type != RAFT_IO_REQUEST_VOTE && h->type != WIRE_NOTE;
    }
    return n->raft.state == RAFT_FOLLOWER || !n->running || b->note.kind == RPC_LEASE_REQUEST ||
           b->note.kind == RPC_LEADER_CONFIRMED || b->note.kind == RPC_FETCH || b->note.kind == RPC_FETCH_REPLY;
}

/* Decides whether a message is passed on, and notes what it shows about its sender. */
static bool admit(struct node *n, const struct wire_head *h, const struct wire_body *b)
{
    if (n->opt.listens) { /* there is no cluster yet, and a process that joins asks again */
        superseded_check(n, h, b);
        return false;
    }

    /* A process that joins has no identity to check yet. */
    if (h->type == WIRE_NOTE &&
        (b->note.kind == RPC_JOIN || b->note.kind == RPC_JOIN_REPLY || b->note.kind == RPC_PROBE_REPLY)) {
        return true;
    }
    if (vid_none(&n->self.cluster)) {
        return false; /* the leader has added this member, and its join reply has not arrived yet */
    }
    if (is_locate(h, b) && (!n->running || h->boot == n->boot)) {
        return false; /* `join` may name this member too */
    }
    if (!is_addressed_here(n, h, b)) {
        n->messages_rejected++;
        return false;
    }
    if (is_locate(h, b)) {
        move_received(n, h, &b->note);
    }

    /* Hold back a message from a new address while the member may still be running at its old one. */
    if (!move_screen(n, h)) {
        return false;
    }
    if (!clone_check_sender(n, h)) {
        n->messages_rejected++;
        return false;
    }
    if (node_is_leader(n) && !node_knows(n, h->from)) {
        tell_removed(n, h, b);
        return false;
    }
    if (!versions_admit(n, h)) {
        n->messages_rejected++;
        return false;
    }

    /* Only a message that has passed every check may change a member's address, or count as a sign of life. */
    move_heard(n, h);
    if (shows_it_hears(n, h, b)) {
        peers_heard(n->peers, h->address);
    }
    return true;
}

/* ---- the peers' callbacks ---- */

/* Takes ownership of the message's content. */
static void dispatch_raft(struct node *n, const struct wire_head *h, struct raft_message *m)
{
    m->server_id = h->from;
    m->server_address = h->address;
    if (m->type == RAFT_IO_INSTALL_SNAPSHOT) {
        installer_take(n, m, h->from, h->address);
    } else {
        io_deliver(n, m);
    }
}

/* Decodes and checks a message from another member, and passes it to one of dust's parts or to libraft. */
void dispatch_message(void *ctx, void *data, size_t len)
{
    struct node *n = ctx;
    struct wire_head h;
    struct wire_body b;
    struct err e = {0};

    if (n->stopping || n->self.refused) {
        return;
    }
    if (wire_decode(data, len, &h, &b, &e) != DUST_OK) {
        n->messages_rejected++;
        report_err(&n->db->report, &e);
        return;
    }
    if (admit(n, &h, &b)) {
        if (h.type == WIRE_NOTE) {
            dispatch_rpc(n, &h, &b.note);
        } else if (n->running) {
            /* That takes over the message's content, so it is not freed here. */
            dispatch_raft(n, &h, &b.message);
            return;
        }
    }
    wire_body_free(&h, &b);
}

void dispatch_stale(void *ctx, void *data, size_t len)
{
    struct node *n = ctx;
    struct wire_head h;
    struct wire_body b;

    if (!n->stopping && !n->self.refused && wire_decode(data, len, &h, &b, NULL) == DUST_OK) {
        if (n->opt.listens) { /* a candidate would call again only after an election timeout */
            superseded_check(n, &h, &b);
        }
        wire_body_free(&h, &b);
        peers_greet(n->peers, h.address);
    }
}

void dispatch_refused(void *ctx, const struct err *why)
{
    struct node *n = ctx;

    n->messages_rejected++;
    n->undecrypted = *why;
    n->undecrypted_ms = node_now(n);
    report_err(&n->db->report, why);
}
