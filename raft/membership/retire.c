#include "raft/membership/retire.h"

#include <string.h>

#include "raft/core/rpc.h"
#include "raft/core/state.h"
#include "raft/identity/database_name.h"
#include "raft/membership/clone_check.h"
#include "raft/net/messages.h"
#include "vfs/format/lineage.h"

/* ---- the recovered cluster ---- */

static bool may_send_to(const struct node *n, const char *text)
{
    struct address address;

    if (!address_is_canonical(text, true) || address_parse(text, &address, NULL) != DUST_OK) {
        return false;
    }
    return !n->opt.keys.is_local || address.is_name || address_is_loopback(&address);
}

static void tell_to_retire(struct node *n, const struct wire_head *from, const struct vid *theirs)
{
    struct retire_notice notice = {.retired = *theirs, .origin = n->self.recovered_from, .called_as = from->to};

    report(&n->db->report, REPORT_WARNING,
        "telling %s to stop: it is a member of the old cluster, from which this one was recovered. `dust doctor` on "
        "that machine says whether it has commits that this cluster lacks, and how it joins",
        from->address);
    if (may_send_to(n, from->address)) {
        rpc_send_alone(n, from->address, from->from, retire_notice_encode(&notice));
    }
}

/* ---- the old cluster ---- */

/* Has the sender taken the place of one of this cluster's members, by id or by address? An address in `join` is not
 * enough, because a name there may also stand for a machine with a trial copy. */
static bool has_place_of_member(const struct node *n, const struct wire_head *from, raft_id called_as)
{
    const struct raft_configuration *conf = &n->raft.configuration;

    for (unsigned i = 0; i < conf->n; i++) {
        if (conf->servers[i].id == called_as || strcmp(conf->servers[i].address, from->address) == 0) {
            return true;
        }
    }
    return false;
}

/* Does the log have a transaction that the survivor's lacked? If that cannot be told, it does. */
static bool has_later_commits(const struct node *n, const struct vid *origin)
{
    const struct raft *r = &n->raft;

    if (!lineage_is_origin(&n->self.cluster, origin)) {
        return true; /* it was recovered more than once, so the position is in another cluster's log */
    }
    for (raft_index i = inside_last_index(r); i > inside_offset(r); i--) {
        const struct raft_entry *entry = inside_entry(r, i);

        if (entry == NULL) {
            return true;
        }
        if (entry->type == RAFT_COMMAND) {
            return origin_lacks_entry(origin, i, entry->term);
        }
    }

    /* The log has no transaction, so the last one may be anywhere up to the snapshot's index. */
    return origin_lacks_entry(origin, inside_snapshot_index(r), inside_snapshot_term(r));
}

/* Retires this member for good if the notice is meant for it and comes from a recovery. Returns whether it has. */
static bool notice_received(struct node *n, const struct wire_head *from, const struct note *note)
{
    struct retire_notice notice = retire_notice_decode(note);
    struct err e;

    if (!n->running || from->to != n->self.id || !vid_equal(&notice.retired, &n->self.cluster) ||
        !origin_is_recovery(&notice.origin) || !has_place_of_member(n, from, notice.called_as)) {
        return false;
    }
    n->self.retired = true;
    n->self.has_later_commits = has_later_commits(n, &notice.origin);
    retire_error(&n->self, n->db->path, from->address, &e);
    clone_check_refuse_self(n, &e);
    return true;
}

bool retire_handle(struct node *n, const struct wire_head *from, const struct wire_body *body)
{
    struct vid theirs;

    memcpy(theirs.b, from->cluster, sizeof theirs.b);
    if (from->type == WIRE_NOTE && body->note.kind == RPC_RETIRE) {
        return lineage_continues(&theirs, &n->self.cluster) && notice_received(n, from, &body->note);
    }
    if (vid_none(&n->self.recovered_from) || !lineage_continues(&n->self.cluster, &theirs)) {
        return false;
    }
    tell_to_retire(n, from, &theirs);
    return true;
}

int retire_error(const struct member *self, const char *path, const char *successor, struct err *e)
{
    size_t shown = strlen(path) - (is_directory_member(path) ? strlen(DIRECTORY_MEMBER) : 0);

    return err_set(e, DUST_REFUSED,
        "this member is retired: a recovered cluster%s%.120s has replaced its own. %sTo join that one, run `dust "
        "recover --in-place %.*s`, which sets this member's data aside, and start again with --join",
        successor != NULL ? " at " : "", successor != NULL ? successor : "",
        self->has_later_commits ? "It has commits that the recovered cluster lacks. " : "", (int)shown, path);
}
