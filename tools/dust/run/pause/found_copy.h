/* found_copy - what `dust run --data` does, before its member starts, about a directory that may be a backup (README.md).
 *
 * With an outside record it knows at once. Without one, only the other members can tell, so the member has to start or to join.
 *
 * Invariant: such a start keeps all that a later `dust resume` needs in order to take the backup whole.
 *
 * Failure case: the process is killed between a join and its record of the pause. The backup is then set aside.
 *
 * `first` is the member's first database. Main thread only. */
#ifndef DUST_TOOLS_PAUSE_FOUND_COPY_H
#define DUST_TOOLS_PAUSE_FOUND_COPY_H

#include "tools/dust/cli/command.h"
#include "tools/dust/common/put_back.h"
#include "tools/dust/run/pause/resume_request.h"

/* Where the others are to reach this member; NULL if the flags do not say. */
const char *found_copy_own_address(const struct request *r);

/* As put_back_judge, but PUT_BACK_NO_STATE only for a directory that has a backup. */
enum put_back found_copy_judge(const struct request *r, const char *first, struct outside_record *record);

/* Before a member starts or joins with the directory as it is. */
int found_copy_prepare_start(const struct request *r, const char *first, struct err *e);

/* Had the directory a backup of the cluster that this new member has joined? */
bool found_copy_is_of_joined_cluster(const char *first);

/* Before the state is set aside: gives the databases the commits of the copy's log, if that can be told from the member's.
 * `was_running`: the state was lost under a running `dust run`. */
void found_copy_replay_log(
    const char *directory, const char *first, bool was_running, const struct resume_request *request);

/* For a directory whose log is lost. DUST_REFUSED: a database was in use, and *e says what to do. */
int found_copy_check_unused(const char *directory, struct err *e);

#endif
