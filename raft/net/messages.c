/* Which slot of a note holds which field of a message. This assignment is the wire format: it must not change. */
#include "raft/net/messages.h"

#include <string.h>

#include "vfs/util/bytes.h"

/* The flags of a lease state. */
#define LEASE_LEADER_READY 1u
#define LEASE_REVOKED 2u
#define LEASE_DISPUTED 4u
#define LEASE_SHARED 16u
#define LEASE_AWAITED 64u
#define LEASE_FOR_0_8_0 (8U | 32U) /* always set: its members may change the page size, and record commit times */

struct note status_reply_encode(enum rpc_kind kind, uint64_t request, int code, const char *text)
{
    return (struct note){
        .kind = (uint16_t)kind,
        .req = request,
        .code = code,
        .text = text,
        .text_len = text != NULL ? (uint32_t)strlen(text) : 0,
    };
}

struct note submit_encode(const uint8_t *entry, uint32_t entry_len)
{
    return (struct note){.kind = RPC_SUBMIT, .data = entry, .data_len = entry_len};
}

struct note submit_refusal_encode(const struct submit_refusal *m)
{
    return (struct note){
        .kind = RPC_SUBMIT_REFUSED,
        .term = m->term,
        .num[0] = m->leader_ready,
        .num[1] = m->next_chunk,
        .num[2] = m->fenced_index,
        .id[0] = m->id,
        .id[1] = m->last_proposed,
    };
}

struct submit_refusal submit_refusal_decode(const struct note *note)
{
    return (struct submit_refusal){
        .term = note->term,
        .leader_ready = note->num[0] != 0,
        .next_chunk = note->num[1],
        .fenced_index = note->num[2],
        .id = note->id[0],
        .last_proposed = note->id[1],
    };
}

struct note leader_stored_encode(const struct leader_stored *m)
{
    return (struct note){.kind = RPC_LEADER_STORED, .term = m->term, .num[0] = m->index};
}

struct leader_stored leader_stored_decode(const struct note *note)
{
    return (struct leader_stored){.term = note->term, .index = note->num[0]};
}

/* The lease messages have no slot left for a number, but one for an id. */
static struct vid number_as_id(uint64_t number)
{
    struct vid id = {{0}};

    put64(id.b, number);
    return id;
}

/* Puts the leader's lease state into the slots of a note. Its flags share one slot. */
struct note lease_state_encode(const struct lease_state *m)
{
    return (struct note){
        .kind = RPC_LEASE_STATE,
        .term = m->term,
        .num[0] = m->holder,
        .num[1] = m->grant,
        .num[2] = (m->leader_ready ? LEASE_LEADER_READY : 0) | (m->revoked ? LEASE_REVOKED : 0) |
                  (m->disputed ? LEASE_DISPUTED : 0) | (m->shared ? LEASE_SHARED : 0) |
                  (m->awaited ? LEASE_AWAITED : 0) | LEASE_FOR_0_8_0,
        .req = m->early_index,
        .num[3] = m->commit_index,
        .num[4] = m->member_clock_ms,
        .num[5] = m->applied_index,
        .num[6] = m->leader_clock_ms,
        .num[7] = m->majority_age_ms,
        .id[0] = m->last_proposed,
        .id[1] = m->applied_version,
        .id[2] = number_as_id(m->newest_time_us),
        .data = m->roster,
        .data_len = m->roster_len,
        .text = (const char *)m->releases,
        .text_len = m->releases_len,
    };
}

/* Reads the leader's lease state from the slots that lease_state_encode has filled. */
struct lease_state lease_state_decode(const struct note *note)
{
    return (struct lease_state){
        .term = note->term,
        .holder = note->num[0],
        .grant = note->num[1],
        .leader_ready = (note->num[2] & LEASE_LEADER_READY) != 0,
        .revoked = (note->num[2] & LEASE_REVOKED) != 0,
        .disputed = (note->num[2] & LEASE_DISPUTED) != 0,
        .shared = (note->num[2] & LEASE_SHARED) != 0,
        .awaited = (note->num[2] & LEASE_AWAITED) != 0,
        .newest_time_us = get64(note->id[2].b),
        .commit_index = note->num[3],
        .early_index = note->req,
        .member_clock_ms = note->num[4],
        .applied_index = note->num[5],
        .leader_clock_ms = note->num[6],
        .majority_age_ms = note->num[7],
        .last_proposed = note->id[0],
        .applied_version = note->id[1],
        .roster = note->data,
        .roster_len = note->data_len,
        .releases = (const uint8_t *)note->text,
        .releases_len = note->text_len,
    };
}

