/* fail_closed - what happens to a call that may concern a database, and that dust cannot inspect.
 *
 * The kernel would carry such a call out on the view's private files or on a plain file, and SQLite would take that for a
 * commit. So the call fails. The view has then missed a part of a transaction, or a lock, and nothing may build on that.
 *
 *   serving ──fail_closed──▶ closed: every trapped call fails, the program is killed, and `dust run` exits with 1
 *
 * Invariant: the state changes before the call is answered. So no later call of that transaction reaches a view.
 *
 * Failure case: the caller was killed, which also makes it impossible to inspect. The state stays, and the view notices
 * that death as any other.
 *
 * Any thread. */
#ifndef DUST_TOOLS_VIEW_FAIL_CLOSED_H
#define DUST_TOOLS_VIEW_FAIL_CLOSED_H

#include "tools/dust/run/view/caller.h"
#include "tools/dust/run/view/view_table.h"

#define CANNOT_INSPECT                                                                                                 \
    "dust may not read its memory. It has changed its user without starting a new program, or has made itself "        \
    "undumpable. Start `dust run` as the program's user (`gosu USER dust run ...`), or as root with CAP_SYS_PTRACE "   \
    "(`--cap-add SYS_PTRACE`)"

/* `error` is why the caller cannot be inspected; ENOEXEC if it is a 32-bit program. Returns an answer. */
int64_t fail_closed(struct view_table *list, const struct caller *c, int error);

#endif
