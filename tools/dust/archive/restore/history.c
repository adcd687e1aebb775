/* `dust history`: one line for each transaction, oldest first, and one for each gap. With a table, only those that
 * have changed it, which copies.c finds out. For `--file` the command looks at copies of the stores, and prints the rows. */
#include <inttypes.h>
#include <stdlib.h>

#include "tools/dust/archive/core/generations.h"
#include "tools/dust/archive/core/ledger.h"
#include "tools/dust/archive/core/pieces.h"
#include "tools/dust/archive/core/timeline.h"
#include "tools/dust/archive/core/walk.h"
#include "tools/dust/archive/restore/copies.h"
#include "tools/dust/archive/restore/name_history.h"
#include "tools/dust/archive/restore/readers.h"
#include "tools/dust/archive/restore/recorded.h"
#include "tools/dust/archive/util/match.h"
#include "tools/dust/common/text.h"
#include "vfs/paths/sync_names.h"
#include "vfs/util/text_match.h"
#include "vfs/util/wall_clock.h"

#define OBJECTS_BEFORE_INDEX 500 /* in which a large transaction of the range may have begun */

struct history {
    const struct history_request *request;
    struct archive archive;
    struct match matches[SELECTION_MAX];
    unsigned n_matches;
    bool is_known[SELECTION_MAX]; /* for each of the request's databases: the archive has that name */
    struct archive_end end;       /* of the range; its generation is 0 if there is no limit */
    struct ledger ledger;         /* an account's data is the record that began its last large transaction */
    struct account alone;         /* the same for a log that is not shared; only with a table */
    struct ledger chosen;         /* the databases of this generation that have had the request's name */
    uint64_t first_kept;          /* in this generation, the transactions before this index have expired */
    uint64_t rows, damaged;
    unsigned shown_generation; /* that of the last row */
    bool has_generations;      /* more than one */
    uint64_t without_sql;      /* transactions that the other filters have let pass */

    /* Only with a table. */
    struct copies copies;
    const struct catalog *catalog;
    enum { CHAIN_NEW, CHAIN_DAMAGED, CHAIN_KNOWN } chain; /* what has come before the next object */
    uint64_t restorable;                                  /* the first index of this chain that can be restored */
    uint64_t uncounted, last_uncounted;                   /* the transactions up to that */
    struct table_change change;                           /* of the transaction that is being printed */
    uint64_t part_start;                                  /* with is_found: the part that is read follows this index */
    struct err failure;                                   /* of the copies, which the walk must not take for damage */
};

static bool is_for_files(const struct history *h)
{
    return h->request->table != NULL && h->request->table->look != NULL;
}

/* Prints what comes before a row: the headings where they are due, or the opening of its JSON object. */
static void begin_row(struct history *h, const char *kind)
{
    unsigned generation = h->archive.generation.number;

    if (h->request->json) {
        printf("%s{\"kind\": \"%s\", \"generation\": %u, ", h->rows == 0 ? "[\n" : ",\n", kind, generation);
    } else if (h->rows == 0) {
        printf("%-10s  %-28s  %-6s  %sstatements\n", "index", "time", "member",
            h->request->table != NULL ? "inserts  updates  deletes  " : "");
    }
    if (!h->request->json && h->has_generations && h->shown_generation != generation) {
        printf("generation %u\n", generation);
    }
    h->shown_generation = generation;
    h->rows++;
}

static const char *kind_of(const struct step *step)
{
    switch (step->kind) {
    case ENVELOPE_CREATE:
        return "create";
    case ENVELOPE_DROP:
        return "drop";
    case ENVELOPE_RENAME:
        return "rename";
    default:
        return "transaction";
    }
}

/* Decides whether a record concerns one of the databases that the request names. */
static bool is_chosen(const struct history *h, const struct step *step)
{
    if (h->request->end.databases == NULL) {
        return true;
    }
    if (step->kind != ENVELOPE_RENAME || !step->renaming.is_directory) {
        return step->is_shared && ledger_find(&h->chosen, step->database) != NULL;
    }

    /* The rename of a directory counts if it has moved a chosen database. */
    for (const struct account *a = h->ledger.at; a < h->ledger.at + h->ledger.n; a++) {
        if (a->renamed_at == step->record.index && ledger_find(&h->chosen, a->id) != NULL) {
            return true;
        }
    }

    /* The log need not have named the databases in that directory yet, so compare the names too. */
    for (unsigned i = 0; i < h->request->end.databases->n; i++) {
        const char *name = h->request->end.databases->items[i];

        if (step_may_concern(step, name) || path_is_below(name, step->renaming.to)) {
            return true;
        }
    }
    return false;
}

