#include "tools/dust/changes/feed/follower.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "tools/dust/archive/upload/source.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/sync_names.h"
#include "vfs/util/clock.h"
#include "vfs/util/wall_clock.h"

#define KEEP_US ((uint64_t)7 * 24 * 3600 * 1000000)
#define LOG_EVERY_MS 60000u

enum {
    DATABASE_SLOT,
    DATABASE_ID,
    DATABASE_SIZE,
    DATABASE_NEXT_CHUNK,
    DATABASE_HAS_PARENTS,
    DATABASE_HAS_CONTENT,
    DATABASE_HEAD,
    DATABASE_STREAM,
    DATABASE_NAME
};

/* ---- the store ---- */

/* Restores a database's account and its shadow from a row of the store's table `databases`. */
static int load_account(struct follower *f, sqlite3_stmt *stmt, struct err *e)
{
    const char *name = (const char *)sqlite3_column_text(stmt, DATABASE_NAME);
    struct account *a = ledger_open_account(&f->ledger, column_number(stmt, DATABASE_ID));
    struct shadow *s = a != NULL && name != NULL ? shadow_new(&f->blocks, column_number(stmt, DATABASE_SLOT),
                                                       column_number(stmt, DATABASE_SIZE))
                                                 : NULL;

    if (s == NULL) {
        return out_of_memory(e);
    }

    /* Parents that another version of the decoder has stored are not used, so the copy is scanned again. */
    s->tracked.has_parents = column_number(stmt, DATABASE_HAS_PARENTS) == PARENTS_VERSION;
    snprintf(a->name, sizeof a->name, "%s", name);
    a->head = column_vid(stmt, DATABASE_HEAD);
    a->stream = (struct stream){column_vid(stmt, DATABASE_STREAM), (uint32_t)column_number(stmt, DATABASE_NEXT_CHUNK)};
    a->has_content = column_number(stmt, DATABASE_HAS_CONTENT) != 0;
    a->data = s;
    return DUST_OK;
}

static int save_account(struct follower *f, const struct account *a, struct err *e)
{
    struct shadow *s = a->data;
    const uint64_t numbers[DATABASE_HEAD] = {
        s->slot, a->id, s->size, a->stream.next_chunk, s->tracked.has_parents ? PARENTS_VERSION : 0, a->has_content};
    sqlite3_stmt *stmt = feed_store_bind(&f->store, SQL_DATABASE_PUT, numbers, DATABASE_HEAD);

    if (stmt != NULL) {
        sqlite3_bind_blob(stmt, DATABASE_HEAD + 1, a->head.b, sizeof a->head.b, SQLITE_STATIC);
        sqlite3_bind_blob(stmt, DATABASE_STREAM + 1, a->stream.id.b, sizeof a->stream.id.b, SQLITE_STATIC);
        sqlite3_bind_text(stmt, DATABASE_NAME + 1, a->name, -1, SQLITE_STATIC);
    }
    s->is_changed = false;
    return feed_store_step(&f->store, stmt, NULL, e);
}

/* Reads the feed's progress and its accounts from the store. */
static int load(struct follower *f, const struct vid *cluster, struct err *e)
{
    sqlite3_stmt *stmt;
    bool has_row;
    int rv = feed_progress_load(&f->store, &f->progress, e);

    f->ledger = (struct ledger){.cluster = *cluster, .is_complete = true};
    if (rv != DUST_OK) {
        return rv;
    }

    /* The store is from another cluster, or from a first start that was not completed. */
    if (!vid_equal(&f->progress.cluster, cluster)) {
        f->progress = (struct feed_progress){.index = 0};
        return feed_store_empty(&f->store, e);
    }
    stmt = feed_store_bind(&f->store, SQL_DATABASES_GET, NULL, 0);
    while (rv == DUST_OK && (rv = feed_store_step(&f->store, stmt, &has_row, e)) == DUST_OK && has_row) {
        rv = load_account(f, stmt, e);
    }
    atomic_store(f->options->needs_after, f->progress.index);
    return rv;
}

