/* refusals - the writes that a program under `dust run` is refused for lack of a flag, for the log and the doctor.
 *
 * The program's processes, or the view for them, keep one record of each kind in a file in the member's data directory. A record
 * counts only while the `dust run` that it names is alive, so a start with other flags ends it. Outside `dust run` nothing is noted.
 *
 * Nothing is locked or flushed: an update may be lost, and the next refusal repeats it. Any thread and any process. */
#ifndef DUST_VFS_UTIL_REFUSALS_H
#define DUST_VFS_UTIL_REFUSALS_H

#include <stdbool.h>
#include <stdint.h>

/* docs/doctor.md lists these. */
#define REFUSALS_FREQUENT 10U /* so many conflicts in a minute */
#define REFUSALS_RECENT_S 600 /* they count for this long afterwards */
#define REFUSALS_OUTSIDERS 8
#define REFUSALS_OUTSIDER_S 90000 /* a little over a day, so that a nightly job stays listed */

enum refusal_kind {
    REFUSAL_FORMER,           /* version 0.8.0 writes it */
    REFUSAL_CONFLICT,         /* a transaction has read, and cannot write because of another one */
    REFUSAL_CONFLICT_IN_VIEW, /* the same, where --transactions has no effect */
    REFUSAL_UNUSED,           /* version 0.6.0 writes it */
    REFUSAL_ATTACHED,         /* a transaction would have had to commit two databases atomically */
    REFUSAL_UNKNOWN_SQLITE,   /* a SQLite that dust cannot serve was kept from writing */
    REFUSAL_UNSEEN_COMMITS,   /* such a SQLite has written */
    NOTE_EXTENSION,           /* no refusal: the program that `database` names has got the extension */
    NOTE_VIEW,                /* … or the view */
    REFUSAL_OUTSIDER, /* the first of some records of tools/dust/run/outsiders.h, whose `database` is a sentence */
    REFUSAL_KINDS = REFUSAL_OUTSIDER + REFUSALS_OUTSIDERS
};

#define ATTACHED_PROBLEM                                                                                               \
    "A transaction that changed %s and an attached database was refused, because dust cannot commit two databases "    \
    "atomically"
#define ATTACHED_REMEDY                                                                                                \
    "Add --split-commits to `dust run` on every member, to commit them one after the other. The risk: a crash in "     \
    "between keeps only the first"

struct refusal {
    int64_t run;        /* the pid of `dust run` */
    int64_t count;      /* since `counted_s` */
    int64_t counted_s;  /* these two are times of day */
    int64_t frequent_s; /* when the count was last high enough, or 0 */
    char database[480];
};

/* It keeps errno. */
void refusals_note(enum refusal_kind kind, const char *database);

/* Does the member whose first database is `first` have this trouble now? */
bool refusals_read(const char *first, enum refusal_kind kind, struct refusal *out);

/* For a `dust run` that starts. It may have the pid of an earlier one, as in a container. */
void refusals_forget_own(const char *first);

#endif
