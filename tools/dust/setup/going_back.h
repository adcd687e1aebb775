/* going_back - takes a machine out of its cluster, and removes what `dust setup` has added.
 *
 *   leaving       the vote is given up, and the service is disabled and stopped ──▶ left ──▶ the files are deleted
 *   leaving last  the service is stopped ──▶ left ──▶ the files are deleted ──▶ the former service is started
 *
 * Invariants
 *   - Only the last member's service starts again, because the others' data is out of date from then on.
 *   - Which of the two cases it is, is saved first. Each later step can be repeated, so a second run finishes it.
 *   - The member's files are deleted only after it has left, when its databases are plain ones.
 *
 * Failure case: the others have no majority. The vote cannot be given up, and nothing changes. */
#ifndef DUST_TOOLS_SETUP_GOING_BACK_H
#define DUST_TOOLS_SETUP_GOING_BACK_H

#include "tools/dust/setup/installation.h"

/* With `asks`, it says what it will do, and asks first. Returns an exit code. */
int go_back(struct installation *in, bool asks);

#endif
