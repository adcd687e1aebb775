/* raft/net/messages and probe: the messages that a note carries.
 *
 * The input is a note: its code in 4 bytes, its term, request and numbers in 8 each, and its ids. Then come a byte with the
 * length of its text, the text, and the data. Every decoder reads this note. Encoding the result must give the slots that
 * the wire format assigns to that message, and nothing else. */
#include "raft/net/probe.h"
#include "tests/fuzz/fuzz.h"

#define LEASE_FLAGS 0x7fU
#define CONSTANT_LEASE_FLAGS 0x28U
#define ROUND_TRIP(type, note) type##_encode((struct type[]){type##_decode(note)})

/* The slots besides the numbers. IDS are the first two, and TIME is the first half of the third. */
enum { CODE = 1, TERM = 2, REQUEST = 4, IDS = 8, TIME = 16, TEXT = 32, DATA = 64 };

static uint64_t expected_number(char form, uint64_t received)
{
    switch (form) {
    case 'n':
        return received;
    case 'b':
        return received != 0;
    case 'f':
        return (received & LEASE_FLAGS) | CONSTANT_LEASE_FLAGS;
    default:
        return 0;
    }
}

static void check_slot(const void *sent, const void *received, size_t size, bool is_used)
{
    check(is_used ? memcmp(sent, received, size) == 0 : all_are(sent, 0, size));
}

/* `forms` has a letter for each number: n for any value, b for a boolean, f for a lease's flags, and - if it is unused. */
static void check_note(const struct note *in, struct note out, enum rpc_kind kind, const char *forms, unsigned slots)
{
    check(out.kind == kind && out.database == 0);
    for (unsigned i = 0; i < 8; i++) {
        check(out.num[i] == expected_number(forms[i], in->num[i]));
    }
    check_slot(&out.code, &in->code, sizeof out.code, slots & CODE);
    check_slot(&out.term, &in->term, sizeof out.term, slots & TERM);
    check_slot(&out.req, &in->req, sizeof out.req, slots & REQUEST);
    check_slot(out.id, in->id, 2 * sizeof *out.id, slots & IDS);
    check_slot(out.id[2].b, in->id[2].b, 8, slots & TIME);
    check(all_are(out.id[2].b + 8, 0, 8));
    check_slot(&out.text, &in->text, sizeof out.text, slots & TEXT);
    check_slot(&out.text_len, &in->text_len, sizeof out.text_len, slots & TEXT);
    check_slot(&out.data, &in->data, sizeof out.data, slots & DATA);
    check_slot(&out.data_len, &in->data_len, sizeof out.data_len, slots & DATA);
}

static void check_messages(const struct note *n)
{
    const unsigned lease_slots = TERM | REQUEST | IDS | TIME | DATA;
    struct confirmation confirmation = confirmation_decode(n);

    check_note(n, ROUND_TRIP(submit_refusal, n), RPC_SUBMIT_REFUSED, "bnn-----", TERM | IDS);
    check_note(n, ROUND_TRIP(leader_stored, n), RPC_LEADER_STORED, "n-------", TERM);
    check_note(n, ROUND_TRIP(lease_state, n), RPC_LEASE_STATE, "nnfnnnnn", lease_slots | TEXT);
    check_note(n, ROUND_TRIP(lease_request, n), RPC_LEASE_REQUEST, "nnnnnnnn", lease_slots);
    check_note(n, ROUND_TRIP(join_request, n), RPC_JOIN, "nbnb---n", REQUEST | TEXT | DATA);
    check_note(n, ROUND_TRIP(join_reply, n), RPC_JOIN_REPLY, "nnnn----", REQUEST | TEXT | DATA);
    check_note(n, ROUND_TRIP(change_request, n), RPC_CHANGE, "nnbbn---", REQUEST);
    check_note(n, ROUND_TRIP(removal_notice, n), RPC_REMOVED, "nnn-----", 0);
    check_note(n, ROUND_TRIP(clone_notice, n), RPC_CLONE_DETECTED, "n-------", 0);
    check_note(n, ROUND_TRIP(retire_notice, n), RPC_RETIRE, "n-------", IDS);
    check_note(n, ROUND_TRIP(read_index_request, n), RPC_READ_INDEX, "nnn-----", REQUEST);
    check_note(n, ROUND_TRIP(read_index_reply, n), RPC_READ_INDEX_REPLY, "n-------", REQUEST | CODE);
    check_note(n, ROUND_TRIP(locate, n), RPC_LOCATE, "nn------", DATA);
    check_note(n, ROUND_TRIP(lock_round, n), RPC_LOCK_ROUND, "nbbnnnn-", 0);
    check_note(n, ROUND_TRIP(shown, n), RPC_SHOWN, "nb------", 0);
    check_note(n, ROUND_TRIP(read_lease_report, n), RPC_READ_LEASE, "nnbbb---", TERM | REQUEST);
    check_note(n, ROUND_TRIP(read_lease_answer, n), RPC_READ_LEASE_ANSWER, "nn------", TERM | REQUEST);
    check_note(n, confirmation_encode(RPC_CONFIRM_LEADER, &confirmation), RPC_CONFIRM_LEADER, "n-------", TERM);
}

static void check_probes(const struct note *n)
{
    struct join_request join = join_request_decode(n);

    check_note(n, probe_encode(&join, probe_tag(n)), RPC_JOIN, "nbnb---n", TERM | REQUEST | TEXT | DATA);
    check_note(n, ROUND_TRIP(probe_reply, n), RPC_PROBE_REPLY, "nnnbbnnb", TERM | REQUEST);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct input in = {data, size};
    char text[UINT8_MAX];
    struct note note = {.text = text};

    note.code = (int32_t)input_number(&in, 4);
    note.term = input_number(&in, 8);
    note.req = input_number(&in, 8);
    for (unsigned i = 0; i < 8; i++) {
        note.num[i] = input_number(&in, 8);
    }
    input_bytes(&in, note.id, sizeof note.id);
    note.text_len = (uint32_t)input_number(&in, 1);
    input_bytes(&in, text, note.text_len);
    note.data = in.p;
    note.data_len = (uint32_t)in.left;
    check_messages(&note);
    check_probes(&note);
    return 0;
}