static bool is_before_range(const struct history *h, uint64_t index, uint64_t time_us)
{
    const struct history_request *r = h->request;

    if (index < h->first_kept) {
        return true;
    }
    return time_us < r->since_us || index <= h->part_start || (r->after_index != NULL && index <= *r->after_index);
}

static bool is_after_range(const struct history *h, uint64_t index)
{
    return h->archive.generation.number == h->end.generation && index > h->end.index;
}

static bool has_wanted_text(struct history *h, const struct entry *first)
{
    for (unsigned i = 0; i < h->n_matches; i++) {
        if (match_contains(&h->matches[i], first->sql, first->sql_len)) {
            return true;
        }
    }
    return h->n_matches == 0;
}

static void print_json_field(const char *field, const char *text)
{
    printf("\"%s\": ", field);
    print_json_text(text, (int)strlen(text));
    fputs(", ", stdout);
}

static void print_json_change(const struct table_change *c)
{
    printf("\"inserts\": %" PRIu64 ", \"updates\": %" PRIu64 ", \"deletes\": %" PRIu64 ", ", c->inserts, c->updates,
        c->deletes);
    if (c->other[0] != '\0') {
        print_json_field("other_change", c->other);
    }
}

/* Applies the request's filters to a transaction: the range, the databases, the table and the texts. */
static bool is_listed(struct history *h, const struct step *first, uint64_t index)
{
    const struct table_change *c = &h->change;

    if (is_before_range(h, index, first->time_us) || is_after_range(h, index) || !is_chosen(h, first)) {
        return false;
    }
    if (h->request->table != NULL &&
        (first->kind != ENVELOPE_CHUNK || (c->inserts + c->updates + c->deletes == 0 && c->other[0] == '\0'))) {
        return false;
    }
    h->without_sql += recorded_nothing(first);
    return has_wanted_text(h, &first->entry);
}

/* Prints the row for a transaction, unless a filter leaves it out. `first` is the transaction's first record, and
 * `name` its database's, or NULL if the archive has only one. */
static int print_transaction(
    struct history *h, const struct step *first, uint64_t index, const char *name, struct err *e)
{
    const struct entry *entry = &first->entry;
    const struct table_change *c = &h->change;
    char time[TIME_TEXT_SIZE], counts[96] = "", other[SQL_SHOWN_MAX + 4] = "", *sql;

    if (!is_listed(h, first, index)) {
        return DUST_OK;
    }
    begin_row(h, kind_of(first));
    time_text(first->time_us, time);
    if (h->request->json) {
        if (name != NULL) {
            print_json_field("database", name);
        }
        if (first->kind == ENVELOPE_RENAME) {
            print_json_field("old_name", first->renaming.from);
        }
        if (h->request->table != NULL) {
            print_json_change(c);
        }
        printf("\"index\": %" PRIu64 ", \"time\": \"%s\", \"time_is_exact\": %s, \"member\": %" PRIu64
               ", \"statements\": ",
            index, time, entry->time_us != 0 ? "true" : "false", entry->origin);
        print_json_text(entry->sql, (int)entry->sql_len);
        putchar('}');
        return DUST_OK;
    }
    sql = text_printable(entry->sql, entry->sql_len, stdout);
    if (sql == NULL) {
        return out_of_memory(e);
    }

    /* The text of a create, drop or rename has the name already. */
    name = first->kind == ENVELOPE_CHUNK ? name : NULL;
    if (h->request->table != NULL) {
        snprintf(
            counts, sizeof counts, "%-7" PRIu64 "  %-7" PRIu64 "  %-7" PRIu64 "  ", c->inserts, c->updates, c->deletes);
    }
    if (c->other[0] != '\0') {
        snprintf(other, sizeof other, "(%s) ", c->other);
    }
    print_line("%-10" PRIu64 "  %s%c  %-6" PRIu64 "  %s%s%s%s%s", index, time, entry->time_us != 0 ? ' ' : '~',
        entry->origin, counts, name != NULL ? name : "", name != NULL ? ": " : "", other, sql);
    free(sql);
    return DUST_OK;
}

static void clear_ledger(struct history *h)
{
    for (size_t i = 0; i < h->ledger.n; i++) {
        free(h->ledger.at[i].data);
    }
    ledger_free(&h->ledger);
    free(h->alone.data);
    h->alone.data = NULL;
    copies_clear(&h->copies);
}

