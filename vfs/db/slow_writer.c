#include "vfs/db/slow_writer.h"

#include "vfs/store/lock_info.h"
#include "vfs/util/clock.h"

#define NAMED_AFTER_MS 1000u

static double seconds(uint64_t from_ms, uint64_t to_ms)
{
    return (double)(to_ms - from_ms) / 1000;
}

/* Logs which process keeps the other writers waiting. SQLite cuts a line of its log at about 200 bytes, so the
 * statement comes last. */
static void name_holder(struct database *db, const struct turn_holder *holder, uint64_t now_ms)
{
    char statement[LOCK_STATEMENT_SIZE];
    bool is_known = lock_info_statement(db->store, holder->since_ms, statement);

    report_warning(&db->report, "writers are waiting for process %ld, which has held the write lock for %.1f s%s%s",
        holder->process, seconds(holder->since_ms, now_ms), is_known ? REPORT_STATEMENT : "",
        is_known ? statement : "");
}

/* Enforces the time limits on the write lock, and logs a holder that has lost it or keeps others waiting. */
void slow_writer_tick(struct database *db, bool contested)
{
    struct turn_holder holder, loser;
    uint64_t now_ms;

    turn_expire(&db->turn, contested);
    turn_holders(&db->turn, &holder, &loser);
    now_ms = clock_ms();
    if (loser.grant != db->logged_loss) {
        db->logged_loss = loser.grant;
        report_warning(&db->report,
            "process %ld has lost the write lock after %.1f s, because of %s. Its transaction cannot commit",
            loser.process, seconds(loser.since_ms, now_ms),
            atomic_load(&lock_info_of(db->store)->lost_idle) ? "idle_timeout" : "lock_timeout");
    }

    /* A holder is named once for each grant. While the member is cut off, the wait is not the holder's fault. */
    if (holder.wanted_since_ms != 0 && now_ms - holder.wanted_since_ms >= NAMED_AFTER_MS && holder.is_wanted &&
        holder.grant != db->logged_holder && !lock_info_is_cut_off(db->store)) {
        db->logged_holder = holder.grant;
        name_holder(db, &holder, now_ms);
    }
}

void slow_writer_lost(void *ctx, bool was_idle)
{
    struct database *db = ctx;

    lock_info_note_loss(db->store, was_idle);
}
