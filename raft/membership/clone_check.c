#include "raft/membership/clone_check.h"

#include "raft/core/health_table.h"
#include "raft/core/rpc.h"
#include "raft/core/state.h"
#include "raft/net/messages.h"

/* Writes the incarnations that this member has seen to its `member` file. */
static void save_incarnations(struct node *n)
{
    struct err e;

    starts_save(&n->starts, &n->self);
    if (n->self.n_seen != 0) { /* the cluster is established (superseded.h) */
        n->self.founded = 0;
        n->self.founded_on_data = false;
    }
    if (n->running && member_save(n->db->dir, &n->self, &e) != DUST_OK) {
        report_err(&n->db->report, &e);
    }
}

/* Frees a place in the table of incarnations. When the table is full, starts_judge drops the lowest id, which belongs
 * to the oldest member. So drop a former member first. There always is one, because the table is larger than the number
 * of other members. */
static void make_room(struct node *n)
{
    struct starts *s = &n->starts;

    for (unsigned i = 0; i < s->n && s->n == MEMBER_SEEN_MAX; i++) {
        if (!node_knows(n, s->line[i].id)) {
            s->line[i] = s->line[--s->n];
        }
    }
}

static enum starts_verdict judge(struct node *n, uint64_t id, uint64_t incarnation, uint64_t *known)
{
    make_room(n);
    return starts_judge(&n->starts, id, incarnation, known);
}

static void tell_clone(struct node *n, raft_id id, const char *address, uint64_t known)
{
    struct clone_notice notice = {.known_incarnation = known};

    rpc_send(n, address, id, clone_notice_encode(&notice));
}

/* Compares the sender's incarnation with the one known for its id. A newer one is recorded, and a clone or a former one
 * is turned away. */
bool clone_check_sender(struct node *n, const struct wire_head *h)
{
    uint64_t known;

    switch (judge(n, h->from, h->boot, &known)) {
    case STARTS_KNOWN:
        return true;
    case STARTS_NEW:
        save_incarnations(n);
        health_table_restarted(n, h->from);

        /* The heartbeat's roster tells the other members of the new incarnation. */
        node_request_heartbeat(n);
        return true;
    default:
        /* A lower number may be a late message from before a restart. Only the sender can tell, and a clone stops with
         * an error of its own. No restart takes the same number twice. */
        if (STARTS_OF(h->boot) == STARTS_OF(known)) {
            report(&n->db->report, DUST_REFUSED,
                "ignoring member %llu (%s): another process has already run as its incarnation %u. Its state directory "
                "was cloned or restored from an old backup",
                (unsigned long long)h->from, h->address, STARTS_OF(known));
        }
        tell_clone(n, h->from, h->address, known);
        return false;
    }
}

/* Learns the other members' incarnations from the leader's roster, and tells a member whose incarnation there looks
 * like a clone's. */
void clone_check_roster(struct node *n, const struct roster *r)
{
    bool changed = false;
    uint64_t known;

    for (unsigned i = 0; i < r->n; i++) {
        const struct raft_server *s = inside_server(&n->raft, r->line[i].id);

        if (s == NULL || s->id == n->self.id || r->line[i].boot == 0) {
            continue;
        }
        switch (judge(n, s->id, r->line[i].boot, &known)) {
        case STARTS_NEW:
            changed = true;
            break;
        case STARTS_COPY:
            tell_clone(n, s->id, node_address(n, s), known); /* not logged: the heartbeat may merely be late */
            break;
        default:
            break;
        }
    }
    if (changed) {
        save_incarnations(n);
    }
}

/* Stops this member for good, because it is a clone. The refusal is permanent, because the next start from this
 * directory would take an incarnation number that belongs to the real member. From now on no message is sent or
 * accepted either (see self.refused): the vote of a member that has forgotten what it stored could cost the cluster a
 * committed entry. */
void clone_check_refuse_self(struct node *n, const struct err *why)
{
    n->self.refused = true;
    save_incarnations(n);
    n->events->fail(n, why);
}

void clone_check_received(struct node *n, const struct wire_head *from, const struct note *note)
{
    uint64_t known = clone_notice_decode(note).known_incarnation;
    struct err e;

    if (!starts_is_copy(n->boot, known) || !node_knows(n, from->from)) {
        return; /* the sender knows this incarnation, or an earlier one */
    }
    err_set(&e, DUST_REFUSED,
        "this is a clone or an old backup of member %llu: %s has seen incarnation %u, and this is incarnation %u. Two "
        "copies of one member would corrupt the cluster, so use the original. If the original is lost, run "
        "dust_remove(%llu) on another member, delete this database and its state directory %s, and join again",
        (unsigned long long)n->self.id, from->address, STARTS_OF(known), n->self.starts, (unsigned long long)n->self.id,
        n->db->dir);
    clone_check_refuse_self(n, &e);
}
