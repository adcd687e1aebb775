/* pausing - takes the steps of a pause for the run loop. tools/dust/run/pause/README.md has the states, invariants and failure
 * cases.
 *
 * The lock is taken again after each hand-out. So the directory is open only between the taking of the lock and the
 * settling of the files, and a start of `dust run` is no special case. Each long step runs on a thread, while the main
 * thread renews the lock. The functions are for the main thread, and do nothing without a directory of --data whose first
 * database is the hidden one. */
#ifndef DUST_TOOLS_RUN_PAUSING_H
#define DUST_TOOLS_RUN_PAUSING_H

#include "ext/sql/lock_claim.h"
#include "raft/health/program_report.h"
#include "tools/dust/common/member_file.h"
#include "tools/dust/run/launch_plan.h"
#include "tools/dust/run/run_record.h"

struct pausing_settings {
    const struct launch_plan *plan;
    const char *first;
    struct lock_claim *claim;
    struct run_record *record;

    /* Renews the lock if it is held, and reports this state. Returns false if it is lost, or the process is to end. */
    bool (*tick)(void *ctx, enum program_state state);
    void *ctx;
};

/* As soon as the member is open: if it has joined a paused cluster with the result of `dust backup` in its directory, that
 * is a roll-back, and is not to be imported as the data of a new cluster. */
void pausing_claim_backup(const char *first, const char *lock);

/* Before the files are first followed. Returns an exit code. */
int pausing_begin(struct pausing_settings settings);

/* Has the directory other data than the cluster, without a pause for it? Then this member leaves the lock to the others. */
bool pausing_keeps_from_lock(void);

/* While this member waits for the lock: serves `dust resume` for such a directory, and takes one back whose pause another member has
 * ended. */
void pausing_follow_lock(void);

/* After a failure to take the lock: a member that the others refuse as an older copy waits for `dust resume`. */
void pausing_restart_if_refused(void);

/* With the lock, before the files are settled: waits while the directory is open, and collects its databases. Returns
 * false if the lock is to be released instead. */
bool pausing_collect(void);

/* After the files were settled, or have failed to. This ends the pause if that was asked for. */
void pausing_settled(bool is_settled);

/* Is the directory to be handed out in this pause? Not after that has failed, or the member has left. */
bool pausing_hands_out(void);

/* With the paused lock, once the files are stored. */
void pausing_hand_out(void);

/* For a pause without a hand-out, with or without --data: brings the databases' files up to date. */
void pausing_checkpoint(void);

/* The program starts, so the pause is over. */
void pausing_forget(void);

/* Before the member stops. */
void pausing_end(void);

#endif