/* Connects to the member, opens the feed's store, and loads the state of its last commit. */
int follower_open(const struct follower_options *options, struct follower **out, struct err *e)
{
    const struct archiver_options *m = &options->member;
    struct follower *f = *out = calloc(1, sizeof *f);
    struct node_version head;
    int rv;

    if (f == NULL) {
        return out_of_memory(e);
    }
    f->options = options;
    f->blocks.store = &f->store;
    f->events = (struct events){.store = &f->store,
        .progress = &f->progress,
        .is_stopping = options->is_stopping,
        .keep_bytes = options->keep_bytes};
    f->decoder = decoder_new(data_dir(f->dir, sizeof f->dir, m->path));
    rv = f->decoder != NULL && buffer_reserve(&f->records, LOG_RECORDS_MAX) ? source_open(m, &f->member, e)
                                                                            : out_of_memory(e);
    if (rv == DUST_OK) {
        rv = m->api->head(f->member, &head, e);
    }
    if (rv == DUST_OK) {
        rv = m->api->load_root(m->path, &f->root, e);
    }
    if (rv == DUST_OK) {
        rv = feed_store_create(&f->store, m->path, e);
    }
    return rv == DUST_OK ? load(f, &head.cluster, e) : rv;
}

/* Frees the follower. Whatever it has not committed to the store is lost. */
void follower_close(struct follower *f)
{
    if (f == NULL) {
        return;
    }
    for (size_t i = 0; i < f->ledger.n; i++) {
        shadow_free(f->ledger.at[i].data);
    }
    ledger_free(&f->ledger);
    decoder_free(f->decoder);
    buffer_free(&f->events.writer.text);
    buffer_free(&f->records);
    buffer_free(&f->chunk);
    feed_store_close(&f->store);
    sqlite3_close(f->member);
    free(f);
}

int follower_begin(struct follower *f, struct err *e)
{
    bool was_writing = f->is_writing;

    f->is_writing = true;
    return was_writing ? DUST_OK : feed_store_run(&f->store, SQL_BEGIN_WRITE, 0, 0, e);
}

/* Commits the copies, the events and the feed's progress in one transaction of the store. */
int follower_commit(struct follower *f, struct err *e)
{
    int rv = follower_begin(f, e);

    if (rv == DUST_OK) {
        rv = blocks_flush(&f->blocks, e);
    }
    for (const struct account *a = f->ledger.at; rv == DUST_OK && a < f->ledger.at + f->ledger.n; a++) {
        rv = a->data != NULL && ((const struct shadow *)a->data)->is_changed ? save_account(f, a, e) : DUST_OK;
    }

    /* Until the first start is complete, no progress is saved, so the store counts as empty. */
    if (rv == DUST_OK && follower_has_started(f)) {
        rv = events_trim(&f->events, wall_clock_us() > KEEP_US ? wall_clock_us() - KEEP_US : 0, e);
        if (rv == DUST_OK) {
            rv = feed_progress_save(&f->store, &f->progress, e);
        }
    }
    if (rv == DUST_OK) {
        rv = feed_store_run(&f->store, SQL_COMMIT, 0, 0, e);
    }

    /* Only what is committed survives a restart, so only now may the member drop its log up to here. */
    f->is_writing = false;
    if (rv == DUST_OK && follower_has_started(f)) {
        atomic_store(f->options->needs_after, f->progress.index);
    }
    return rv;
}

/* ---- databases ---- */

/* Finds the lowest slot that no shadow has. With n accounts, one of the first n + 1 is free. */
static int find_slot(const struct ledger *l, uint64_t *slot, struct err *e)
{
    bool *is_taken = calloc(l->n + 1, sizeof *is_taken);

    if (is_taken == NULL) {
        return out_of_memory(e);
    }
    for (size_t i = 0; i < l->n; i++) {
        const struct shadow *s = l->at[i].data;

        if (s != NULL && s->slot < l->n) {
            is_taken[s->slot] = true;
        }
    }
    for (*slot = 0; is_taken[*slot]; ++*slot) {
    }
    free(is_taken);
    return DUST_OK;
}

int follower_shadow(struct follower *f, struct account *a, struct shadow **out, struct err *e)
{
    uint64_t slot;

    if (a->data == NULL && find_slot(&f->ledger, &slot, e) == DUST_OK) {
        a->data = shadow_new(&f->blocks, slot, 0);
    }
    *out = a->data;
    if (*out == NULL) {
        return out_of_memory(e);
    }
    (*out)->is_changed = true;
    return DUST_OK;
}

static int choose_database(struct follower *f, const struct account *a, struct err *e)
{
    return events_choose_database(&f->events, a->id == 0 ? f->root.first : a->name, a->id == 0, e);
}

