/* A create whose name was taken has no effect in the cluster. Here it opens an account all the same, which is harmless:
 * no transaction follows, and a database without content is not restored. */
#include "tools/dust/archive/core/ledger.h"

#include <stdlib.h>

#include "vfs/util/array.h"

void ledger_free(struct ledger *l)
{
    free(l->at);
    *l = (struct ledger){.cluster = l->cluster};
}

/* Returns the place of the first account whose id is not lower than this one. */
static size_t place_of(const struct ledger *l, uint64_t id)
{
    size_t low = 0, high = l->n;

    while (low < high) {
        size_t middle = low + (high - low) / 2;

        if (l->at[middle].id < id) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

struct account *ledger_find(const struct ledger *l, uint64_t id)
{
    size_t i = place_of(l, id);

    return i < l->n && l->at[i].id == id ? &l->at[i] : NULL;
}

/* Inserts an empty account for a database, keeping the array sorted by id. */
struct account *ledger_open_account(struct ledger *l, uint64_t id)
{
    size_t i = place_of(l, id);

    if (!ARRAY_MAKE_ROOM(l->at, l->n, l->room, 4)) {
        return NULL;
    }
    memmove(&l->at[i + 1], &l->at[i], (l->n++ - i) * sizeof *l->at);
    l->at[i] = (struct account){.id = id};
    return &l->at[i];
}

int ledger_begin(struct ledger *l, const struct manifest *m, struct err *e)
{
    *l = (struct ledger){.cluster = m->header.cluster, .is_complete = true};
    for (const struct copy *c = m->copies; c < m->copies + m->n; c++) {
        struct account *a = ledger_open_account(l, c->database);

        if (a == NULL) {
            return out_of_memory(e);
        }
        memcpy(a->name, c->name, sizeof a->name);
        a->head = c->head;
        a->known_until = c->index;
        a->has_content = c->n_pages != 0;
    }
    return DUST_OK;
}

static void learn_name(struct account *a, const char *name, size_t len)
{
    if (a != NULL && a->name[0] == '\0' && len != 0) {
        memcpy(a->name, name, len);
        a->name[len] = '\0';
    }
}

/* Applies the parent check to a chunk, and returns whether it commits, may still commit, or is rejected. */
static enum effect follow_chunk(struct account *a, const struct entry *chunk)
{
    uint32_t expected = a->stream.next_chunk;

    /* Without a snapshot the head is unknown at first, so take it from each new transaction's parent. It is certain
     * once a transaction follows from the head that was guessed. */
    if (a->is_guessed && chunk->part == 0 && !vid_equal(&chunk->id, &a->head)) {
        a->is_guessed = !vid_equal(&chunk->parent, &a->head);
        a->head = chunk->parent;
    }
    if (chain_step(&a->head, &a->stream, chunk)) {
        a->has_content = true;
        return EFFECT_COMMIT;
    }

    /* The chunk counts if it has begun or continued the transaction that is still open. */
    return !vid_none(&a->stream.id) && (chunk->part == 0 || chunk->part == expected) ? EFFECT_CHUNK : EFFECT_NONE;
}

/* Renames the account if the record applies to it. `known_until` does not count here, because a snapshot has the names
 * that the databases had at its beginning. */
static void follow_rename(struct account *a, const struct step *step)
{
    char name[DATABASE_NAME_MAX + 1];

    if (a->id != 0 && a->dropped_at == 0 &&
        renaming_apply(&step->renaming, step->renaming.is_directory ? a->name : step->renaming.from, name)) {
        memcpy(a->old_name, a->name, sizeof a->old_name);
        memcpy(a->name, name, strlen(name) + 1);
        a->renamed_at = step->record.index;
    }
}

/* Applies a record to the account of its database, and returns its effect. */
static enum effect follow(struct account *a, const struct step *step)
{
    if (step->kind == ENVELOPE_RENAME) {
        follow_rename(a, step);
        return EFFECT_RENAME;
    }

    /* The snapshot's copy of the database has the records up to `known_until` already. */
    if (a->dropped_at != 0 || step->record.index <= a->known_until) {
        return EFFECT_NONE;
    }
    if (step->kind == ENVELOPE_CHUNK) {
        return follow_chunk(a, &step->entry);
    }
    if (step->kind == ENVELOPE_CANCEL) {
        a->stream = (struct stream){.next_chunk = 0};
    } else if (step->kind == ENVELOPE_DROP || (step->kind == ENVELOPE_WITHDRAW && !a->has_content)) {
        a->dropped_at = step->record.index;
        return EFFECT_DROP;
    }
    return EFFECT_NONE;
}

/* Applies one record of the log to the accounts, and tells what it does to which database. */
int ledger_follow(
    struct ledger *l, const struct step *step, enum effect *effect, struct account **account, struct err *e)
{
    struct account *a = ledger_find(l, step->database);
    bool is_new = a == NULL && (step->kind == ENVELOPE_CREATE || !l->is_complete);

    /* Without a snapshot, a database can appear without its create. It then has content, at a head that has to be
     * guessed. */
    if (is_new) {
        a = ledger_open_account(l, step->database);
        if (a == NULL) {
            return out_of_memory(e);
        }
        a->head = chain_seed(&l->cluster, a->id);
        a->has_content = a->is_guessed = step->kind != ENVELOPE_CREATE;
    }
    learn_name(a, step->name, step->name_len);
    learn_name(ledger_find(l, 0), step->first_name, step->first_name_len);

    /* The rename of a directory can concern any number of databases. */
    if (step->kind == ENVELOPE_RENAME && step->renaming.is_directory) {
        for (size_t i = 0; i < l->n; i++) {
            follow_rename(&l->at[i], step);
        }
        *account = NULL;
        *effect = EFFECT_RENAME;
        return DUST_OK;
    }
    *account = a;
    *effect = a == NULL ? EFFECT_NONE : is_new && step->kind == ENVELOPE_CREATE ? EFFECT_CREATE : follow(a, step);
    return DUST_OK;
}
