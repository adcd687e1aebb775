/* host - keeps one member running in this process, with the services that the plan asks for: import, change feed and webhook,
 * archive, and HTTP server. `dust serve` and every form of `dust run` use it. If another process has the member already, this
 * one is attached, and takes over when that one ends.
 *
 *   new ──host_start──▶ running ──host_tick, host_reload──▶ running ──host_stop──▶ stopped
 *
 * Invariants
 *   - The services are prepared before the member is opened, so a restore comes first, and a bad flag creates nothing.
 *   - They stop in the reverse order, so the archive gets the writes that the HTTP server had queued.
 *
 * Failure cases
 *   - A service cannot be prepared, or the member cannot be opened: host_start fails, and nothing is left running.
 *   - The archive, the feed or an import cannot start yet: it is logged, and tried at each tick.
 *   - The previous host process still has the HTTP port, after its program was killed: the port is waited for.
 *   - The member fails or leaves, or --restore-if-empty forbids it to go on: host_tick says so, and the caller decides.
 *
 * One thread at a time. stop_init (stop.h) and host_log_begin (host_log.h) must have been called. */
#ifndef DUST_TOOLS_DUST_HOST_H
#define DUST_TOOLS_DUST_HOST_H

#include "tools/dust/host/member_state.h"
#include "tools/dust/host/plan.h"

enum host_news { HOST_RUNS, HOST_MEMBER_HAS_LEFT, HOST_MEMBER_HAS_FAILED, HOST_MUST_NOT_RUN };

/* Starts the member, or prints why it cannot. It may leave a connection in *db, which the host then holds. Returns an exit code. */
typedef int (*host_open_fn)(void *ctx, sqlite3 **db);

/* `path` is the database that `open_it` opens. The plan must stay valid. Returns an exit code. */
int host_start(const struct plan *plan, const char *path, host_open_fn open_it, void *ctx);

/* Call it about once a second, with stop_wait in between, which calls host_reload after a SIGHUP. */
enum host_news host_tick(void);

/* Has the next tick try those imports again that were refused. The second says whether that is still under way. Any thread. */
void host_import_again(void);
bool host_is_importing_again(void);

/* Reads the keys, the users and the certificate again. */
void host_reload(void);

/* What the last tick has seen. */
const struct member_state *host_member(void);

/* Stops the services, and hands over the leadership. The member itself stops when the process exits. Returns EXIT_OK, or
 * EXIT_INCOMPLETE if an archive lacks commits. */
int host_stop(void);

#endif
