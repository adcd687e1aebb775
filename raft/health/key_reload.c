/* Once a second, a member that was given keys reads them again. So any process that may write to the data directory can give
 * the host process new ones (tools/dust/host/cluster_keys.c).
 *
 *   idle ──CHECK_TICKS──▶ reading in the thread pool ──other keys──▶ the channel seals and opens with those
 *
 * Invariants
 *   - The keys in use are, or were, those of the file, so a restart never goes back to older ones.
 *   - A member neither gets nor loses a local key while it runs.
 *   - Sessions and counters stay, so no message is lost, and none can be replayed.
 *
 * Failure cases
 *   - The file is missing or cannot be read: the keys stay. moved_files.c and the storage report such trouble.
 *   - It is malformed: the keys stay, with one warning.
 *   - The file system hangs: only the check waits. */
#include "raft/health/key_reload.h"

#include <sodium.h>
#include <stdlib.h>

#include "raft/core/state.h"
#include "raft/util/work.h"

#define CHECK_TICKS 50u

struct key_reload {
    bool is_reading, has_warned;
    struct work work;

    /* Written in the thread pool while `is_reading`. */
    int result;
    struct keys keys;
    struct err why;
};

struct key_reload *key_reload_new(void)
{
    return calloc(1, sizeof(struct key_reload));
}

static void read_run(struct work *work)
{
    struct node *n = work->data;
    struct key_reload *k = n->key_reload;

    k->result = keys_load(n->db->dir, &k->keys, &k->why);
}

static void use_keys(struct node *n, const struct keys *keys)
{
    char first[KEY_HINT_TEXT];

    n->opt.keys = *keys;
    if (n->peers != NULL) {
        peers_set_keys(n->peers, keys);
    }
    report(&n->db->report, DUST_OK,
        "this member now uses the cluster keys that were reloaded: it has %u, and encrypts with %s", keys->n,
        key_hint(keys, 0, first));
}

/* Takes the keys that were read into use if they are new, or warns once of a malformed file. */
static void read_done(struct work *work)
{
    struct node *n = work->data;
    struct key_reload *k = n->key_reload;

    k->is_reading = false;
    if (k->result == DUST_MISUSE && !k->has_warned) {
        report_warning(
            &n->db->report, "keeping the cluster keys in use: %s. Restore the file before the next start", k->why.text);
    } else if (k->result == DUST_OK && keys_allow_network(&k->keys) && !n->stopping &&
               !keys_equal(&k->keys, &n->opt.keys)) {
        use_keys(n, &k->keys);
    }
    k->has_warned = k->result == DUST_MISUSE;
    sodium_memzero(&k->keys, sizeof k->keys);
}

void key_reload_tick(struct node *n)
{
    struct key_reload *k = n->key_reload;

    if (n->opt.keys.is_local || k->is_reading || n->stopping || n->ticks % CHECK_TICKS != 0) {
        return;
    }
    k->work.data = n;
    k->is_reading = true;
    work_queue(&n->loop, &k->work, read_run, read_done);
}
