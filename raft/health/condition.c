#include "raft/health/condition.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "raft/core/member_records.h"
#include "raft/identity/root.h"
#include "raft/lease/cluster_status.h"
#include "raft/replication/applier.h"
#include "raft/replication/catalog.h"
#include "raft/util/work.h"

#define PERIOD_MS 1000U
#define STUCK_MS 10000U
#define START_MS 2000U   /* to catch up after a start, once there is a leader */
#define REFUSAL_MS 4000U /* longer than a member without a leader is silent */
#define FILES_PER_LOOK 128U
#define NONE UINT64_MAX /* as the id of a database */

_Static_assert(HEALTH_KEYS_MAX == KEYS_MAX && HEALTH_KEY_BYTES == KEY_HINT_BYTES, "a line has all fingerprints");

/* It belongs to the thread pool until it is done. */
struct look {
    struct work work;
    struct root root;
    char path[2 * PATH_SIZE];
    unsigned count;
    uint64_t missing;
    struct listing databases[];
};

struct condition {
    uint64_t due_ms;
    enum member_condition found;
    uint64_t database; /* that it is about */

    raft_index target; /* the leader had it at target_ms */
    uint64_t target_ms;
    uint64_t led_ms;              /* since when it has a leader */
    uint64_t lagging, lagging_ms; /* a database, and since when; 0 for the time: none */

    /* On the leader. */
    struct follower {
        raft_id id;
        raft_term term;
        raft_index match_index;
        uint64_t moved_ms; /* when that last grew, or was all there is */
    } followers[MAX_MEMBERS];

    struct look *look; /* NULL: idle */
    uint64_t next_id, suspect, missing;
};

struct condition *condition_new(void)
{
    return calloc(1, sizeof(struct condition));
}

/* Is the database still being imported, moved, opened or brought up to date on this member? */
static bool is_on_its_way(const struct catalog_row *row)
{
    return !row_has_content(row) || row->move != MOVE_IN_PLACE || row->state == ROW_OPENING ||
           (row->replica != NULL && applier_lags(row->replica));
}

/* ---- missing files ---- */

/* In the thread pool: finds the first of the listed databases whose file is missing or empty. */
static void look_run(struct work *work)
{
    const struct node *n = work->data;
    struct look *look = (struct look *)work;
    struct stat st;

    if (root_load(n->db->path, &look->root, NULL) != DUST_OK) {
        return;
    }
    for (unsigned i = 0; i < look->count && look->missing == 0; i++) {
        snprintf(look->path, sizeof look->path, "%s/%s", look->root.dir, look->databases[i].name);
        if (stat(look->path, &st) == 0 ? st.st_size == 0 : errno == ENOENT) {
            look->missing = look->databases[i].id;
        }
    }
}

/* Takes the result of a look, and chooses where the next one begins. */
static void look_done(struct work *work)
{
    struct condition *c = ((struct node *)work->data)->condition;
    struct look *look = c->look;

    /* A file counts as missing only at the second look, which begins with it. */
    c->missing = look->missing == c->suspect ? look->missing : 0;
    c->suspect = c->next_id = look->missing;
    if (look->missing == 0 && look->count == FILES_PER_LOOK) {
        c->next_id = look->databases[look->count - 1].id + 1;
    }
    c->look = NULL;
    free(look);
}

/* Starts a look in the thread pool for the files of the next FILES_PER_LOOK databases. */
static void look_for_files(struct node *n)
{
    struct condition *c = n->condition;

    if (c->look != NULL || n->stopping || catalog_size(n) == 0 || !atomic_load(&n->db->caught_up)) {
        return;
    }
    c->look = malloc(sizeof *c->look + FILES_PER_LOOK * sizeof(struct listing));
    if (c->look == NULL) {
        return;
    }
    memset(c->look, 0, sizeof *c->look);
    for (unsigned i = 0; i < catalog_size(n) && c->look->count < FILES_PER_LOOK; i++) {
        const struct catalog_row *row = catalog_at(n, i);
        bool needs_file = row->dropped_at == 0 && row->listing.n_pages != 0 && !is_on_its_way(row);

        /* The thread pool gets copies, because the catalog belongs to the event loop. */
        if (needs_file && row->listing.id >= c->next_id) {
            c->look->databases[c->look->count++] = row->listing;
        }
    }
    c->look->work.data = n;
    work_queue(&n->loop, &c->look->work, look_run, look_done);
}

/* ---- the databases and the log ---- */

/* Returns the worst condition that applies to one added database. */
static enum member_condition condition_of(const struct condition *c, const struct catalog_row *row)
{
    if (row->dropped_at != 0) {
        return CONDITION_SOUND;
    }
    if (row->failure != NULL) {
        return CONDITION_DATABASE_FAILED;
    }
    if (row->has_stand_in && row->move == MOVE_IN_PLACE) {
        return CONDITION_DATABASE_BLOCKED;
    }
    if (row->listing.id == c->missing || (row->replica != NULL && applier_is_lost(row->replica))) {
        return CONDITION_DATABASE_MISSING;
    }
    if (is_on_its_way(row)) {
        return CONDITION_CATCHING_UP;
    }
    return CONDITION_SOUND;
}