/* Keeps a copy of a large transaction's first record, with its SQL behind it, until the last chunk arrives. */
static int keep_beginning(struct account *a, const struct step *step, struct err *e)
{
    struct step *copy = realloc(a->data, sizeof *copy + step->entry.sql_len);

    if (copy == NULL) {
        return out_of_memory(e);
    }
    *copy = *step;
    copy->entry.sql = memcpy(copy + 1, step->entry.sql, step->entry.sql_len);
    a->data = copy;
    return DUST_OK;
}

/* ---- with a table ---- */

/* Finds the first index to which a sound snapshot leads, in the unbroken part of the log that this object belongs to.
 * Changes can be counted only after it. */
static int find_restorable(struct history *h, const struct header *object, struct err *e)
{
    const struct snapshot_list *all = &h->catalog->snapshots;
    uint64_t start = h->chain == CHAIN_DAMAGED ? object->from.at.index : object->chain_start;
    struct manifest m = {.copies = NULL};
    int rv = DUST_OK;

    h->chain = CHAIN_KNOWN;
    h->restorable = UINT64_MAX;
    for (size_t i = 0; i < all->n && h->restorable == UINT64_MAX && (rv == DUST_OK || is_damage(rv)); i++) {
        if (all->at[i].id.index >= start && all->at[i].id.index >= h->catalog->oldest) {
            rv = snapshot_get(&h->archive, &all->at[i].id, &m, e);
            h->restorable = rv == DUST_OK ? manifest_first_point(&m.header) : UINT64_MAX;
        }
    }
    manifest_free(&m);
    return is_damage(rv) ? DUST_OK : rv;
}

/* Gives a chunk to the copies, and sets h->change at the last chunk of a transaction. `first` is its first one, or this
 * one. */
static int count_change(
    const struct walk *w, const struct step *first, const struct step *step, const char *name, struct err *e)
{
    struct history *h = w->ctx;
    unsigned generation = h->archive.generation.number;
    struct store_version pair[] = {{name, NULL, generation, step->record.index - 1, w->point.head_time_us},
        {name, NULL, generation, step->record.index, first->time_us}};
    bool is_wanted = !is_before_range(h, step->record.index, first->time_us) && !is_after_range(h, step->record.index);

    h->change = (struct table_change){.inserts = 0};
    if (!is_chosen(h, first)) {
        return DUST_OK;
    }
    if (!step->entry.last) {
        return copies_keep(&h->copies, step, e);
    }

    /* No copy is made until a transaction in the range needs one. After that, the copies follow every transaction. */
    if (!is_wanted && !h->copies.has_restored) {
        return DUST_OK;
    }

    /* No snapshot leads to the version before this transaction, so its changes cannot be counted. */
    if (step->record.index <= h->restorable) {
        h->uncounted += is_wanted;
        h->last_uncounted = is_wanted ? step->record.index : h->last_uncounted;
        return DUST_OK;
    }
    return copies_commit(&h->copies, step, is_wanted && is_for_files(h) ? pair : NULL, &h->change, e);
}

/* Takes a chunk that is not rejected, and at the last one prints the transaction if it has changed the table. */
static int follow_table(struct walk *w, struct account *a, const struct step *step, const char *name, struct err *e)
{
    struct history *h = w->ctx;
    const struct step *first;

    if (step->entry.part == 0 && !step->entry.last && keep_beginning(a, step, e) != DUST_OK) {
        return e->code;
    }
    first = step->entry.part == 0 ? step : a->data;

    /* The transaction began before the part of the log that was read. */
    if (first == NULL) {
        return DUST_OK;
    }

    /* The error is kept apart, because the walk would take it for damage to the log and go on. */
    if (count_change(w, first, step, name, &h->failure) != DUST_OK) {
        w->is_done = true;
        return DUST_OK;
    }
    h->failure.code = DUST_OK;
    return step->entry.last ? print_transaction(h, first, step->record.index, name, e) : DUST_OK;
}

/* ---- the walk ---- */

static int follow_unshared_log(struct walk *w, const struct step *step, struct err *e)
{
    struct history *h = w->ctx;

    if (h->request->table != NULL) {
        return follow_table(w, &h->alone, step, NULL, e);
    }
    if (step->entry.part == 0) {
        return print_transaction(h, step, step->record.transaction_index, NULL, e);
    }
    return DUST_OK;
}

/* Takes a record that has an effect on one database. In a shared log a transaction is listed at its last chunk, when it
 * is known to commit. */