/* Puts a member's lease request into the slots of a note. */
struct note lease_request_encode(const struct lease_request *m)
{
    return (struct note){
        .kind = RPC_LEASE_REQUEST,
        .term = m->term,
        .num[0] = m->waiting_writers,
        .num[1] = m->held_grant,
        .num[2] = m->in_flight,
        .num[3] = m->released_grant,
        .num[4] = m->member_clock_ms,
        .num[5] = m->leader_clock_ms,
        .num[6] = m->last_held_grant,
        .num[7] = m->applied_index,
        .req = release_pack(m->release),
        .data = m->releases,
        .data_len = m->releases_len,
        .id[0] = m->head,
        .id[1] = m->applied_version,
        .id[2] = number_as_id(m->newest_time_us),
    };
}

/* Reads a member's lease request from the slots that lease_request_encode has filled. */
struct lease_request lease_request_decode(const struct note *note)
{
    return (struct lease_request){
        .term = note->term,
        .waiting_writers = note->num[0],
        .held_grant = note->num[1],
        .in_flight = note->num[2],
        .released_grant = note->num[3],
        .member_clock_ms = note->num[4],
        .leader_clock_ms = note->num[5],
        .last_held_grant = note->num[6],
        .applied_index = note->num[7],
        .release = release_unpack(note->req),
        .releases = note->data,
        .releases_len = note->data_len,
        .newest_time_us = get64(note->id[2].b),
        .head = note->id[0],
        .applied_version = note->id[1],
    };
}

struct note join_request_encode(const struct join_request *m)
{
    return (struct note){
        .kind = RPC_JOIN,
        .req = m->request,
        .num[0] = m->incarnation,
        .num[1] = m->standby,
        .num[2] = m->hops,
        .num[3] = m->bootstrapping,
        .num[7] = release_pack(m->release),
        .text = m->address,
        .text_len = m->address_len,
        .data = m->names,
        .data_len = m->names_len,
    };
}

struct join_request join_request_decode(const struct note *note)
{
    return (struct join_request){
        .release = release_unpack(note->num[7]),
        .request = note->req,
        .incarnation = note->num[0],
        .standby = note->num[1] != 0,
        .bootstrapping = note->num[3] != 0,
        .hops = note->num[2],
        .address = note->text,
        .address_len = note->text_len,
        .names = note->data,
        .names_len = note->data_len,
    };
}

struct note join_request_relay(const struct note *note)
{
    struct note relay = *note;

    relay.num[2]++;
    return relay;
}

struct note join_reply_encode(const struct join_reply *m)
{
    return (struct note){
        .kind = RPC_JOIN_REPLY,
        .req = m->request,
        .num[0] = m->member_id,
        .num[1] = m->page_size,
        .num[2] = m->commit_index,
        .num[3] = m->inherited,
        .text = (const char *)m->rights,
        .text_len = m->rights_len,
        .data = m->cluster,
        .data_len = m->cluster_len,
    };
}

struct join_reply join_reply_decode(const struct note *note)
{
    return (struct join_reply){
        .request = note->req,
        .member_id = note->num[0],
        .page_size = note->num[1],
        .commit_index = note->num[2],
        .inherited = note->num[3],
        .rights = (const uint8_t *)note->text,
        .rights_len = note->text_len,
        .cluster = note->data,
        .cluster_len = note->data_len,
    };
}

struct note change_request_encode(const struct change_request *m)
{
    return (struct note){
        .kind = RPC_CHANGE,
        .req = m->request,
        .num[0] = m->what,
        .num[1] = m->member_id,
        .num[2] = m->by_join,
        .num[3] = m->may_be_spare,
        .num[4] = m->expected,
    };
}

struct change_request change_request_decode(const struct note *note)
{
    return (struct change_request){
        .request = note->req,
        .what = note->num[0],
        .member_id = note->num[1],
        .by_join = note->num[2] != 0,
        .may_be_spare = note->num[3] != 0,
        .expected = note->num[4],
    };
}

struct note removal_notice_encode(const struct removal_notice *m)
{
    return (struct note){
        .kind = RPC_REMOVED,
        .num[0] = m->index,
        .num[1] = m->verdict,
        .num[2] = m->term,
    };
}

struct removal_notice removal_notice_decode(const struct note *note)
{
    return (struct removal_notice){
        .index = note->num[0],
        .verdict = note->num[1],
        .term = note->num[2],
    };
}

struct note clone_notice_encode(const struct clone_notice *m)
{
    return (struct note){
        .kind = RPC_CLONE_DETECTED,
        .num[0] = m->known_incarnation,
    };
}

