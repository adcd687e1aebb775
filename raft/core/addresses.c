#include "raft/core/addresses.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "raft/core/member_records.h"
#include "raft/core/state.h"

struct sighting {
    raft_id id; /* 0: unused */
    uint64_t heard_ms;
    char address[ADDRESS_TEXT_MAX]; /* empty: as in the configuration */
    /* What the configuration said at the time. If it says something else, it is the newer of the two. */
    char replaces[ADDRESS_TEXT_MAX];
};

struct addresses {
    struct sighting members[MAX_MEMBERS];
};

struct addresses *addresses_new(void)
{
    return calloc(1, sizeof(struct addresses));
}

const char *node_address(const struct node *n, const struct raft_server *server)
{
    const struct sighting *s = MEMBER_RECORD(n->addresses->members, server->id);

    if (server->id == n->self.id) {
        return n->address;
    }
    return s != NULL && s->address[0] != '\0' && strcmp(s->replaces, server->address) == 0 ? s->address
                                                                                           : server->address;
}

/* Records when a member was last heard, and at which address if that is not the configuration's. */
bool addresses_heard(struct node *n, const struct raft_server *server, const char *address)
{
    struct sighting *s = ADD_RECORD(n, n->addresses->members, server->id);
    bool news = strcmp(node_address(n, server), address) != 0;

    if (s == NULL) {
        return false;
    }
    s->heard_ms = node_now(n);

    /* An address is remembered only while it differs from the configuration's. */
    if (strcmp(server->address, address) == 0) {
        s->address[0] = '\0';
    } else if (news) {
        snprintf(s->address, sizeof s->address, "%s", address);
        snprintf(s->replaces, sizeof s->replaces, "%s", server->address);
    }
    return news;
}

void addresses_forget_replaced(struct node *n)
{
    for (unsigned i = 0; i < n->raft.configuration.n; i++) {
        const struct raft_server *server = &n->raft.configuration.servers[i];
        struct sighting *s = MEMBER_RECORD(n->addresses->members, server->id);

        if (s != NULL && strcmp(s->replaces, server->address) != 0) {
            s->address[0] = '\0';
        }
    }
}

uint64_t addresses_silence_ms(const struct node *n, raft_id id)
{
    const struct sighting *s = MEMBER_RECORD(n->addresses->members, id);

    return s != NULL ? node_now(n) - s->heard_ms : UINT64_MAX;
}

static bool shares_address(const struct node *n, const struct raft_server *server)
{
    const struct raft_configuration *conf = &n->raft.configuration;
    const char *address = node_address(n, server);

    for (unsigned i = 0; i < conf->n; i++) {
        if (conf->servers[i].id != server->id && strcmp(node_address(n, &conf->servers[i]), address) == 0) {
            return true;
        }
    }
    return false;
}

int64_t addresses_last_heard_ms(const struct node *n, const struct raft_server *server)
{
    int64_t ms = peers_last_heard_ms(n->peers, node_address(n, server));
    uint64_t own_ms;

    if (!shares_address(n, server)) {
        return ms;
    }

    /* What comes from that address may be the other member's. */
    own_ms = addresses_silence_ms(n, server->id);
    if (own_ms == UINT64_MAX) {
        return -1;
    }
    return (int64_t)own_ms > ms ? (int64_t)own_ms : ms;
}