/* Has it not applied yet what the leader had a while ago? */
static bool is_log_stuck(struct node *n)
{
    const struct roster_line *leader = roster_find(cluster_status_roster(n), node_leader(n, NULL));
    raft_index newest = leader != NULL && !node_is_leader(n) ? leader->match_index : n->raft.commit_index;
    struct condition *c = n->condition;

    /* A busy member is always a little behind. So it is measured against one index, which is renewed only when it has
     * been reached. A member that gets no entries loses its leader again and again, which must not count as progress. */
    if (n->raft.last_applied >= c->target || (newest < c->target && leader != NULL)) {
        c->target = newest;
        c->target_ms = node_now(n);
    }
    return node_now(n) - c->target_ms >= STUCK_MS;
}

bool condition_has_stalled(struct node *n, raft_id id)
{
    const struct roster_line *line = roster_find(cluster_status_roster(n), id);
    const struct raft_server *server = inside_server(&n->raft, id);
    struct follower *f = MEMBER_RECORD(n->condition->followers, id);

    f = f != NULL ? f : VACANT_RECORD(n, n->condition->followers);
    if (f == NULL || line == NULL || server == NULL || server->role == RAFT_SPARE) {
        return false;
    }
    if (f->id != id || f->term != n->raft.current_term || f->match_index != line->match_index ||
        line->match_index >= n->raft.commit_index) {
        *f = (struct follower){id, n->raft.current_term, line->match_index, node_now(n)};
    }
    return node_now(n) - f->moved_ms >= STUCK_MS;
}

/* Returns whether the same database has been catching up for STUCK_MS. `lagging` is the database that is catching up
 * now, or NONE. */
static bool is_database_stuck(struct node *n, uint64_t lagging)
{
    struct condition *c = n->condition;

    if (lagging == NONE || lagging != c->lagging || c->lagging_ms == 0) {
        c->lagging = lagging;
        c->lagging_ms = node_now(n);
    }
    return node_now(n) - c->lagging_ms >= STUCK_MS;
}

/* Has this member had a leader for START_MS without catching up for the first time? */
static bool is_start_stuck(struct node *n)
{
    struct condition *c = n->condition;

    if (!node_is_led(n) || c->led_ms == 0) {
        c->led_ms = node_now(n);
    }
    return !atomic_load(&n->db->caught_up) && node_now(n) - c->led_ms >= START_MS;
}

/* Works out the member's condition: the worst of its log and its databases. */
static void examine(struct node *n)
{
    struct condition *c = n->condition;
    uint64_t lagging = applier_lags(n->replicas) ? 0 : NONE;

    c->found = is_log_stuck(n) ? CONDITION_CATCHING_UP : CONDITION_SOUND;
    c->database = 0;
    for (unsigned i = 0; i < catalog_size(n); i++) {
        const struct catalog_row *row = catalog_at(n, i);
        enum member_condition found =
            catalog_is_handed_out(n, row) && row->failure == NULL ? CONDITION_SOUND : condition_of(c, row);

        /* It is normal for a database to catch up for a moment, so that counts only below, if it lasts. */
        if (found == CONDITION_CATCHING_UP && lagging == NONE) {
            lagging = row->listing.id;
        } else if (found != CONDITION_CATCHING_UP && found > c->found) {
            c->found = found;
            c->database = row->listing.id;
        }
    }
    if ((is_database_stuck(n, lagging) || is_start_stuck(n)) && c->found == CONDITION_SOUND) {
        c->found = CONDITION_CATCHING_UP;
    }
}

/* ---- the line ---- */

/* Puts the fingerprints of the keys into the line, and whether a message was lately refused because of its key. Every
 * refusal for a wrong or a missing key has that word (net/channel.c, net/greet.c). */
static void describe_keys(const struct node *n, struct health_line *line)
{
    bool has_refused = n->undecrypted_ms != 0 && node_now(n) - n->undecrypted_ms < REFUSAL_MS;

    line->refuses_key = has_refused && strstr(n->undecrypted.text, "key") != NULL;
    line->n_keys = (uint8_t)n->opt.keys.n;
    for (unsigned i = 0; i < n->opt.keys.n; i++) {
        memcpy(line->keys[i], n->opt.keys.key[i].hint, HEALTH_KEY_BYTES);
    }
}

void condition_summarize(struct node *n, struct health_line *line)
{
    struct condition *c = n->condition;

    describe_keys(n, line);
    if (node_now(n) >= c->due_ms) {
        c->due_ms = node_now(n) + PERIOD_MS;
        examine(n);
        look_for_files(n);
    }
    line->condition = (uint8_t)c->found;
    line->database = c->database;
}
