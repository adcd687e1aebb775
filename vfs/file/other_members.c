#include "vfs/file/other_members.h"

#include "vfs/file/file.h"
#include "vfs/file/remote.h"
#include "vfs/store/mirror.h"
#include "vfs/store/read_lease.h"

static void ask_host(struct dfile *f, int what, uint32_t timeout_ms)
{
    struct err e;

    if (!mirrors_are_awaited(f->store)) {
        return;
    }
    if (store_attached(f->store)) {
        remote_confirm(f, what, timeout_ms, &e);
    } else {
        f->db->rep.confirm_read(f->db->rep.ctx, what, 0, timeout_ms, &e);
    }
}

void other_members_await_schema(struct dfile *f)
{
    ask_host(f, CONFIRM_ALL_MEMBERS, f->db->options.timeout_ms);
}

bool other_members_uses_lease(const struct dfile *f)
{
    return f->consistency == CONSISTENCY_LOCAL || f->consistency == CONSISTENCY_FRESH;
}

void other_members_await_lease(struct dfile *f)
{
    bool is_own = f->is_bystander || f->takes_no_lease || f->adopting;
    bool is_writer = f->has_turn || f->has_place;

    if (is_own || is_writer || !other_members_uses_lease(f) || !read_lease_use(f->store)) {
        return;
    }
    if (read_lease_state(f->store) == READ_LEASE_IDLE) {
        ask_host(f, CONFIRM_WAKE, 1);
    }
    read_lease_await(f->store);
}
