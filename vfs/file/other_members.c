#include "vfs/file/other_members.h"

#include "vfs/file/file.h"
#include "vfs/file/remote.h"
#include "vfs/store/mirror.h"

static void ask_host(struct dfile *f, int what)
{
    struct err e;

    if (!mirrors_are_awaited(f->store)) {
        return;
    }
    if (store_attached(f->store)) {
        remote_confirm(f, what, f->db->options.timeout_ms, &e);
    } else {
        f->db->rep.confirm_read(f->db->rep.ctx, what, 0, f->db->options.timeout_ms, &e);
    }
}

void other_members_await(struct dfile *f, bool is_schema_change)
{
    if (is_schema_change) {
        ask_host(f, CONFIRM_ALL_MEMBERS);
    } else if (mirrors_are_elsewhere(f->store)) {
        ask_host(f, CONFIRM_VIEWERS);
    }
}

void other_members_tell(struct dfile *f)
{
    if (!mirrors_are_noticed(f->store) && f->snap.seq != 0 && store_state(f->store) == STORE_LIVE) {
        ask_host(f, CONFIRM_NEW_VIEW);
    }
}
