/* watchdog - a thread that interrupts statements: when their time is up, their client has gone, or the server stops.
 *
 *   watch:  off ──watch_begin──▶ on ──a reason──▶ interrupting, again at every tick ──watch_end──▶ off
 *
 * Invariant: the connection is not interrupted after watch_end has returned, because both happen under the mutex.
 *
 * A client may close its sending side and still wait for the answer. So a closed connection, like a stop, ends only a
 * statement that has already run for a while. */
#ifndef DUST_TOOLS_HTTP_WATCHDOG_H
#define DUST_TOOLS_HTTP_WATCHDOG_H

#include <sqlite3.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

enum interruption { INTERRUPTION_NONE, INTERRUPTION_TIMEOUT, INTERRUPTION_CLIENT_GONE, INTERRUPTION_STOPPING };

/* Set `db` and `socket`, and zero the rest. */
struct watch {
    sqlite3 *db;
    int socket; /* the client's; with -1, only the time counts */
    _Atomic(enum interruption) reason;
    bool on;
    uint64_t since_ms, limit_ms;
    struct watch *previous, *next;
};

/* Returns NULL if memory or threads have run out. */
struct watchdog *watchdog_start(const atomic_bool *stopping);
void watchdog_stop(struct watchdog *dog);

/* Also starts the time again for a watch that is on. */
void watch_begin(struct watchdog *dog, struct watch *w, uint64_t limit_ms);
void watch_end(struct watchdog *dog, struct watch *w);

#endif
