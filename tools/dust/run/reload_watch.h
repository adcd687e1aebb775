/* reload_watch - notices changes of the files that a reload reads. Under `dust run`, SIGHUP is the program's.
 *
 *   loaded ──a file differs──▶ changing ──the files stay the same for a moment──▶ reload ──▶ loaded
 *
 * Invariant: the files are first looked at before the member reads them, so no change is missed.
 *
 * Failure cases
 *   - A file is half written or unusable: the reload keeps what it had, and the next change is tried again.
 *   - A file is deleted, or is a pipe: that is no change, because the member does not need it any more.
 *   - An operator changes a file and sends SIGHUP, as for `dust serve`: see reload_watch_explains_sighup. */
#ifndef DUST_TOOLS_RUN_RELOAD_WATCH_H
#define DUST_TOOLS_RUN_RELOAD_WATCH_H

#include "tools/dust/host/plan.h"

/* Before any thread or process starts. */
void reload_watch_begin(const struct plan *plan);

/* True once for each change, which it logs. One thread at a time. */
bool reload_watch_is_due(void);

/* Has a file changed since the last call? Then a SIGHUP is probably meant for dust. For the thread that takes signals. */
bool reload_watch_explains_sighup(void);

#endif
