#include "raft/core/replica.h"

#include "raft/core/state.h"

struct replica *replica_find(const struct node *n, uint64_t id)
{
    struct replica *r = n->replicas;

    while (r != NULL && r->id != id) {
        r = r->next;
    }
    return r;
}

bool replicas_leased_to(const struct node *n, raft_id member)
{
    FOR_EACH_REPLICA (r, n) {
        if (r->lease_holder == member) {
            return true;
        }
    }
    return false;
}

void replicas_refuse_writes(struct node *n, int code)
{
    FOR_EACH_REPLICA (r, n) {
        turn_refuse(&r->db->turn, code);
    }
}

void replicas_caught_up(struct node *n)
{
    FOR_EACH_REPLICA (r, n) {
        database_caught_up(r->db);
    }
}

void replicas_strayed(struct node *n)
{
    FOR_EACH_REPLICA (r, n) {
        database_strayed(r->db);
    }
}
