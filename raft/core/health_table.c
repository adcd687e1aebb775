#include "raft/core/health_table.h"

#include <stdlib.h>

struct health_row {
    struct health_line line;
    uint64_t put_ms;
    uint64_t archived_ms; /* when the member last had an archiver; 0: never */
};

struct health_table {
    struct health_row rows[MAX_MEMBERS];
};

struct health_table *health_table_new(void)
{
    return calloc(1, sizeof(struct health_table));
}

static struct health_row *find(const struct node *n, raft_id id)
{
    for (unsigned i = 0; id != 0 && i < MAX_MEMBERS; i++) {
        if (n->health_table->rows[i].line.id == id) {
            return &n->health_table->rows[i];
        }
    }
    return NULL;
}

/* Returns the age of the line now: what it was on arrival, plus the time since. */
static uint32_t age_of(const struct node *n, const struct health_row *row)
{
    uint64_t age_ms = row->line.age_ms + (node_now(n) - row->put_ms);

    return age_ms < UINT32_MAX ? (uint32_t)age_ms : UINT32_MAX;
}

void health_table_put(struct node *n, const struct health_line *line)
{
    struct health_row *row = find(n, line->id);

    if (!node_knows(n, line->id) || (row != NULL && age_of(n, row) + (uint64_t)HEALTH_FRESH_MS < line->age_ms)) {
        return;
    }
    for (unsigned i = 0; row == NULL && i < MAX_MEMBERS; i++) {
        row = node_knows(n, n->health_table->rows[i].line.id) ? NULL : &n->health_table->rows[i];
    }
    if (row == NULL) {
        return;
    }
    if ((line->flags & HEALTH_ARCHIVES) != 0 && line->age_ms <= HEALTH_FRESH_MS) {
        row->archived_ms = node_now(n);
    } else if (row->line.id != line->id) {
        row->archived_ms = 0;
    }
    row->line = *line;
    row->put_ms = node_now(n);
}

void health_table_restarted(struct node *n, raft_id id)
{
    struct health_row *row = find(n, id);

    if (row != NULL) {
        row->line.flags &= ~(uint32_t)HEALTH_STOPPING;
    }
}

bool health_table_last(const struct node *n, raft_id id, struct health_line *out)
{
    const struct health_row *row = find(n, id);

    if (row != NULL) {
        *out = row->line;
        out->age_ms = age_of(n, row);
    }
    return row != NULL;
}

bool health_table_fresh(const struct node *n, raft_id id, struct health_line *out)
{
    return health_table_last(n, id, out) && out->age_ms <= HEALTH_FRESH_MS;
}

bool health_table_has(const struct node *n, raft_id id, uint32_t flags)
{
    const struct health_row *row = find(n, id);

    return row != NULL && (row->line.flags & flags) != 0;
}

bool health_table_has_archived(const struct node *n, raft_id id, uint64_t within_ms)
{
    const struct health_row *row = find(n, id);

    return row != NULL && row->archived_ms != 0 && node_now(n) - row->archived_ms <= within_ms;
}