static void log_undecodable(struct follower *f, const char *why)
{
    char line[ERR_TEXT_MAX + 128];

    if (f->logged_ms == 0 || clock_ms() - f->logged_ms >= LOG_EVERY_MS) {
        f->logged_ms = clock_ms();
        snprintf(line, sizeof line, "error: the change feed cannot decode the transaction at index %" PRIu64 ": %s",
            f->events.head.index, why);
        f->options->member.log(line);
    }
}

/* Adds the changes of one database to the present event, by comparing the two versions in its shadow. */
int follower_report_changes(struct follower *f, struct account *a, struct err *e)
{
    const struct change_sink sink = events_sink(&f->events);
    int rv = choose_database(f, a, e);

    if (rv == DUST_OK) {
        rv = shadow_compare(a->data, f->decoder, &sink, e);
    }

    /* If the store is sound, the damage is in the database. The event then has an error, and the feed goes on. */
    if (rv == DUST_CORRUPT && !f->store.has_failed) {
        const struct err why = *e;

        log_undecodable(f, why.text);
        rv = events_add_error(&f->events, why.text, e);
    }
    return rv == DUST_OK ? shadow_settle(a->data, e) : rv;
}

/* Adds the drop of a database to the present event, and deletes the feed's copy of it. */
int follower_report_drop(struct follower *f, struct account *a, struct err *e)
{
    const struct change_sink sink = events_sink(&f->events);
    const struct schema_change drop = {"database", a->name, "", NULL, "", NULL};
    struct shadow *s = a->data;
    int rv = DUST_OK;

    /* Consumers know nothing of a database that has had no content, so its drop is no event. */
    if (s != NULL && s->old_size != 0 && follower_has_started(f)) {
        rv = choose_database(f, a, e);
        if (rv == DUST_OK) {
            rv = sink.schema(sink.user, &drop, e);
        }
    }
    if (rv == DUST_OK && s != NULL) {
        rv = shadow_drop(s, e);
    }
    shadow_free(s);
    a->data = NULL;
    return rv;
}

int follower_report_rename(struct follower *f, const struct account *a, const char *old_name, struct err *e)
{
    const struct change_sink sink = events_sink(&f->events);
    const struct schema_change rename = {"database", a->name, "", old_name, "", ""};
    const struct shadow *s = a->data;
    int rv;

    /* Consumers know nothing of a database that has had no content. */
    if (s->old_size == 0) {
        return DUST_OK;
    }
    rv = choose_database(f, a, e);
    return rv == DUST_OK ? sink.schema(sink.user, &rename, e) : rv;
}

void follower_forget_dropped(struct follower *f)
{
    size_t n = 0;

    for (size_t i = 0; i < f->ledger.n; i++) {
        if (f->ledger.at[i].dropped_at == 0 || f->ledger.at[i].data != NULL) {
            f->ledger.at[n++] = f->ledger.at[i];
        }
    }
    f->ledger.n = n;
}

/* ---- records ---- */

static int check_is_running(const struct follower *f, struct err *e)
{
    return atomic_load(f->options->is_stopping) ? err_set(e, DUST_INTERRUPTED, "interrupted") : DUST_OK;
}

/* Applies a committed transaction to its database's copy, and writes its event. */
static int commit_transaction(struct follower *f, struct account *a, const struct step *step, struct err *e)
{
    struct event_head head = {
        step->record.index, cursor_check(&step->entry.id), step->entry.time_us, step->entry.origin, false, 0, false};
    bool has_locks = step->entry.locks_len != 0;
    int rv = DUST_OK;

    /* The earlier chunks of a large transaction have waited in the store. The event has the time of the first. */
    for (uint32_t part = 0; rv == DUST_OK && part < step->entry.part; part++) {
        struct entry chunk;

        rv = check_is_running(f, e);
        if (rv == DUST_OK) {
            rv = shadow_take_chunk(a->data, part, &f->chunk, &chunk, e);
        }
        head.time_us = rv == DUST_OK && part == 0 ? chunk.time_us : head.time_us;
        if (rv == DUST_OK) {
            rv = shadow_apply(a->data, &chunk, e);
        }
    }
    if (rv == DUST_OK) {
        rv = shadow_apply(a->data, &step->entry, e);
    }
    if (rv != DUST_OK || f->is_catching_up) {
        return rv;
    }
    events_begin(&f->events, &head);
    rv = follower_report_changes(f, a, e);

    /* A transaction that only changes the named locks is no event. */
    return rv == DUST_OK && !(has_locks && events_are_empty(&f->events)) ? events_end(&f->events, e) : rv;
}

