/* `dust diff`: what one transaction of an archive changed, or a range of them. */
#include <inttypes.h>
#include <string.h>

#include "tools/changes/diff/listing.h"
#include "tools/changes/diff/script.h"
#include "tools/changes/format/change_json.h"
#include "tools/common/complain.h"
#include "tools/common/text.h"
#include "tools/common/times.h"
#include "tools/dust/subcommands.h"
#include "tools/dust/versions.h"
#include "vfs/util/quantity.h"
#include "vfs/util/wall_clock.h"

struct diff {
    struct versions versions;
    const struct archive_settings *flags;
    bool is_range;
    enum wanted first; /* the point at which the older version is */
    uint64_t first_value;
    uint64_t last; /* the index of the newer one */
};

static int read_flags(struct diff *d)
{
    const struct archive_settings *s = d->flags;

    if (s->prints_rows + s->prints_sql + s->prints_json > 1) {
        return complain(EXIT_USAGE, "--rows, --json and --sql each choose a form: give only one of them");
    }
    d->is_range = s->since != NULL;
    d->first = !d->is_range || quantity_number(s->since, &d->first_value) ? WANTED_INDEX : WANTED_TIME;
    if (d->first == WANTED_TIME && !parse_time(s->since, wall_clock_us(), &d->first_value)) {
        return complain(EXIT_USAGE,
            "--since: \"%s\" is neither an index nor a time. Write a time with its zone, as in 2026-01-31T14:05:00Z, "
            "or like '10m ago'",
            s->since);
    }
    if (d->is_range && d->first == s->wanted && d->first_value > s->value) {
        return complain(EXIT_USAGE, "--since is after %s. Swap the two", d->first == WANTED_TIME ? "--at" : "--index");
    }
    return EXIT_OK;
}

static int restore_versions(struct diff *d)
{
    struct versions *v = &d->versions;
    const struct archived_transaction *t = &v->found.transaction;
    int rv = versions_find(v, !d->is_range);

    if (rv != EXIT_OK) {
        return rv;
    }
    if (d->is_range && t->is_shared && d->flags->database == NULL) {
        return complain(
            EXIT_USAGE, "the archive has several databases. Choose one with --database, such as %s", t->name);
    }
    if (d->flags->database != NULL && strcmp(d->flags->database, t->name) != 0) {
        return complain(
            EXIT_FAILED, "transaction %" PRIu64 " is of the database %s. Leave out --database", t->index, t->name);
    }
    d->last = t->index - (d->is_range && d->flags->wanted == WANTED_BEFORE);
    if (!d->is_range) {
        return versions_restore(v, WANTED_INDEX, t->index - 1, t->index);
    }
    if (d->first_value >= (d->first == WANTED_INDEX ? d->last : t->time_us)) {
        return versions_restore(v, WANTED_INDEX, d->last, d->last);
    }
    return versions_restore(v, d->first, d->first_value, d->last);
}

static int check_table(const struct versions *v, const char *table, struct err *e)
{
    struct db_objects before = {.at = NULL}, after = {.at = NULL};
    int rv = objects_read(v->before, &before, e);

    rv = rv == DUST_OK ? objects_read(v->after, &after, e) : rv;
    if (rv == DUST_OK && objects_find(&before, table) == NULL && objects_find(&after, table) == NULL) {
        rv = err_set(e, DUST_NOTFOUND,
            "there is no table %s at that point. Without --table, all changed tables are listed", table);
    }
    objects_free(&before);
    objects_free(&after);
    return rv;
}

static int print_event(const struct diff *d, const struct listing_request *listing, struct err *e)
{
    const struct archived_transaction *t = &d->versions.found.transaction;
    struct buffer time = {.data = NULL};
    int rv;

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
    struct changeset c = {
        .from_path = v->before, .to_path = v->after, .temp_dir = v->dir, .only_table = d->flags->table};
    int rv = changeset_load(&c, e);

    rv = rv == DUST_OK ? script_print(&c, e) : rv;
    changeset_free(&c);
    return rv;
}

static int print_diff(const struct diff *d, struct err *e)
{
    const struct archive_settings *s = d->flags;
    const struct versions *v = &d->versions;
    struct listing_request listing = {
        v->before, v->after, v->dir, s->table, s->prints_rows ? LISTING_ROWS : LISTING_SUMMARY};
    int rv = s->table != NULL ? check_table(v, s->table, e) : DUST_OK;

    if (rv != DUST_OK) {
        return rv;
    }
    if (s->prints_json) {
        listing.form = LISTING_JSON;
        return print_event(d, &listing, e);
    }
    if (d->is_range) {
        print_line("%sChanges after %s%s, up to index %" PRIu64, s->prints_sql ? "-- " : "",
            d->first == WANTED_INDEX ? "index " : "", s->since, d->last);
    } else {
        versions_print_transaction(v, s->prints_sql ? "-- Transaction" : "Transaction");
    }
    return s->prints_sql ? print_sql(d, e) : listing_print(&listing, e);
}

int run_diff(struct request *r)
{
    struct diff d = {.is_range = false};
    struct err e = {.code = DUST_OK};
    int rv = versions_begin(r, r->args[0], &d.versions);

    d.flags = d.versions.settings;
    rv = rv == EXIT_OK ? read_flags(&d) : rv;
    rv = rv == EXIT_OK ? restore_versions(&d) : rv;
    if (rv == EXIT_OK && print_diff(&d, &e) != DUST_OK) {
        rv = e.code == DUST_CLOSED ? EXIT_FAILED : complain(EXIT_FAILED, "%s", e.text); /* main() reports the first */
    }
    versions_end();
    return rv;
}
