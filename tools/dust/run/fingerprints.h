/* fingerprints - publishes what a server is installed as on this machine (tools/dust/common/fingerprint_list.h), so that the doctor can name
 * a machine on which a failover would run another program, or other settings.
 *
 * A thread of its own looks every few seconds, because a large program takes long to read.
 *
 * Failure cases
 *   - The member has no key yet, or the list has no room in the start record: nothing is published, and nothing is compared.
 *   - A file changes while it is read: the next look corrects it.
 *   - The files hang, as on a lost network file system: the last list stays. */
#ifndef DUST_TOOLS_RUN_FINGERPRINTS_H
#define DUST_TOOLS_RUN_FINGERPRINTS_H

#include "tools/dust/run/launch_plan.h"

/* Call it while the variables are still as they were given. It does nothing for a job, or without a lock. */
void fingerprints_prepare(const struct launch_plan *given);

/* Starts the thread. The process does not fork any more. */
void fingerprints_start(void);

#endif
