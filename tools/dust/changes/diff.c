/* `dust diff`: what one transaction of an archive changed, or a range of them. */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "tools/dust/changes/diff/listing.h"
#include "tools/dust/changes/diff/script.h"
#include "tools/dust/changes/format/change_json.h"
#include "tools/dust/changes/subcommands.h"
#include "tools/dust/cli/archive_library.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/text.h"
#include "tools/dust/restore/versions.h"

struct diff {
    struct versions versions;
    const struct archive_settings *flags;
    bool is_range;
    uint64_t last; /* the index of the newer version */
};

static int read_flags(struct diff *d)
{
    const struct archive_settings *s = d->flags;

    if (s->prints_rows + s->prints_sql + s->prints_json > 1) {
        return complain(EXIT_USAGE, "--rows, --json and --sql each choose a form: give only one of them");
    }
    d->is_range = s->since != NULL;
    return EXIT_OK;
}

/* Returns whether the range has only transactions of the member's first database. The store of --files does not count,
 * so a single database needs no name beside it. */
static bool is_range_of_first(const struct versions *v)
{
    struct span span;
    struct err e;
    bool is_read =
        v->module->survey(&v->request, v->settings->since_kind, v->settings->since_value, &span, &e) == DUST_OK;

    free(span.undos);
    return is_read && v->found.transaction.database == 0 && span.first.database == 0 && span.stranger.index == 0;
}

/* Checks that the archive has each database of --database. The newest transaction of several databases would hide that
 * one of the names is wrong. */
static int check_databases(const struct versions *v)
{
    const struct selection *all = &v->settings->databases;

    for (unsigned i = 0; all->n > 1 && i < all->n; i++) {
        const struct selection one = {{all->items[i]}, 1};
        struct restore_request request = v->request;
        struct found_transaction found;
        struct err e;

        request.databases = &one;
        request.wanted = WANTED_END;
        if (v->module->find(&request, false, &found, &e) != DUST_OK) {
            return archive_complain(request.from.url, &e);
        }
    }
    return EXIT_OK;
}

/* Finds the transaction or the end of the range, and restores the versions before and after it. Returns an exit
 * code. */
static int restore_versions(struct diff *d)
{
    struct versions *v = &d->versions;
    const struct archived_transaction *t = &v->found.transaction;
    int rv = versions_find(v, !d->is_range);

    if (rv != EXIT_OK) {
        return rv;
    }
    if (d->is_range && t->is_shared && d->flags->databases.n == 0 && !is_range_of_first(v)) {
        return complain(
            EXIT_USAGE, "the archive has several databases. Choose one with --database, such as %s", t->name);
    }
    if (d->flags->databases.n != 0 && !selection_has(&d->flags->databases, t->name)) {
        return complain(
            EXIT_FAILED, "transaction %" PRIu64 " is of the database %s. Leave out --database", t->index, t->name);
    }

    /* --before ends a range just before the transaction that it has found. */
    d->last = t->index - (d->is_range && d->flags->wanted == WANTED_BEFORE);
    if (!d->is_range) {
        return versions_restore(v, WANTED_INDEX, t->index - 1, t->index);
    }

    /* An empty range compares the last version with itself. */
    if (v->settings->since_value >= (v->settings->since_kind == WANTED_INDEX ? d->last : t->time_us)) {
        return versions_restore(v, WANTED_INDEX, d->last, d->last);
    }
    return versions_restore(v, v->settings->since_kind, v->settings->since_value, d->last);
}

/* Prints the difference as one JSON event, in the form of the change feed's. */
static int print_event(const struct diff *d, const struct listing_request *listing, struct err *e)
{
    const struct archived_transaction *t = &d->versions.found.transaction;
    struct buffer time = {.data = NULL};
    int rv;

    /* The time is known only if the range ends with the transaction that was found. */
    if (!json_append_time(&time, d->last == t->index ? t->time_us : 0)) {
        return out_of_memory(e);
    }
    printf("{\"index\":%" PRIu64 ",\"time\":%.*s,", d->last, (int)time.len, (const char *)time.data);
    buffer_free(&time);
    if (d->is_range) {
        fputs("\"member\":null,", stdout);
    } else {
        printf("\"member\":%" PRIu64 ",", t->member);
    }
    fputs("\"database\":", stdout);
    if (t->name[0] != '\0') {
        print_json_text(t->name, (int)strlen(t->name));
    } else {
        fputs("null", stdout);
    }
    fputs(d->is_range ? ",\"merged\":true," : ",", stdout);
    rv = listing_print(listing, e);
    puts(rv == DUST_OK ? ",\"more\":false}" : "");
    return rv;
}

static int print_sql(const struct diff *d, struct err *e)
{
    const struct versions *v = &d->versions;
    struct changeset c = {.from_path = v->before,
        .to_path = v->after,
        .temp_dir = v->dir,
        .only_tables = selection_or_null(&d->flags->tables)};
    int rv = changeset_load(&c, e);

    if (rv == DUST_OK) {
        rv = script_print(&c, e);
    }
    changeset_free(&c);
    return rv;
}

/* Prints the difference between the two restored versions, in the form that the flags ask for. */
static int print_diff(const struct diff *d, struct err *e)
{
    const struct archive_settings *s = d->flags;
    const struct versions *v = &d->versions;
    struct listing_request listing = {
        v->before, v->after, v->dir, selection_or_null(&s->tables), s->prints_rows ? LISTING_ROWS : LISTING_SUMMARY};
    int rv = s->tables.n != 0 ? versions_check_tables(v, e) : DUST_OK;

    if (rv != DUST_OK) {
        return rv;
    }
    if (s->prints_json) {
        listing.form = LISTING_JSON;
        return print_event(d, &listing, e);
    }
    if (d->is_range) {
        print_line("%sChanges after %s%s, up to index %" PRIu64, s->prints_sql ? "-- " : "",
            v->settings->since_kind == WANTED_INDEX ? "index " : "", s->since, d->last);
    } else {
        versions_print_transaction(v, s->prints_sql ? "-- Transaction" : "Transaction");
    }
    return s->prints_sql ? print_sql(d, e) : listing_print(&listing, e);
}

/* Runs `dust diff` for the database that the settings select. Returns an exit code. */
static int diff_one_database(void *request)
{
    const struct request *r = request;
    struct diff d = {.is_range = false};
    struct err e = {.code = DUST_OK};
    int rv = versions_begin(r, r->args[0], &d.versions);

    d.flags = d.versions.settings;
    if (rv == EXIT_OK) {
        rv = read_flags(&d);
    }
    if (rv == EXIT_OK) {
        rv = check_databases(&d.versions);
    }
    if (rv == EXIT_OK) {
        rv = restore_versions(&d);
    }
    if (rv == EXIT_OK && print_diff(&d, &e) != DUST_OK) {
        rv = e.code == DUST_CLOSED ? EXIT_FAILED : complain(EXIT_FAILED, "%s", e.text); /* main() reports the first */
    }
    versions_end();
    return rv;
}

int run_diff(struct request *r)
{
    struct archive_settings *flags;
    int rv = archive_settings_read(r, &flags);

    return rv == EXIT_OK ? versions_for_each_database(flags, diff_one_database, r) : rv;
}
