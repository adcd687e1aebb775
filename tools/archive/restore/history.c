/* `dust history`: one line for each transaction, oldest first, and one for each gap. */
#include <inttypes.h>
#include <stdlib.h>

#include "tools/archive/core/generations.h"
#include "tools/archive/core/ledger.h"
#include "tools/archive/core/timeline.h"
#include "tools/archive/core/walk.h"
#include "tools/archive/restore/namesakes.h"
#include "tools/archive/restore/readers.h"
#include "tools/archive/util/match.h"
#include "tools/common/text.h"
#include "vfs/util/wall_clock.h"

struct history {
    const struct history_request *request;
    struct archive archive;
    struct match match;
    struct ledger ledger; /* an account's data is the record that began its last large transaction */
    struct ledger chosen; /* the databases of this generation that have had the request's name */
    uint64_t rows, damaged;
    unsigned shown_generation; /* that of the last row */
    bool has_generations;      /* more than one */
};

static void begin_row(struct history *h, const char *kind)
{
    unsigned generation = h->archive.generation.number;

    if (h->request->json) {
        printf("%s{\"kind\": \"%s\", \"generation\": %u, ", h->rows == 0 ? "[\n" : ",\n", kind, generation);
    } else if (h->rows == 0) {
        printf("%-10s  %-28s  %-6s  %s\n", "index", "time", "member", "statements");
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

static bool is_below(const char *name, const char *directory)
{
    return strncmp(name, directory, strlen(directory)) == 0 && name[strlen(directory)] == '/';
}

static bool is_chosen(const struct history *h, const struct step *step)
{
    if (h->request->database == NULL) {
        return true;
    }
    if (step->kind != ENVELOPE_RENAME || !step->renaming.is_directory) {
        return step->is_shared && ledger_find(&h->chosen, step->database) != NULL;
    }
    for (const struct account *a = h->ledger.at; a < h->ledger.at + h->ledger.n; a++) {
        if (a->renamed_at == step->record.index && ledger_find(&h->chosen, a->id) != NULL) {
            return true;
        }
    }
    return step_may_concern(step, h->request->database) || is_below(h->request->database, step->renaming.to);
}

static void print_json_field(const char *field, const char *text)
{
    printf("\"%s\": ", field);
    print_json_text(text, (int)strlen(text));
    fputs(", ", stdout);
}

/* `first` is the transaction's first record, and `name` its database's, or NULL if the archive has only one. */
static int print_transaction(
    struct history *h, const struct step *first, uint64_t index, const char *name, struct err *e)
{
    const struct entry *entry = &first->entry;
    char time[TIME_TEXT_SIZE], *sql;

    if (first->time_us < h->request->since_us || !is_chosen(h, first) ||
        (h->request->grep != NULL && !match_contains(&h->match, entry->sql, entry->sql_len))) {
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
    name = first->kind == ENVELOPE_CHUNK ? name : NULL;
    print_line("%-10" PRIu64 "  %s%c  %-6" PRIu64 "  %s%s%s", index, time, entry->time_us != 0 ? ' ' : '~',
        entry->origin, name != NULL ? name : "", name != NULL ? ": " : "", sql);
    free(sql);
    return DUST_OK;
}

static void clear_ledger(struct history *h)
{
    for (size_t i = 0; i < h->ledger.n; i++) {
        free(h->ledger.at[i].data);
    }
    ledger_free(&h->ledger);
}

/* The copy has its SQL behind it. */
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

/* In a shared log a transaction is listed at its last chunk, when it is known to commit. */
static int on_step(struct walk *w, const struct step *step, struct err *e)
{
    struct history *h = w->ctx;
    char number[32];
    struct account *a;
    enum effect effect;
    int rv;

    if (!step->is_shared) {
        return step->entry.part == 0 ? print_transaction(h, step, step->record.transaction_index, NULL, e) : DUST_OK;
    }
    rv = ledger_follow(&h->ledger, step, &effect, &a, e);
    if (rv != DUST_OK || effect == EFFECT_NONE || step->kind == ENVELOPE_WITHDRAW) {
        return rv;
    }
    if (effect == EFFECT_RENAME) {
        return print_transaction(h, step, step->record.index, step->renaming.to, e);
    }
    if (effect == EFFECT_CHUNK) {
        return step->entry.part == 0 ? keep_beginning(a, step, e) : DUST_OK;
    }
    if (a->name[0] == '\0') {
        snprintf(number, sizeof number, "database %" PRIu64, a->id);
    }
    return print_transaction(
        h, step->entry.part == 0 ? step : a->data, step->record.index, a->name[0] != '\0' ? a->name : number, e);
}

static int on_object(struct walk *w, const struct fetched *object, struct err *e)
{
    struct history *h = w->ctx;
    const struct point *from = &object->header.from, *to = &object->header.to;
    char from_time[TIME_TEXT_SIZE], to_time[TIME_TEXT_SIZE];

    (void)e;
    w->is_done = ferror(stdout) != 0;
    if (object->header.kind != OBJECT_LOG) {
        clear_ledger(h);
    }
    if (object->header.kind != OBJECT_GAP || to->head_time_us < h->request->since_us) {
        return DUST_OK;
    }
    begin_row(h, "gap");
    time_text(from->head_time_us, from_time);
    time_text(to->head_time_us, to_time);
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
    h->damaged++;
    h->request->warn(damage->text);
}

static int list_generation(struct history *h, unsigned number, struct err *e)
{
    struct walk w = {
        .archive = &h->archive, .ctx = h, .on_object = on_object, .on_step = on_step, .on_damage = on_damage};
    int rv = generation_enter(&h->archive, number, e);
    struct catalog c;
    size_t first = 0;

    if (rv == DUST_CORRUPT || rv == DUST_NOTFOUND) {
        on_damage(&w, e);
    } else if (rv != DUST_OK) {
        return rv;
    }
    h->ledger.cluster = h->archive.generation.cluster;
    rv = catalog_read(&h->archive, &c, e);
    if (rv == DUST_OK && h->request->since_us != 0) {
        struct timeline t;

        rv = timeline_load(&h->archive, &c, &t, e);
        rv = rv == DUST_OK ? timeline_first_after(&h->archive, &c, &t, h->request->since_us - 1, &first, e) : rv;
        timeline_free(&t);
    }
    if (rv == DUST_OK && h->request->database != NULL) {
        rv = namesakes_find(&h->archive, &c.log, first, h->request->database, &h->chosen, e);
    }
    rv = rv == DUST_OK ? walk_log(&w, &c.log, first, c.log.n, e) : rv;
    if (rv == DUST_OK && w.has_point && !w.is_done && c.latest_error.code == DUST_OK &&
        catalog_check_end(&h->archive, &c, &w.point, e) != DUST_OK) {
        on_damage(&w, e);
    }
    clear_ledger(h);
    ledger_free(&h->chosen);
    catalog_free(&c);
    return rv;
}

int history_run(const struct history_request *r, struct err *e)
{
    struct history h = {.request = r};
    struct numbers all = {.at = NULL};
    int rv = archive_open(&h.archive, r->from.url, r->from.keys, NULL, r->from.retries, e);

    if (rv != DUST_OK) {
        return rv;
    }
    rv = match_init(&h.match, r->grep != NULL ? r->grep : "", e);
    rv = rv == DUST_OK ? generations_require(&h.archive, &all, e) : rv;
    h.has_generations = all.n > 1;
    for (size_t i = 0; rv == DUST_OK && i < all.n; i++) {
        rv = list_generation(&h, (unsigned)all.at[i], e);
    }
    if (r->json) {
        puts(h.rows == 0 ? "[]" : "\n]");
    }
    if (rv == DUST_OK && h.damaged != 0) {
        rv = err_set(e, DUST_CORRUPT, "the archive is damaged, so the list may be incomplete. Run `dust verify` on it");
    }
    match_free(&h.match);
    numbers_free(&all);
    archive_close(&h.archive);
    return rv;
}