struct clone_notice clone_notice_decode(const struct note *note)
{
    return (struct clone_notice){
        .known_incarnation = note->num[0],
    };
}

struct note read_index_request_encode(const struct read_index_request *m)
{
    return (struct note){
        .kind = RPC_READ_INDEX,
        .req = m->request,
        .num[0] = m->last_index,
        .num[1] = m->last_term,
        .num[2] = m->term,
    };
}

struct read_index_request read_index_request_decode(const struct note *note)
{
    return (struct read_index_request){
        .request = note->req,
        .last_index = note->num[0],
        .last_term = note->num[1],
        .term = note->num[2],
    };
}

struct note read_index_reply_encode(const struct read_index_reply *m)
{
    return (struct note){
        .kind = RPC_READ_INDEX_REPLY,
        .req = m->request,
        .code = m->code,
        .num[0] = m->index,
    };
}

struct read_index_reply read_index_reply_decode(const struct note *note)
{
    return (struct read_index_reply){
        .request = note->req,
        .code = note->code,
        .index = note->num[0],
    };
}

struct note confirmation_encode(enum rpc_kind kind, const struct confirmation *m)
{
    return (struct note){
        .kind = (uint16_t)kind,
        .term = m->term,
        .num[0] = m->round,
    };
}

struct confirmation confirmation_decode(const struct note *note)
{
    return (struct confirmation){
        .term = note->term,
        .round = note->num[0],
    };
}

/* ---- members that move ---- */

struct note locate_encode(const struct locate *m)
{
    return (struct note){
        .kind = RPC_LOCATE,
        .num[0] = m->step,
        .num[1] = m->rival,
        .data = (const uint8_t *)m->addresses,
        .data_len = m->addresses_len,
    };
}

struct locate locate_decode(const struct note *note)
{
    return (struct locate){
        .step = note->num[0],
        .rival = note->num[1],
        .addresses = (const char *)note->data,
        .addresses_len = note->data_len,
    };
}

struct note lock_round_encode(const struct lock_round *m)
{
    return (struct note){
        .kind = RPC_LOCK_ROUND,
        .num[0] = m->token,
        .num[1] = m->is_probe,
        .num[2] = m->is_answer,
        .num[3] = m->incarnation,
        .num[4] = m->sent_ms,
        .num[5] = m->silence_ms,
        .num[6] = m->progress,
    };
}

struct lock_round lock_round_decode(const struct note *note)
{
    return (struct lock_round){
        .token = note->num[0],
        .is_probe = note->num[1] != 0,
        .is_answer = note->num[2] != 0,
        .incarnation = note->num[3],
        .sent_ms = note->num[4],
        .silence_ms = note->num[5],
        .progress = note->num[6],
    };
}

struct note shown_encode(const struct shown *m)
{
    return (struct note){.kind = RPC_SHOWN, .num[0] = m->index, .num[1] = m->is_answer};
}

struct shown shown_decode(const struct note *note)
{
    return (struct shown){.index = note->num[0], .is_answer = note->num[1] != 0};
}

struct note schema_wait_encode(uint64_t index)
{
    return (struct note){.kind = RPC_SCHEMA_WAIT, .num[0] = index};
}

struct note read_lease_report_encode(const struct read_lease_report *m)
{
    return (struct note){.kind = RPC_READ_LEASE,
        .term = m->term,
        .req = m->request,
        .num = {m->released, m->shown, m->is_held, m->wants, m->has_writers}};
}

struct read_lease_report read_lease_report_decode(const struct note *note)
{
    return (struct read_lease_report){.term = note->term,
        .request = note->req,
        .released = note->num[0],
        .shown = note->num[1],
        .is_held = note->num[2] != 0,
        .wants = note->num[3] != 0,
        .has_writers = note->num[4] != 0};
}

struct note read_lease_answer_encode(const struct read_lease_answer *m)
{
    return (struct note){
        .kind = RPC_READ_LEASE_ANSWER, .term = m->term, .req = m->request, .num = {m->state, m->index}};
}

struct read_lease_answer read_lease_answer_decode(const struct note *note)
{
    return (struct read_lease_answer){
        .term = note->term, .request = note->req, .state = note->num[0], .index = note->num[1]};
}

struct note retire_notice_encode(const struct retire_notice *m)
{
    return (struct note){.kind = RPC_RETIRE, .num[0] = m->called_as, .id = {m->retired, m->origin}};
}

struct retire_notice retire_notice_decode(const struct note *note)
{
    return (struct retire_notice){.retired = note->id[0], .origin = note->id[1], .called_as = note->num[0]};
}
