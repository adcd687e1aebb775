/* Which slot of a note holds which field. This assignment is the wire format: it must not change. */
#include "raft/net/probe.h"

struct note probe_encode(const struct join_request *request, uint64_t tag)
{
    struct note note = join_request_encode(request);

    note.term = tag;
    return note;
}

uint64_t probe_tag(const struct note *note)
{
    return note->term;
}

struct note probe_reply_encode(const struct probe_reply *m)
{
    return (struct note){
        .kind = RPC_PROBE_REPLY,
        .req = m->request,
        .term = m->tag,
        .num[0] = m->state,
        .num[1] = m->nonce,
        .num[2] = m->expect,
        .num[3] = m->has_data,
        .num[4] = m->able,
        .num[5] = m->ballot,
        .num[6] = m->promised,
        .num[7] = m->is_leaderless,
    };
}

struct probe_reply probe_reply_decode(const struct note *note)
{
    return (struct probe_reply){
        .request = note->req,
        .tag = note->term,
        .state = note->num[0],
        .nonce = note->num[1],
        .expect = note->num[2],
        .has_data = note->num[3] != 0,
        .able = note->num[4] != 0,
        .ballot = note->num[5],
        .promised = note->num[6],
        .is_leaderless = note->num[7] != 0,
    };
}
