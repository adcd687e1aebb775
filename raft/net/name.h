/* name - what a host name stands for at present, kept up to date by repeated lookups. See name.c. One thread at a
 * time for each name; nothing here blocks. */
#ifndef DUST_RAFT_NET_NAME_H
#define DUST_RAFT_NET_NAME_H

#include "raft/net/lookup.h"
#include "vfs/util/report.h"

#define NAME_LOOKUPS_MAX 8u

struct name {
    struct address address;
    bool loopback_only;
    struct report *report;                    /* where a change is logged; may be NULL */
    struct answer answer;                     /* the newest one */
    struct lookup *lookups[NAME_LOOKUPS_MAX]; /* not answered yet, oldest first */
    unsigned n_lookups;
    uint64_t asked_ms;   /* when the newest lookup was started; 0: never */
    uint64_t waiting_ms; /* since when there has been a lookup without any answer */
    int logged;          /* the code of the failure that was logged last; DUST_OK: none, or it is over */
};

void name_init(struct name *name, const struct address *address, bool loopback_only, struct report *report);

/* Start a lookup, unless one was started in the last `age_ms`. Returns whether it has started one. */
bool name_refresh(struct name *name, uint64_t now, unsigned age_ms);

/* Take the answers that have arrived. Returns whether there was one. */
bool name_collect(struct name *name, uint64_t now);

/* The position of this numeric address in the answer; -1 if it is not there. */
int name_position(const struct name *name, const char *address);

/* Give up the lookups that are under way. */
void name_deinit(struct name *name);

#endif
