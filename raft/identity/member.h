/* member - who a member is: its addresses, and the file app.db-dust/member that remembers them. The format of
 * the file stands in member.c. */
#ifndef DUST_RAFT_MEMBER_H
#define DUST_RAFT_MEMBER_H

#include "raft/util/address.h"
#include "vfs/format/vid.h"
#include "vfs/util/err.h"
#include <stdbool.h>
#include <stdint.h>

enum member_role { MEMBER_VOTER, MEMBER_STANDBY, MEMBER_SPARE };

enum member_state {
    MEMBER_ORDINARY,
    MEMBER_ALONE,  /* the other members are gone */
    MEMBER_LEAVING /* dust_leave() has begun to make app.db a plain database */
};

#define MEMBER_SEEN_MAX 32 /* other members whose starts are remembered */

/* What app.db-dust/member holds. */
struct member {
    struct vid cluster;             /* not vid_none */
    uint64_t id;                    /* of this member in the cluster, from 1 */
    char address[ADDRESS_TEXT_MAX]; /* where the others reach it; canonical, port not 0 */
    char bind[ADDRESS_TEXT_MAX];    /* where it listens; canonical */
    uint32_t page_size;             /* of the database, bytes: a power of two, 512 to 65536 */
    enum member_role role; /* what it is meant to be (health/spares.c); the cluster's configuration is what counts */
    uint64_t promotion;    /* it is still to become the voter that it joined as, once it has applied this; 0: not so */
    uint32_t starts;         /* how often it has been started; 0: by a dust that did not count */
    unsigned n_seen;         /* at most MEMBER_SEEN_MAX */
    struct {
        uint64_t id;
        uint32_t starts;
        uint32_t nonce; /* 0: not known */
    } seen[MEMBER_SEEN_MAX]; /* the newest start heard of each other member (starts.h) */
    unsigned n_demoted;                /* at most MEMBER_SEEN_MAX */
    uint64_t demoted[MEMBER_SEEN_MAX]; /* members that are no voters on purpose, whatever they ask for themselves (change.c) */
    enum member_state state;
    bool refused; /* the others said that this folder is a copy, or an older state, of the member: it is not started again */
    bool superseded;      /* with `refused`: the reason is not that it is a copy, but membership/superseded.h */
    bool retired;         /* with `refused`: a cluster that was recovered from this one has replaced it (retire.h) */
    bool has_later_commits;    /* with `retired`: its log has transactions that the recovery did not have */
    struct vid recovered_from; /* it began its cluster on the result of dust_recover, with this origin; or vid_none */
    uint64_t founded;     /* when `bind` alone began its cluster, in seconds since 1970; 0 once another member is heard */
    bool founded_on_data; /* the database was not empty then */
    struct vid file_version; /* app.db holds this version; vid_none: not said */
    uint64_t file_index;     /* of the log entry that made file_version; 0: by none, or not said */
    struct vid prior_version; /* … or still this one, of an earlier note; vid_none: not said */
    uint64_t prior_index;
};

/* Is it the only member of its cluster? The first member is, until it has heard from another. */
bool member_is_alone(const struct member *m);

/* Read dir/member. DUST_OK; DUST_NOTFOUND: there is none; DUST_VERSION: a newer dust wrote it; DUST_CORRUPT:
 * cut short or damaged; DUST_IO, DUST_NOMEM. The texts name the file and say what to do. On failure *out is
 * untouched. Any thread; reads the disk. */
int member_load(const char *dir, struct member *out, struct err *e);

/* Write dir/member, durably, and so that a crash leaves the old one or the new one; mode 0600. The directory
 * must exist. DUST_OK; DUST_MISUSE: a value that member_load would not accept; DUST_IO, DUST_FULL,
 * DUST_NOMEM: the old one is still there (or the new one already, if only the folder could not be flushed).
 * Any thread, but one at a time for one directory; writes and flushes the disk. */
int member_save(const char *dir, const struct member *m, struct err *e);

#endif
