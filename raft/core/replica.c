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

struct file_note replica_note(const struct replica *r)
{
    const struct member *m = &r->node->self;

    return r->label != NULL ? r->label->note
                            : (struct file_note){m->file_version, m->prior_version, m->file_index, m->prior_index};
}

void replica_set_note(struct replica *r, const struct file_note *note)
{
    struct member *m = &r->node->self;

    if (r->label != NULL) {
        r->label->note = *note;
        return;
    }
    m->file_version = note->version;
    m->file_index = note->index;
    m->prior_version = note->prior_version;
    m->prior_index = note->prior_index;
}

int replica_save_note(struct replica *r, const struct file_note *note, struct err *e)
{
    struct file_note before = replica_note(r);
    int rv;

    /* The note is a part of the label or of the `member` file, which are written whole from memory. */
    replica_set_note(r, note);
    rv = r->label != NULL ? label_save(r->db->dir, r->label, e) : member_save(r->db->dir, &r->node->self, e);
    if (rv == DUST_OK) {
        r->noted = note->version;
    } else {
        replica_set_note(r, &before);
    }
    return rv;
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

struct turn_holder replicas_oldest_writer(const struct node *n)
{
    struct turn_holder oldest = {.grant = 0};

    FOR_EACH_REPLICA (r, n) {
        struct turn_holder holder = turn_holder(&r->db->turn);

        if (holder.grant != 0 && (oldest.grant == 0 || holder.since_ms < oldest.since_ms)) {
            oldest = holder;
        }
    }
    return oldest;
}

void replicas_refuse_writes(struct node *n, int code)
{
    n->refusal = code;
    FOR_EACH_REPLICA (r, n) {
        turn_refuse(&r->db->turn, code);
    }
}

void replicas_strayed(struct node *n)
{
    n->is_caught_up = false;
    FOR_EACH_REPLICA (r, n) {
        database_strayed(r->db);
    }
}
