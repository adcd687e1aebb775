/* resume_request - how `dust resume` asks the `dust run` on its machine to collect the directory.
 *
 * The member's state may be gone, and `dust run` must not create files while the operator is at work. So it is the
 * command that listens, on a socket in the directory, and `dust run` that keeps trying to connect.
 *
 *   the command sends its choice ──▶ `dust run` sends lines to print ──▶ it sends success, or a refusal
 *
 * Invariant: `dust run` obeys only root, its own user, and the owner of the directory.
 *
 * Failure cases
 *   - The command is killed: its socket refuses connections, and the next command replaces it.
 *   - `dust run` restarts before it has answered: it connects again. */
#ifndef DUST_TOOLS_PAUSE_RESUME_REQUEST_H
#define DUST_TOOLS_PAUSE_RESUME_REQUEST_H

#include <stdbool.h>

#include "vfs/util/err.h"

enum resume_choice { USE_CHECKED, USE_DIRECTORY, USE_CLUSTER };

struct resume_request {
    int socket; /* -1: no command is waiting */
    enum resume_choice choice;
};

#define NO_RESUME_REQUEST ((struct resume_request){.socket = -1})

/* ---- `dust run` ---- */

/* Connects to a waiting command, unless it is connected already. Returns whether there is one. */
bool resume_request_take(struct resume_request *request, const char *directory);

/* Logs a line, and has the command print it. */
void resume_request_tell(const struct resume_request *request, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

/* Answers and hangs up. `refusal` is NULL for success. */
void resume_request_answer(struct resume_request *request, const char *refusal);

/* ---- `dust resume` ---- */

/* Returns the socket, or -1 with errno. */
int resume_listen(const char *directory);
void resume_stop_listening(int listener, const char *directory);

enum resume_outcome { RESUME_UNHEARD, RESUME_UNDER_WAY, RESUME_DONE, RESUME_REFUSED };

/* Waits so long for `dust run` to connect, and then prints its lines until it hangs up. */
enum resume_outcome resume_serve(int listener, enum resume_choice choice, int wait_ms, struct err *refusal);

#endif
