#include "raft/membership/superseded.h"

#include <time.h>

#include "raft/core/state.h"
#include "raft/membership/address_sign.h"
#include "raft/membership/clone_check.h"
#include "raft/net/messages.h"

#define JUST_BEGUN_S (24 * 60 * 60)

static uint64_t wall_clock_s(void)
{
    struct timespec t;

    clock_gettime(CLOCK_REALTIME, &t);
    return t.tv_sec > 0 ? (uint64_t)t.tv_sec : 1;
}

void superseded_watch(struct member *self, bool has_data)
{
    self->founded = wall_clock_s();
    self->founded_on_data = has_data;
}

bool superseded_may_be_called(const struct member *self)
{
    const char *address = self->address[0] != '\0' ? self->address : self->bind;
    struct address own;

    /* A recovery is meant to replace the callers, and nobody knows a port that the kernel has yet to choose. */
    if (!vid_none(&self->recovered_from) || address_parse(address, &own, NULL) != DUST_OK || own.port == 0) {
        return false;
    }
    return address_sign_may_be_counted(address);
}

static bool is_from_leader(const struct wire_head *h, const struct wire_body *b)
{
    return h->type == RAFT_IO_APPEND_ENTRIES || h->type == RAFT_IO_INSTALL_SNAPSHOT ||
           (h->type == WIRE_NOTE && b->note.kind == RPC_LEASE_STATE);
}

void superseded_check(struct node *n, const struct wire_head *from, const struct wire_body *body)
{
    bool is_alone = n->opt.listens || (n->running && n->raft.configuration.n == 1);
    struct err e;

    if (!is_alone || n->self.founded == 0 || from->to == 0 || from->from == 0 ||
        wall_clock_s() > n->self.founded + JUST_BEGUN_S || (n->self.founded_on_data && !is_from_leader(from, body))) {
        return;
    }
    if (n->opt.listens) {
        err_set(&e, DUST_REFUSED,
            "this new cluster has stopped before its first write, because another cluster counts its address as a "
            "member's. To rejoin that one, start an empty database with join=%s (or --join). To begin a separate "
            "cluster, stop that one or use another address than %s",
            from->address, n->address);
        n->events->fail(n, &e);
        return;
    }
    n->self.superseded = true;
    superseded_error(&n->self, n->db->dir, from->address, &e);
    clone_check_refuse_self(n, &e);
}

int superseded_error(const struct member *self, const char *dir, const char *caller, struct err *e)
{
    return err_set(e, DUST_REFUSED,
        "this new cluster has stopped, because another cluster counts its address as a member's. %sTo rejoin that one, "
        "delete this database and its state directory, and start with join=%s (or --join); dust_recover(src, dest) "
        "saves what was written here. To begin a separate cluster, delete them and use another address than %s. The "
        "state directory is %s",
        self->founded_on_data
            ? "If this one is to replace it, stop its members, and run `dust recover --in-place` here. "
            : "",
        caller != NULL ? caller : "ADDRESS", self->address, dir);
}
