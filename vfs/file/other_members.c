#include "vfs/file/other_members.h"

#include "vfs/file/file.h"
#include "vfs/file/remote.h"
#include "vfs/store/read_lease.h"

int other_members_ask(struct dfile *f, enum confirm_request request, uint32_t timeout_ms, struct err *e)
{
    if (store_attached(f->store)) {
        return remote_confirm(f, (int)request, timeout_ms, e);
    }
    return f->db->rep.confirm_read(f->db->rep.ctx, (int)request, f->freshness_ms, timeout_ms, e);
}

void other_members_await_schema(struct dfile *f)
{
    struct err e;

    (void)other_members_ask(f, CONFIRM_ALL_MEMBERS, f->db->options.timeout_ms, &e);
}

void other_members_await_lease(struct dfile *f)
{
    bool is_writer = f->has_turn || f->has_place;
    struct err e;

    if (f->takes_no_lease || is_writer || !read_lease_use(f->store)) {
        return;
    }
    if (read_lease_state(f->store) == READ_LEASE_IDLE) {
        (void)other_members_ask(f, CONFIRM_WAKE, 1, &e);
    }
    read_lease_await(f->store);
}
