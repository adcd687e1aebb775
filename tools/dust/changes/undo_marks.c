#include "tools/dust/changes/undo_marks.h"

#include <assert.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#define TABLE " table "

/* FNV-1a. The name itself could end the comment. */
uint64_t undo_mark_table(const char *name)
{
    uint64_t hash = 0xcbf29ce484222325u;

    if (name == NULL) {
        return 0;
    }
    for (const unsigned char *c = (const unsigned char *)name; *c != '\0'; c++) {
        hash = (hash ^ (*c >= 'A' && *c <= 'Z' ? *c | 0x20u : *c)) * 0x100000001b3u;
    }
    return hash != 0 ? hash : 1;
}

_Static_assert(sizeof UNDO_MARK TABLE ".. */" + (size_t)2 * 20 + (size_t)UNDO_TABLES_MAX * 17 <= UNDO_MARK_SIZE,
    "a mark has room");

void undo_mark_write(uint64_t first, uint64_t last, const struct selection *tables, char out[UNDO_MARK_SIZE])
{
    size_t n = (size_t)snprintf(out, UNDO_MARK_SIZE, UNDO_MARK "%" PRIu64, first);

    assert(tables->n <= UNDO_TABLES_MAX);
    if (last != first) {
        n += (size_t)snprintf(out + n, UNDO_MARK_SIZE - n, "..%" PRIu64, last);
    }
    for (unsigned i = 0; i < tables->n; i++) {
        n += (size_t)snprintf(
            out + n, UNDO_MARK_SIZE - n, "%s%" PRIx64, i == 0 ? TABLE : ",", undo_mark_table(tables->items[i]));
    }
    snprintf(out + n, UNDO_MARK_SIZE - n, " */");
}

/* Parses the mark of an undo into the range and the tables that it has reversed. */
bool undo_marks_read(const char *sql, uint64_t index, struct buffer *all)
{
    struct undo_mark m = {.index = index};
    char *end;

    m.first = m.last = strtoull(sql + strlen(UNDO_MARK), &end, 10);
    if (strncmp(end, "..", 2) == 0) {
        m.last = strtoull(end + 2, &end, 10);
    }
    if (strncmp(end, TABLE, strlen(TABLE)) == 0) {
        m.table = strtoull(end + strlen(TABLE), &end, 16);
    }

    /* An undo of several tables gets one entry for each. */
    while (buffer_append(all, &m, sizeof m)) {
        if (*end != ',') {
            return true;
        }
        m.table = strtoull(end + 1, &end, 16);
    }
    return false;
}

static bool may_share_a_table(uint64_t a, uint64_t b)
{
    return a == 0 || b == 0 || a == b;
}

/* Works out whether later undos have reversed none or all of the undo `m`. They must have been judged already. Only
 * `table` matters, unless it is 0. */
static void judge(struct undo_mark *m, const struct undo_mark *end, uint64_t table)
{
    m->is_whole = true;
    m->is_gone = false;
    table = m->table != 0 ? m->table : table;
    for (const struct undo_mark *later = m + 1; later < end; later++) {
        if (later->first <= m->index && m->index <= later->last && !later->is_gone &&
            may_share_a_table(later->table, table)) {
            m->is_whole = false;
            m->is_gone = m->is_gone || (later->is_whole && (later->table == 0 || later->table == table));
        }
    }
}

static bool plan_has_table(const struct changeset *plan, uint64_t table)
{
    for (size_t i = 0; i < plan->n_tables; i++) {
        const struct changed_table *t = &plan->tables[i];

        if (undo_mark_table(t->stored->name) == table ||
            (t->stored->owner != NULL && undo_mark_table(t->stored->owner->name) == table)) {
            return true;
        }
    }
    return false;
}

/* An undo among the wanted transactions does not count, because their net change includes it. */
const struct undo_mark *undo_marks_find(
    struct undo_mark *all, size_t n, const struct undo_mark *wanted, const struct changeset *plan)
{
    for (size_t i = n; i-- > 0 && all[i].index > wanted->last;) {
        struct undo_mark *m = &all[i];

        judge(m, all + n, wanted->table);
        if (!m->is_gone && m->first <= wanted->last && wanted->first <= m->last &&
            (m->table == 0 || m->table == wanted->table || plan_has_table(plan, m->table))) {
            return m;
        }
    }
    return NULL;
}
