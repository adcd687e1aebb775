#include "tools/dust/host/promotion.h"

#include <fcntl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <unistd.h>

#include "ext/util/folder.h"
#include "tools/dust/cli/connect.h"
#include "tools/dust/cli/query.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/ownership.h"
#include "vfs/util/clock.h"
#include "vfs/util/thread.h"

#define REQUEST_FILE DATA_STARTED ".awaits-vote" /* a leave deletes all such files */
#define STEADY_MS 1500U                          /* for the members' reports to show a closed path */

/* Gives the standby to promote before this one, or 0 if two vote already. It has no row unless this member is to act. */
static const char plan_sql[] =
    "WITH voter AS (SELECT id, state FROM temp.dust_members WHERE role = 'voter'), "
    "ready AS (SELECT id FROM temp.dust_members JOIN temp.dust_reports USING (id) WHERE role = 'standby' AND state = "
    "'up' AND is_current AND condition = 'sound' AND id IN (SELECT member FROM temp.dust_starts WHERE config != '' AND "
    "(state IN ('ready', 'running', 'paused') OR (kind = 'serve' AND state = 'alive')))), "
    "chosen AS (SELECT id FROM ready ORDER BY id DESC LIMIT max(0, 3 - (SELECT count(*) FROM voter))), "
    "future AS (SELECT id FROM voter UNION SELECT id FROM chosen) "
    "SELECT ifnull((SELECT id FROM chosen WHERE id != dust_id()), 0) "
    "WHERE dust_id() = (SELECT max(id) FROM chosen) AND (SELECT count(*) FROM future) = 3 "
    "AND NOT EXISTS(SELECT 1 FROM voter WHERE state != 'up') "
    "AND NOT EXISTS(SELECT 1 FROM temp.dust_reports WHERE id IN future AND unheard IN future)";

static struct {
    const char *first;
    void (*log)(const char *line);
    int64_t other;
    uint64_t due_since_ms; /* 0: it is not due */
    atomic_bool is_promoting;
} promotion;

bool promotion_request(const char *first)
{
    const char *path = DATA_FILE(first, REQUEST_FILE);
    int fd = ownership_open(path, O_WRONLY | O_CREAT | O_NOFOLLOW | O_CLOEXEC);

    if (fd < 0) {
        return false;
    }
    close(fd);
    return folder_flush_parent(path, NULL) == DUST_OK;
}

bool promotion_is_requested(const char *first)
{
    return access(DATA_FILE(first, REQUEST_FILE), F_OK) == 0;
}

static void *promote(void *unused)
{
    char *sql = sqlite3_mprintf(
        "SELECT dust_promote(%lld) WHERE %d; SELECT dust_promote(dust_id())", promotion.other, promotion.other != 0);
    sqlite3 *db = NULL;

    if (sql != NULL && open_to_hold(promotion.first, false, &db) == SQLITE_OK &&
        sqlite3_exec(db, sql, NULL, NULL, NULL) == SQLITE_OK) {
        promotion.log("the cluster has three voters now, and survives the loss of a machine");
    }
    sqlite3_close(db);
    sqlite3_free(sql);
    promotion.is_promoting = false;
    return unused;
}

/* A change of the membership can take long, and the host has other work. */
static void begin_promoting(int64_t other)
{
    pthread_t thread;

    promotion.other = other;
    promotion.due_since_ms = 0;
    promotion.is_promoting = true;
    if (thread_begin(&thread, promote, NULL) == 0) {
        pthread_detach(thread);
    } else {
        promotion.is_promoting = false;
    }
}

/* For a member that waits for its vote: starts the promotion once enough members are ready for it. */
void promotion_tick(const char *first, void (*log)(const char *line))
{
    sqlite3 *db = NULL;
    int64_t other = -1;

    if (promotion.is_promoting || !promotion_is_requested(first)) {
        return;
    }
    promotion.first = first;
    promotion.log = log;
    if (open_to_hold(first, false, &db) == SQLITE_OK && sqlite3_exec(db, STALE, NULL, NULL, NULL) == SQLITE_OK) {
        /* Once it votes, the request is deleted, so that a later `dust demote` lasts. */
        if (one_int(db, "SELECT role = 'voter' FROM temp.dust_members WHERE is_self", 0) != 0) {
            unlink(DATA_FILE(first, REQUEST_FILE));
        }
        other = one_int(db, plan_sql, -1);
    }
    sqlite3_close(db);

    /* Promote only when that has been due for STEADY_MS, so that the reports have had time to show a closed path. */
    if (other < 0) {
        promotion.due_since_ms = 0;
    } else if (promotion.due_since_ms == 0) {
        promotion.due_since_ms = clock_ms();
    } else if (clock_ms() - promotion.due_since_ms >= STEADY_MS) {
        begin_promoting(other);
    }
}
