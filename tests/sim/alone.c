/* Each machine of the simulation has one process, so that there is nobody to serve: no thread, no socket. What several
 * processes do to one another is tried with real ones (tests/attach). */
#include "ext/member/reaper.h"
#include "vfs/ipc/attachment.h"
#include "vfs/ipc/service.h"

int __wrap_service_start(struct service **out, struct database *db, const struct service_calls *calls, struct err *e);
int __wrap_attachment_open(struct database *db, const struct takeover *t, uint32_t timeout_ms, struct err *e);
bool __wrap_database_is_abandoned(struct database *db);
bool __wrap_reaper_wake(bool (*round)(void));

/* All machines share one registry, in which the members of those that have crashed stay. None may release another's. */
bool __wrap_database_is_abandoned(struct database *db)
{
    (void)db;
    return false;
}

bool __wrap_reaper_wake(bool (*round)(void))
{
    (void)round;
    return false;
}

int __wrap_service_start(struct service **out, struct database *db, const struct service_calls *calls, struct err *e)
{
    (void)db, (void)calls, (void)e;
    *out = NULL;
    return DUST_OK;
}

int __wrap_attachment_open(struct database *db, const struct takeover *t, uint32_t timeout_ms, struct err *e)
{
    int rv = hostlock_take(&db->lock, db->dir, e);

    (void)t, (void)timeout_ms;
    return rv == DUST_OK ? err_set(e, DUST_AGAIN, "this process is now the host process") : rv;
}
