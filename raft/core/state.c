#include "raft/core/state.h"

#define LED_TIMEOUTS 3 /* election timeouts without a message, after which a leader no longer counts */

bool node_is_leader(const struct node *n)
{
    return n->running && !n->stopping && n->raft.state == RAFT_LEADER && !guard_dead(&n->guard);
}

bool node_knows(const struct node *n, raft_id id)
{
    return inside_server(&n->raft, id) != NULL;
}

raft_id node_leader(const struct node *n, const char **address)
{
    raft_id id = 0;
    const char *a = NULL;

    if (n->running && !n->stopping) {
        raft_leader((struct raft *)&n->raft, &id, &a);
    }
    if (address != NULL) {
        *address = a;
    }
    return a != NULL ? id : 0;
}

bool node_is_led(const struct node *n)
{
    const struct raft *r = &n->raft;

    return node_is_leader(n) || (node_leader(n, NULL) != 0 &&
                                    r->io->time(r->io) - r->election_timer_start < LED_TIMEOUTS * r->election_timeout);
}

int64_t node_last_heard_ms(const struct node *n, const struct raft_server *server)
{
    int64_t ms = addresses_last_heard_ms(n, server);

    return ms < 0 && node_is_leader(n) ? (int64_t)(node_now(n) - n->changed_ms) : ms;
}

void node_set_up(struct node *n)
{
    pthread_mutex_lock(&n->mutex);
    if (!n->up && n->state == NODE_STARTING) {
        n->state = NODE_RUNNING;
        n->up = true;
        pthread_cond_broadcast(&n->cond);
    }
    pthread_mutex_unlock(&n->mutex);
}

/* Makes a resumed member's first writes to its data directory: it opens the page checksums and records this
 * incarnation. They wait until now so that a directory that is refused stays as it was. */
int node_accept(struct node *n, struct err *e)
{
    struct head_info file;
    int rv = DUST_OK;

    if (n->accepted || n->opt.mode != NODE_RESUME) {
        return DUST_OK;
    }
    if (n->db->sums == NULL) {
        store_agreed(n->db->store, &file);
        rv = database_sums_open(n->db, &file.id, file.n_pages, e);
    }
    if (rv == DUST_OK) {
        n->self.starts = STARTS_OF(n->boot);
        rv = member_save(n->db->dir, &n->self, e);
    }
    n->accepted = rv == DUST_OK;
    return rv;
}

void node_close_handle(uv_handle_t *handle)
{
    if (!uv_is_closing(handle)) {
        uv_close(handle, NULL);
    }
}
