/* put_back - tells from the record outside a directory (outside_record.h) whether a copy has replaced the member's own state.
 *
 * `dust run` raises a *serial* whenever the log has grown, and when it starts and stops. The state directory has it twice: in a file
 * that any copy overwrites, and in the name of a *mark*, which only a restore that deletes files removes.
 *
 * Invariant: the state directory has a serial durably before the outside record has it. So a lower one proves a copy, and neither a crash
 * nor a move of the stopped directory looks like one.
 *
 * Failure cases
 *   - The disk is full: the serial stays as it is.
 *   - The member crashes: a whole copy from the last few seconds counts as its own state.
 *   - The directory is replaced while dust runs: the serial is no longer raised, so the next start finds the copy.
 *
 * `first` is the member's first database, with its real path. The functions block. Any process, but only `dust run` raises. */
#ifndef DUST_TOOLS_COMMON_PUT_BACK_H
#define DUST_TOOLS_COMMON_PUT_BACK_H

#include "tools/dust/common/outside_record.h"

enum put_back {
    PUT_BACK_NONE,
    PUT_BACK_NO_STATE, /* the directory has no member. It may also be empty */
    PUT_BACK_WHOLE,    /* nothing of the member's state is left, so the log there is the copy's */
    PUT_BACK_OVER      /* the copy's state and the member's are mixed */
};

/* For a member that is not running. *record gets the outside record. Where a cluster of one without an archive was, another cluster's
 * member may simply move in, so that is PUT_BACK_NONE. */
enum put_back put_back_judge(const char *first, struct outside_record *record);

/* Has the directory a member whose state is a copy? */
bool put_back_is_found(const char *first);

/* Has the state come here as a copy, since `dust run` last ran with it? A move to another disk is one too. */
bool put_back_has_copied_files(const char *first);

/* Do the marks show, without an outside record, that no two states are mixed in the directory? */
bool put_back_has_one_state(const char *first);

/* The serial in the state directory; 0 if it has none. */
uint64_t put_back_serial(const char *first);

/* Raises the serial of the record's member, and saves the record if it has a folder. DUST_REFUSED: the state directory has another serial than *record. */
int put_back_raise_serial(const char *first, struct outside_record *record, struct err *e);

#endif
