/* launch_plan - the plan of `dust run` (tools/dust/host/plan.h), with its program, its patterns and its member.
 *
 * The member is the one that `--member` names, the file itself if `--db` names exactly one, or the one that the patterns have
 * already (raft/identity/owning_member.h). Otherwise a new directory member is planned at the patterns' root. Patterns that
 * begin with '*' have no root, and so get none. */
#ifndef DUST_TOOLS_RUN_LAUNCH_PLAN_H
#define DUST_TOOLS_RUN_LAUNCH_PLAN_H

#include <sys/types.h>

#include "tools/dust/common/member_path.h"
#include "tools/dust/host/plan.h"
#include "tools/dust/run/files/settings.h"
#include "tools/dust/run/program.h"

struct launch_plan {
    struct plan host; /* its `patterns` are set if the member holds several files */
    struct program program;
    struct sync_settings *files; /* NULL without a lock */
    bool watches_writes;         /* see unseen_writes.h */

    pid_t pid;            /* of `dust run` */
    const char *patterns; /* NULL: none */
    const char *member;   /* the absolute path of its first database, which may not exist yet; NULL: none */
    bool splits_commits;
    bool is_new_member; /* it did not exist before this start */
};

/* Checks the flags, and chooses the member and how to run the program.
 * The process must have one thread. It creates nothing. Returns an exit code. */
int launch_plan_make(struct launch_plan *plan, const struct request *r);

/* Can the cluster have files for the program that are missing here, or the reverse? */
bool launch_plan_needs_names(const struct launch_plan *plan);

/* With `may_create`, the database need not be a member yet, or even exist. */
typedef void (*planned_member_fn)(void *ctx, const char *path, bool may_create);

/* Visits the plan's member, the paths that the patterns name literally, and the members that they match; possibly more than
 * once. An added database stands for its member's first one. */
void launch_plan_visit_members(const struct launch_plan *plan, enum reach reach, planned_member_fn visit, void *ctx);

/* Writes the program's environment, which the host reads too. Returns an exit code. */
int launch_plan_export(const struct launch_plan *plan);

#endif
