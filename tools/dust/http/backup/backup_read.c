#include "tools/dust/http/backup/backup_read.h"

#include "tools/dust/http/core/params.h"
#include "tools/dust/http/core/reply.h"

#define LEADER_WAIT_MS 5000u /* enough for an election */

/* Takes a session and begins a read transaction in it, or replies why that is not possible. */
struct session *backup_read_begin(struct http_request *r, enum level level)
{
    uint64_t wait_ms = param_ms(r, "timeout", LEADER_WAIT_MS);
    struct session *s = session_take(r, SESSION_READ, level);
    int rc;

    if (s == NULL) {
        return NULL;
    }

    /* The busy timeout is changed, so the session must not be used again. */
    session_discard(s);
    sqlite3_busy_timeout(session_db(s), (int)(wait_ms < LEADER_WAIT_MS ? wait_ms : LEADER_WAIT_MS));

    /* BEGIN alone reads nothing. The PRAGMA takes the snapshot. */
    rc = sqlite3_exec(session_db(s), "BEGIN; PRAGMA schema_version", NULL, NULL, NULL) & 0xff;
    if (rc == SQLITE_OK) {
        return s;
    }
    if (rc == SQLITE_BUSY && level != LEVEL_STALE) {
        reply_error(r, 503, "leader not found");
    } else {
        reply_error(r, rc == SQLITE_BUSY ? 503 : 500, "cannot read the database: %s", session_error(s));
    }
    session_give(s);
    return NULL;
}