static int follow_database(
    struct walk *w, struct account *a, const struct step *step, enum effect effect, struct err *e)
{
    struct history *h = w->ctx;
    bool is_first_chunk = step->entry.part == 0;
    const char *name = a->name;
    char number[32];

    if (name[0] == '\0') {
        snprintf(number, sizeof number, "database %" PRIu64, a->id);
        name = number;
    }
    if (effect == EFFECT_DROP) {
        copies_drop(&h->copies, a->id);
    }
    if (h->request->table != NULL && step->kind == ENVELOPE_CHUNK) {
        return follow_table(w, a, step, name, e);
    }
    if (effect != EFFECT_CHUNK) {
        const struct step *first = is_first_chunk ? step : a->data;

        return print_transaction(h, first, step->record.index, name, e);
    }
    if (is_first_chunk) {
        return keep_beginning(a, step, e);
    }
    return DUST_OK;
}

/* Takes the next record of the log, and passes it on if it is of a kind that is listed. */
static int on_step(struct walk *w, const struct step *step, struct err *e)
{
    struct history *h = w->ctx;
    struct account *a;
    enum effect effect;
    int rv;

    if (!step->is_shared) {
        return is_for_files(h) ? DUST_OK : follow_unshared_log(w, step, e);
    }
    rv = ledger_follow(&h->ledger, step, &effect, &a, e);
    if (rv != DUST_OK) {
        return rv;
    }
    if (effect == EFFECT_NONE || step->kind == ENVELOPE_WITHDRAW) {
        return DUST_OK;
    }
    if (effect == EFFECT_RENAME) {
        return print_transaction(h, step, step->record.index, step->renaming.to, e);
    }
    if (is_for_files(h)) {
        return is_file_index(a->name) ? follow_database(w, a, step, effect, e) : DUST_OK;
    }
    if (h->request->end.databases == NULL && is_file_store(a->name)) {
        return DUST_OK; /* it is listed only if the request names it */
    }
    return follow_database(w, a, step, effect, e);
}

/* Ends the walk after the range or when the output fails, and prints a row for a gap. */
static int on_object(struct walk *w, const struct fetched *object, struct err *e)
{
    struct history *h = w->ctx;
    const struct point *from = &object->header.from, *to = &object->header.to;
    char from_time[TIME_TEXT_SIZE], to_time[TIME_TEXT_SIZE];

    w->is_done = ferror(stdout) != 0 || is_after_range(h, from->at.index + 1);

    /* What is known of the databases does not hold across a start or a gap. */
    if (object->header.kind != OBJECT_LOG) {
        clear_ledger(h);
        h->chain = CHAIN_NEW;
    } else if (h->request->table != NULL && h->chain != CHAIN_KNOWN) {
        return find_restorable(h, &object->header, e);
    }
    if (object->header.kind != OBJECT_GAP || w->is_done || is_before_range(h, to->head_index, to->head_time_us)) {
        return DUST_OK;
    }
    time_text(from->head_time_us, from_time);
    time_text(to->head_time_us, to_time);
    if (is_for_files(h)) {
        char line[ERR_TEXT_MAX];

        snprintf(
            line, sizeof line, "the archive has a gap from %s to %s, and lacks the changes in it", from_time, to_time);
        h->request->warn(line);
        return DUST_OK;
    }
    begin_row(h, "gap");
    printf(h->request->json ? "\"after_index\": %" PRIu64 ", \"after_time\": \"%s\", \"index\": %" PRIu64
                              ", \"time\": \"%s\"}"
                            : "gap: the transactions after index %" PRIu64 " (%s), up to index %" PRIu64
                              " (%s), were not archived\n",
        from->head_index, from_time, to->head_index, to_time);
    return DUST_OK;
}

static void on_damage(struct walk *w, const struct err *damage)
{
    struct history *h = w->ctx;

    clear_ledger(h);
    h->chain = CHAIN_DAMAGED;
    h->damaged++;
    h->request->warn(damage->text);
}

static void warn_of_uncounted(struct history *h)
{
    char line[ERR_TEXT_MAX];

    if (h->uncounted != 0 && !is_for_files(h)) {
        snprintf(line, sizeof line,
            "%" PRIu64 " transaction%s up to index %" PRIu64 " may have changed the table too. That cannot be told, "
            "because no snapshot leads there. `dust history` without --table lists them",
            h->uncounted, h->uncounted == 1 ? "" : "s", h->last_uncounted);
        h->request->warn(line);
    }
    h->uncounted = 0;
}

