/* member_name - finds the member that a user means by an address or a host. Pure functions; any thread. */
#ifndef DUST_RAFT_UTIL_MEMBER_NAME_H
#define DUST_RAFT_UTIL_MEMBER_NAME_H

#include "raft/util/address.h"

struct member_search {
    const char *text;
    struct address wanted; /* its port is 0 if only a host is given */
    uint64_t id, other_id; /* of the first two members that match, or 0 */
};

/* Returns false if the text is neither an address nor a host. The search borrows it. */
bool member_search_begin(struct member_search *s, const char *text);

/* Call it for each member. A host name also matches a longer one: db-1 is db-1.dust.svc. */
void member_search_consider(struct member_search *s, uint64_t id, const char *address);

/* DUST_OK if exactly one member has matched, which is s->id. Otherwise DUST_MISUSE. */
int member_search_end(const struct member_search *s, struct err *e);

#endif