/* Removes the copy of a dropped database, and writes the event for that. */
static int drop_database(struct follower *f, struct account *a, const struct step *step, struct err *e)
{
    int rv;

    events_begin(&f->events, &(struct event_head){.index = step->record.index, .time_us = step->entry.time_us});
    rv = follower_report_drop(f, a, e);
    if (rv == DUST_OK && !events_are_empty(&f->events)) {
        rv = events_end(&f->events, e);
    }
    follower_forget_dropped(f);
    return rv;
}

/* Writes the event for a rename. The databases of a directory are the parts of one event. */
static int rename_databases(struct follower *f, const struct step *step, struct err *e)
{
    int rv = DUST_OK;

    events_begin(&f->events, &(struct event_head){.index = step->record.index, .time_us = step->entry.time_us});
    for (struct account *a = f->ledger.at; rv == DUST_OK && a < f->ledger.at + f->ledger.n; a++) {
        struct shadow *s;

        if (a->renamed_at != step->record.index) {
            continue;
        }
        rv = follower_shadow(f, a, &s, e);
        if (rv == DUST_OK && !f->is_catching_up) {
            rv = follower_report_rename(f, a, a->old_name, e);
        }
    }
    return rv == DUST_OK && !events_are_empty(&f->events) ? events_end(&f->events, e) : rv;
}

/* Acts on one record of the log, according to the effect that it has on its database. */
static int follow(struct follower *f, const struct step *step, struct err *e)
{
    struct account *a;
    struct shadow *s;
    enum effect effect;
    int rv = ledger_follow(&f->ledger, step, &effect, &a, e);

    if (rv == DUST_OK && effect == EFFECT_RENAME) {
        return rename_databases(f, step, e);
    }
    if (rv != DUST_OK || step->kind == 0 || a == NULL) {
        return rv;
    }
    rv = follower_shadow(f, a, &s, e);
    if (rv != DUST_OK || effect == EFFECT_CREATE) {
        return rv;
    }
    if (is_file_store(a->name) && (effect == EFFECT_CHUNK || effect == EFFECT_COMMIT)) {
        return DUST_OK; /* its copy stays empty, so it is in no event */
    }
    if (effect == EFFECT_NONE) { /* it may have ended a transaction that was under way */
        return vid_none(&a->stream.id) ? shadow_drop_chunks(s, e) : DUST_OK;
    }
    if (effect == EFFECT_CHUNK) {
        return shadow_keep_chunk(s, step->entry.part, step->record.entry, step->record.len, e);
    }
    if (effect == EFFECT_COMMIT) {
        return commit_transaction(f, a, step, e);
    }

    /* What is left is a drop. While the feed catches up, catch_up.c reports it at the end. */
    return f->is_catching_up ? DUST_OK : drop_database(f, a, step, e);
}

/* Reads the next batch of records from the member's log, and follows them one by one. */
int follower_read(struct follower *f, uint64_t until, size_t *len, struct err *e)
{
    struct point point = {.at = f->progress.log};
    int rv = f->options->member.api->read_log(f->member, &point.at, f->records.data, len, e);

    for (size_t offset = 0; rv == DUST_OK && offset < *len && point.at.index < until;) {
        struct step step;

        rv = step_read(f->records.data, *len, &offset, 0, &step, e);
        if (rv == DUST_OK && !point_advance(&point, &step)) {
            rv = err_set(e, DUST_STALE, "the member's log does not go on where the feed has stopped");
        }
        if (rv == DUST_OK) {
            rv = follower_begin(f, e);
        }
        if (rv == DUST_OK) {
            rv = follow(f, &step, e);
        }
        f->progress.log = point.at;
        f->progress.index = point.at.index > f->progress.index ? point.at.index : f->progress.index;
    }
    return rv;
}

/* Moves the feed's index past log entries that are no transactions, so that the feed does not seem to lag. */
int follower_note_head(struct follower *f, struct err *e)
{
    struct node_version head;
    int rv = f->options->member.api->head(f->member, &head, e);

    if (rv == DUST_OK && !vid_equal(&head.cluster, &f->progress.cluster)) {
        return err_set(e, DUST_STALE, "the member belongs to another cluster now");
    }

    /* With one database, an equal head shows that the entries in between were no transactions. */
    if (rv != DUST_OK || head.is_shared || head.index <= f->progress.index ||
        !vid_equal(&head.id, &f->progress.log.head)) {
        return rv == DUST_AGAIN ? DUST_OK : rv;
    }
    f->progress.index = head.index;
    return follower_begin(f, e);
}