static void warn_of_missing_sql(const struct history *h)
{
    const struct history_request *r = h->request;
    char line[ERR_TEXT_MAX];

    if (h->without_sql == 0 || (r->table != NULL && r->texts == NULL)) {
        return;
    }
    snprintf(line, sizeof line, "%" PRIu64 " transaction%s no SQL%s. " WHY_NO_SQL ". " WITHOUT_SQL, h->without_sql,
        h->without_sql == 1 ? " has" : "s have", r->texts != NULL ? " for --grep to search" : "");
    fflush(stdout);
    r->warn(line);
}

/* Reads the log in parts, the newest first, until the request has found what it looks for. Each part begins where a
 * snapshot leads to, so that its copies need none of the log before it. */
static int walk_newest_part_first(struct history *h, const struct walk *model, struct err *e)
{
    const struct catalog *c = h->catalog;
    const struct archive_end end = h->end;
    struct manifest m = {.copies = NULL};
    int rv = DUST_OK;

    for (size_t i = c->snapshots.n; rv == DUST_OK && !*h->request->is_found && h->failure.code == DUST_OK && i-- > 0;) {
        const struct snapshot_id *id = &c->snapshots.at[i].id;
        size_t first = numbers_up_to(&c->log, id->index);
        struct walk w = *model;

        rv = snapshot_get(&h->archive, id, &m, e);
        if (rv != DUST_OK) {
            rv = is_damage(rv) ? DUST_OK : rv; /* the next part then includes this one */
            continue;
        }
        clear_ledger(h);
        h->chain = CHAIN_NEW;
        h->part_start = manifest_first_point(&m.header);
        rv = walk_log(&w, &c->log, first != 0 ? first - 1 : 0, c->log.n, e);

        /* The next, older part ends where this one began. */
        h->end = (struct archive_end){.generation = h->archive.generation.number, .index = h->part_start};
    }
    h->end = end;
    manifest_free(&m);
    return rv;
}

/* Finds the first index that can still be restored. Expiry deletes only whole log objects, so the log begins earlier. */
static int find_first_kept(struct history *h, struct err *e)
{
    const struct catalog *c = h->catalog;
    struct manifest m = {.copies = NULL};
    int rv;

    h->first_kept = c->oldest;
    if (!c->has_expired || c->snapshots.n == 0) {
        return DUST_OK;
    }
    rv = snapshot_get(&h->archive, &c->snapshots.at[0].id, &m, e);
    if (rv == DUST_OK) {
        h->first_kept = manifest_first_point(&m.header);
    }
    manifest_free(&m);
    return is_damage(rv) ? DUST_OK : rv;
}

/* Lists the transactions of one generation that are in the range. */
static int list_generation(struct history *h, unsigned number, struct err *e)
{
    struct walk w = {
        .archive = &h->archive, .ctx = h, .on_object = on_object, .on_step = on_step, .on_damage = on_damage};
    int rv = generation_enter(&h->archive, number, e);
    struct catalog c;
    size_t first = 0;

    /* The log can be read without the generation's object in clusters/. */
    if (rv == DUST_CORRUPT || rv == DUST_NOTFOUND) {
        on_damage(&w, e);
    } else if (rv != DUST_OK) {
        return rv;
    }
    h->ledger.cluster = h->archive.generation.cluster;
    h->chain = CHAIN_NEW;
    h->catalog = &c;
    rv = catalog_read(&h->archive, &c, e);
    if (rv == DUST_OK) {
        rv = find_first_kept(h, e);
    }

    /* Skip the objects before the range. */
    if (rv == DUST_OK && h->request->since_us != 0) {
        struct timeline t;

        rv = timeline_load(&h->archive, &c, &t, e);
        if (rv == DUST_OK) {
            rv = timeline_first_after(&h->archive, &c, &t, h->request->since_us - 1, &first, e);
        }
        timeline_free(&t);
    }
    if (rv == DUST_OK && h->request->after_index != NULL) {
        first = numbers_up_to(&c.log, *h->request->after_index);
        first = first > OBJECTS_BEFORE_INDEX ? first - OBJECTS_BEFORE_INDEX : 0;
    }

    /* A first pass finds the databases that ever had the names, so that they are listed across their renames. */
    if (rv == DUST_OK && h->request->end.databases != NULL) {
        rv = name_history_find(&h->archive, &c, first, h->request->end.databases, h->is_known, &h->chosen, e);
    }
    if (rv == DUST_OK) {
        rv = h->request->is_found != NULL ? walk_newest_part_first(h, &w, e) : walk_log(&w, &c.log, first, c.log.n, e);
    }
    if (h->failure.code != DUST_OK) {
        *e = h->failure;
        rv = e->code;
    }
    warn_of_uncounted(h);

    /* The walk cannot notice objects that are missing at the end, but `latest` shows them. */
    if (rv == DUST_OK && w.has_point && !w.is_done && c.latest_error.code == DUST_OK &&
        catalog_check_end(&h->archive, &c, &w.point, e) != DUST_OK) {
        on_damage(&w, e);
    }
    clear_ledger(h);
    ledger_free(&h->chosen);
    catalog_free(&c);
    h->catalog = NULL;
    return rv;
}

