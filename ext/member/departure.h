/* departure - keeps a program that is still running from undoing a `dust leave`.
 *
 * The program still has its `bind` and `join`, so its next open would join again, or begin a second cluster. A leave
 * deletes all of dust's files, so it is remembered in memory: by each process that had the member, and for all processes
 * under one `dust run` in a System V segment. A program that is started afterwards knows nothing of it.
 *
 * Invariant: the host process notes the leave before any file becomes plain.
 *
 * Failure cases
 *   - There is no segment, or the process that sees the leave may not write to it: each process knows only what it has
 *     seen itself.
 *   - More than DEPARTURES_MAX members leave: the later ones are not remembered.
 *
 * Any thread. */
#ifndef DUST_EXT_MEMBER_DEPARTURE_H
#define DUST_EXT_MEMBER_DEPARTURE_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdlib.h>

#include "vfs/util/err.h"
#include "vfs/util/path.h"

#define DEPARTURES_VARIABLE "LIBDUST_RUN_DEPARTURES" /* the id of the segment */
#define DEPARTURES_MAGIC UINT64_C(0x317466656c747364)
#define DEPARTURES_MAX 16

struct departure {
    atomic_bool is_complete; /* the other fields are set, and do not change again */
    bool cluster_goes_on;    /* false if that is unknown */
    char first[PATH_SIZE];
};

struct departures {
    uint64_t magic;
    atomic_uint n_taken;
    struct departure list[DEPARTURES_MAX];
};

/* -1 outside `dust run`. */
static inline int departures_segment(void)
{
    const char *text = getenv(DEPARTURES_VARIABLE);

    return text != NULL ? (int)strtol(text, NULL, 10) : -1;
}

/* The member with this first database is out of its cluster. */
void departure_note(const char *first, bool cluster_goes_on);

/* The same in the host process, which also tells each `dust run` that listens on the data directory (ext/util/leaving.h). */
void departure_announce(const char *first, const char *dir, bool cluster_goes_on);

/* This process calls dust_leave() itself, so it means what it opens afterwards. */
void departure_note_own_request(void);

/* For a file without a member that is opened for writing. DUST_REFUSED: its member has left, and the open would create
 * another; or this is under `dust run`, and the writes would miss a cluster that goes on. */
int departure_check_open(const char *path, bool creates_member, struct err *e);

#endif
