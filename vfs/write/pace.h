/* pace - is a connection eager: does it come for the write turn again as soon as its commit has returned?
 *
 * Others wait for one that is (lobby.h, raft/core/group.h). That saves some microseconds each time it does come, and costs a
 * millisecond or two when it does not. So it has an account, in which a pause undoes PACE_PAUSE_COST quick returns: who writes
 * in shorter bursts than that is not waited for. The first pause leaves no debt: where many begin at once, some lose their processor
 * just then.
 *
 * Time is given, in microseconds. One thread at a time. */
#ifndef DUST_VFS_PACE_H
#define DUST_VFS_PACE_H

#include <stdbool.h>
#include <stdint.h>

#define PACE_QUICK_US 60u  /* what takes longer is better done beside other writers */
#define PACE_PAUSE_US 500u
#define PACE_SLOW_COST 2   /* of a return between the two */
#define PACE_PAUSE_COST 64
#ifndef PACE_EAGER /* the simulation has another */
#define PACE_EAGER 1
#endif
#define PACE_CREDIT_MAX 128

struct pace {             /* begins as zeros */
    uint64_t returned_us; /* when its last commit did; 0: it has asked for the turn since */
    unsigned commits;
    int credit;           /* -PACE_PAUSE_COST .. PACE_CREDIT_MAX */
    bool has_paused;
};

static inline void pace_returned(struct pace *p, uint64_t now_us)
{
    p->returned_us = now_us;
    p->commits++;
}

/* It asks for the turn. Only the first time after a commit counts. */
static inline void pace_asked(struct pace *p, uint64_t now_us)
{
    uint64_t away_us = now_us - p->returned_us;
    int credit = p->credit + (away_us < PACE_QUICK_US ? 1 : away_us < PACE_PAUSE_US ? -PACE_SLOW_COST : -PACE_PAUSE_COST);
    int least = p->has_paused ? -PACE_PAUSE_COST : 0;

    if (p->returned_us != 0) {
        p->credit = credit > PACE_CREDIT_MAX ? PACE_CREDIT_MAX : credit < least ? least : credit;
        p->has_paused = p->has_paused || away_us >= PACE_PAUSE_US;
        p->returned_us = 0;
    }
}

static inline bool pace_is_eager(const struct pace *p)
{
    return p->credit >= PACE_EAGER;
}

#endif