/* Finds the generation and the index at which the list ends, unless it covers the whole archive. */
static int find_range(struct history *h, struct err *e)
{
    const struct history_request *r = h->request;
    int rv;

    if (r->end.wanted == WANTED_END && r->end.generation == 0 && r->after_index == NULL && r->is_found == NULL) {
        return DUST_OK;
    }
    rv = restore_locate(&r->end, &h->end, e);
    if (rv == DUST_OK && r->after_index != NULL && *r->after_index > h->end.index) {
        return err_set(e, DUST_REFUSED,
            "the range ends at index %" PRIu64
            ", before --since. Choose an index up to that, or a time such as '10m ago'",
            h->end.index);
    }
    return rv;
}

/* Decides whether a generation is in the range. An index limits the list to one, because each generation counts its own
 * indexes. */
static bool is_generation_listed(const struct history *h, unsigned number)
{
    if (h->request->end.generation != 0 || h->request->after_index != NULL) {
        return number == h->end.generation;
    }
    return h->end.generation == 0 || number <= h->end.generation;
}

static int check_names(const struct history *h, struct err *e)
{
    const struct selection *names = h->request->end.databases;

    for (unsigned i = 0; names != NULL && i < names->n; i++) {
        if (!h->is_known[i]) {
            return err_set(e, DUST_NOTFOUND,
                "there is no database named %.200s. `dust verify` shows the names. If it shows none, leave out "
                "--database",
                names->items[i]);
        }
    }
    return DUST_OK;
}

/* Runs `dust history`: lists the transactions of each generation that the request covers. */
int history_run(const struct history_request *r, struct err *e)
{
    struct history h = {.request = r};
    struct numbers all = {.at = NULL};
    int rv = archive_open(&h.archive, r->end.from.url, r->end.from.keys, NULL, r->end.from.retries, e);

    if (rv != DUST_OK) {
        return rv;
    }
    h.archive.workers_max = r->end.downloads;
    h.copies = (struct copies){.request = r, .archive = &h.archive};
    for (; rv == DUST_OK && r->texts != NULL && h.n_matches < r->texts->n; h.n_matches++) {
        rv = match_init(&h.matches[h.n_matches], r->texts->items[h.n_matches], e);
    }
    if (rv == DUST_OK) {
        rv = find_range(&h, e);
    }
    if (rv == DUST_OK) {
        rv = generations_require(&h.archive, &all, e);
    }
    h.has_generations = all.n > 1;

    /* A search that stops at its first result takes the newest generation first. */
    for (size_t i = 0; rv == DUST_OK && i < all.n; i++) {
        unsigned number = (unsigned)all.at[r->is_found != NULL ? all.n - 1 - i : i];

        if (is_generation_listed(&h, number) && (r->is_found == NULL || !*r->is_found)) {
            rv = list_generation(&h, number, e);
        }
    }

    /* Close the array even after a failure, so that the output is valid JSON. */
    if (r->json) {
        puts(h.rows == 0 ? "[]" : "\n]");
    }
    if (h.has_generations && is_for_files(&h) && r->is_found == NULL) {
        r->warn("the archive has several generations, and rows without a heading are of the first. To restore a "
                "version, give its --generation with its --index");
    }
    warn_of_missing_sql(&h);
    if (rv == DUST_OK && h.damaged != 0) {
        rv = err_set(e, DUST_CORRUPT, "the archive is damaged, so the list may be incomplete. Run `dust verify` on it");
    }
    if (rv == DUST_OK) {
        rv = check_names(&h, e);
    }
    for (unsigned i = 0; i < h.n_matches; i++) {
        match_free(&h.matches[i]);
    }
    numbers_free(&all);
    archive_close(&h.archive);
    return rv;
}
