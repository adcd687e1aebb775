/* Several databases cannot be held at one version. They are copied one after another, and the log then brings each of them to the
 * index of the last, as in a restore (tools/dust/archive/upload/copier.c).
 *
 * A first start pins up to PINS_MAX of them before it copies any. So the last index is known at once, and what is committed during
 * the copy is left for the follower to report. With more databases, beginning.h has to report a gap if there is such a commit.
 *
 * Invariant: when it commits, every copy is as its database was at one index, and nothing up to that index has been reported twice.
 *
 * Failure cases
 *   - A database is dropped meanwhile: it is left out, and the end moves to after the drop.
 *   - The log is compacted meanwhile, or this member cannot read a database: it fails, and is tried again.
 *   - The process ends: a first start begins again. Otherwise the store is as it was, because all is one transaction of it. */
#include "tools/dust/changes/feed/catch_up.h"

#include <poll.h>

#include "tools/dust/archive/upload/copy_start.h"
#include "vfs/paths/sync_names.h"
#include "vfs/util/clock.h"

#define READ_SIZE ((size_t)512 << 10)
#define COMMIT_EVERY 32u /* reads, in a first start */
#define WAIT_MS 10000u   /* for a database that has just woken up, or for the log */
#define LOOK_MS 10
#define PINS_MAX 64U /* each keeps a database awake, and takes descriptors */

_Static_assert(READ_SIZE <= LOG_RECORDS_MAX, "the pages are read into the buffer for records");

struct round {
    struct follower *f;
    const struct archiver_options *options;
    struct source_list list;
    struct ledger known; /* the accounts as consumers know them; only their ids and names count */
    uint64_t end;        /* no copy is newer than this index */

    struct beginning *beginning;
    struct pin {
        sqlite3 *db;
        struct pinned pinned;
        const char *name;
    } pins[PINS_MAX]; /* the databases that wait to be copied */
    size_t n_pins;
};

static int check_is_running(const struct round *r, struct err *e)
{
    return atomic_load(r->f->options->is_stopping) ? err_set(e, DUST_INTERRUPTED, "interrupted") : DUST_OK;
}

static int open_account(struct round *r, uint64_t id, struct account **a, struct shadow **s, struct err *e)
{
    *a = ledger_find(&r->f->ledger, id);
    *a = *a != NULL ? *a : ledger_open_account(&r->f->ledger, id);
    return *a != NULL ? follower_shadow(r->f, *a, s, e) : out_of_memory(e);
}

/* Records that a database's copy has the version `head`, as of `index`. The replay has to reach at least that index. */
static void keep_account(struct round *r, struct account *a, const struct vid *head, uint64_t index)
{
    a->head = *head;
    a->known_until = index;
    a->dropped_at = 0;
    a->has_content = ((const struct shadow *)a->data)->size != 0;
    r->end = index > r->end ? index : r->end;
}

/* Overwrites a shadow with the pages of the version that `db` has pinned. */
static int copy_pages(struct round *r, struct shadow *s, sqlite3 *db, const struct pinned *p, struct err *e)
{
    struct follower *f = r->f;
    uint32_t per_read = p->n_pages != 0 ? (uint32_t)(READ_SIZE / p->page_size) : 1;
    int rv = shadow_resize(s, (uint64_t)p->n_pages * p->page_size, e);

    for (uint64_t done = 0; rv == DUST_OK && done < p->n_pages; done += per_read) {
        uint32_t count = p->n_pages - done < per_read ? (uint32_t)(p->n_pages - done) : per_read;

        rv = check_is_running(r, e);
        if (rv == DUST_OK) {
            rv = r->options->api->read_pages(db, (uint32_t)done + 1, count, f->records.data, e);
        }
        if (rv == DUST_OK) {
            rv = shadow_write(s, done * p->page_size, f->records.data, (size_t)count * p->page_size, e);
        }

        /* A first start commits on the way, which bounds the store's transaction. The store has no progress yet, so an
         * interrupted start is discarded. */
        if (rv == DUST_OK && !follower_has_started(f) && done / per_read % COMMIT_EVERY == COMMIT_EVERY - 1) {
            rv = follower_commit(f, e);
            if (rv == DUST_OK) {
                rv = follower_begin(f, e);
            }
        }
    }
    return rv;
}

/* Copies a pinned database into its shadow, and closes the connection. */
static int copy_pinned(struct round *r, sqlite3 *db, const struct pinned *p, struct err *e)
{
    struct account *a;
    struct shadow *s;
    int rv = open_account(r, p->version.database, &a, &s, e);

    if (rv == DUST_OK) {
        rv = copy_pages(r, s, db, p, e);
    }
    if (rv == DUST_OK) {
        keep_account(r, a, &p->version.id, p->version.index);
    }
    sqlite3_close(db);
    return rv;
}

/* Extends the round to the member's present index. */
static int note_present(struct round *r, struct err *e)
{
    struct node_version head;
    int rv = r->options->api->head(r->f->member, &head, e);

    r->end = rv == DUST_OK && head.index > r->end ? head.index : r->end;
    return rv;
}

/* Handles the failure `rv` to copy a database. If it was dropped meanwhile, that is no failure, but the replay has to
 * include the drop. */
static int excuse_if_dropped(struct round *r, uint64_t id, const char *name, int rv, struct err *e)
{
    if (!r->f->store.has_failed && source_is_dropped(r->f->member, id)) {
        return note_present(r, e);
    }
    err_add(e, " (while copying %s)", name);
    return rv;
}

/* Adds a listed database to the pins, unless its copy needs no pages. */
static int pin_listed(struct round *r, const struct source_database *wanted, struct err *e)
{
    uint64_t until = clock_ms() + WAIT_MS;
    struct pinned pinned;
    struct account *a;
    struct shadow *s;
    sqlite3 *db;
    int rv = open_account(r, wanted->id, &a, &s, e);

    if (rv != DUST_OK) {
        return rv;
    }
    memcpy(a->name, wanted->name, sizeof a->name);

    /* No pages are needed if the database is empty or unchanged, or is a store of files, which the feed leaves out. */
    if (vid_none(&wanted->head) || vid_equal(&wanted->head, &a->head) || is_file_store(a->name)) {
        const struct vid head = vid_none(&wanted->head) ? chain_seed(&r->f->ledger.cluster, a->id) : wanted->head;

        keep_account(r, a, &head, vid_none(&wanted->head) ? 0 : wanted->index);
        return DUST_OK;
    }

    /* A database that has just woken up may not be readable yet. */
    for (;;) {
        rv = source_open_listed(r->options, r->f->member, &r->list, wanted, &db, &pinned, e);
        if (rv != DUST_AGAIN || clock_ms() >= until || check_is_running(r, NULL) != DUST_OK) {
            break;
        }
        if (source_is_dropped(r->f->member, wanted->id)) {
            break;
        }
        poll(NULL, 0, LOOK_MS);
    }
    if (rv != DUST_OK) {
        return excuse_if_dropped(r, wanted->id, wanted->name, rv, e);
    }
    r->pins[r->n_pins++] = (struct pin){db, pinned, wanted->name};
    r->end = pinned.version.index > r->end ? pinned.version.index : r->end;
    return DUST_OK;
}

/* Copies the pinned databases unless `rv` is a failure, and closes them all. */
static int copy_pins(struct round *r, int rv, struct err *e)
{
    if (rv == DUST_OK) {
        beginning_note_pins(r->beginning, r->f, r->end);
    }
    for (const struct pin *p = r->pins; p < r->pins + r->n_pins; p++) {
        if (rv != DUST_OK) {
            sqlite3_close(p->db);
            continue;
        }
        rv = copy_pinned(r, p->db, &p->pinned, e);
        if (rv != DUST_OK) {
            rv = excuse_if_dropped(r, p->pinned.version.database, p->name, rv, e);
        }
    }
    r->n_pins = 0;
    return rv;
}

/* Applies the log up to r->end, which brings all copies to the same index. */
static int replay(struct round *r, struct err *e)
{
    uint64_t until = clock_ms() + WAIT_MS;
    int rv = DUST_OK;

    while (rv == DUST_OK && r->f->progress.log.index < r->end) {
        size_t len = 0;

        rv = check_is_running(r, e);
        if (rv == DUST_OK) {
            rv = follower_read(r->f, r->end, &len, e);
        }

        /* The time limit counts only while nothing arrives. */
        if (len != 0) {
            until = clock_ms() + WAIT_MS;
        } else if (rv == DUST_OK && clock_ms() > until) {
            rv = err_set(e, DUST_AGAIN, "the member has not caught up with its log yet");
        } else if (rv == DUST_OK) {
            poll(NULL, 0, LOOK_MS);
        }
    }
    return rv;
}

static int copy_all(struct round *r, struct err *e)
{
    size_t at_once = follower_has_started(r->f) ? 1 : PINS_MAX; /* a merged event has every change anyway */
    int rv = note_present(r, e);

    for (size_t i = 0; rv == DUST_OK && i < r->list.n; i++) {
        rv = pin_listed(r, &r->list.at[i], e);
        if (r->n_pins == at_once) {
            rv = copy_pins(r, rv, e);
        }
    }
    rv = copy_pins(r, rv, e);
    return rv == DUST_OK ? replay(r, e) : rv;
}

/* As copy_start_take, but waits for a member that is still applying its log. The next attempt would come a second later,
 * and a first start would have missed the commits of that second. */
static int take_start(struct round *r, sqlite3 **db, struct pinned *pinned, struct err *e)
{
    uint64_t until = clock_ms() + WAIT_MS;
    int rv = copy_start_take(r->options, db, pinned, &r->list, e);

    while (rv == DUST_AGAIN && clock_ms() < until && check_is_running(r, NULL) == DUST_OK) {
        source_list_free(&r->list);
        poll(NULL, 0, LOOK_MS);
        rv = copy_start_take(r->options, db, pinned, &r->list, e);
    }
    return rv;
}

/* Brings every copy to one index of the log, and sets r->end to that. */
static int copy(struct round *r, struct err *e)
{
    struct follower *f = r->f;
    struct pinned pinned;
    sqlite3 *db;
    int rv = DUST_OK;

    for (struct account *a = f->ledger.at; rv == DUST_OK && a < f->ledger.at + f->ledger.n; a++) {
        struct account *known = ledger_open_account(&r->known, a->id);

        if (known == NULL) {
            return out_of_memory(e);
        }

        /* Keep the name that consumers know, so that merge can report a rename. */
        memcpy(known->name, a->name, sizeof known->name);

        /* Every account counts as dropped until its database has been found. */
        a->dropped_at = UINT64_MAX;
        a->stream = (struct stream){.next_chunk = 0};
        rv = shadow_drop_chunks(a->data, e);
    }
    if (rv == DUST_OK) {
        rv = take_start(r, &db, &pinned, e);
    }
    if (rv != DUST_OK) {
        return rv;
    }
    r->end = pinned.version.index;
    atomic_store(f->options->needs_after, r->end);

    /* A member with one database has given a pinned connection, and one with several a list. */
    f->progress.log = db != NULL ? (struct log_cursor){.index = r->end, .head = pinned.version.id}
                                 : (struct log_cursor){.index = r->end, .is_shared = true};
    if (db == NULL) {
        return copy_all(r, e);
    }
    beginning_note_pins(r->beginning, f, r->end);
    return copy_pinned(r, db, &pinned, e);
}

/* Completes a first start: prepares each copy for the decoder, and has the feed begin. */
static int start(struct follower *f, struct beginning *beginning, struct err *e)
{
    int rv = DUST_OK;

    for (struct account *a = f->ledger.at; rv == DUST_OK && a < f->ledger.at + f->ledger.n; a++) {
        if (a->dropped_at != 0) {
            rv = follower_report_drop(f, a, e);
        } else if ((rv = shadow_settle(a->data, e)) == DUST_OK) {
            rv = shadow_scan(a->data, f->decoder, e);

            /* A database that cannot be decoded is left for its first transaction to report. */
            if (rv == DUST_CORRUPT && !f->store.has_failed) {
                rv = DUST_OK;
            }
            tracked_db_release(&((struct shadow *)a->data)->tracked);
        }
    }
    return rv == DUST_OK ? beginning_complete(beginning, f, e) : rv;
}

static const char *known_name(const struct round *r, const struct account *a)
{
    const struct account *known = ledger_find(&r->known, a->id);

    return known != NULL ? known->name : a->name;
}

/* Writes one event with everything that has changed after the index `since`. */
static int merge(const struct round *r, uint64_t since, struct err *e)
{
    struct follower *f = r->f;
    struct account *end = f->ledger.at + f->ledger.n;
    int rv;

    /* The random version tells the parts of this event from those of another member's. */
    events_begin(
        &f->events, &(struct event_head){f->progress.index, randombytes_random() | 1, 0, 0, true, since, false});
    rv = events_choose_database(&f->events, f->root.first, true, e);

    /* Drops come first, then renames, then rows, so that a name is free before it is used again. */
    for (struct account *a = f->ledger.at; rv == DUST_OK && a < end; a++) {
        if (a->dropped_at != 0) {
            memmove(a->name, known_name(r, a), sizeof a->name);
            rv = follower_report_drop(f, a, e);
        }
    }
    for (struct account *a = f->ledger.at; rv == DUST_OK && a < end; a++) {
        if (a->id != 0 && a->dropped_at == 0 && strcmp(known_name(r, a), a->name) != 0) {
            rv = follower_report_rename(f, a, known_name(r, a), e);
        }
    }
    for (struct account *a = f->ledger.at; rv == DUST_OK && a < end; a++) {
        rv = a->dropped_at == 0 && !is_file_store(a->name) ? follower_report_changes(f, a, e) : DUST_OK;
    }
    return rv == DUST_OK ? events_end(&f->events, e) : rv;
}

/* Brings the feed's copies up to date from the databases themselves, at a first start or when the log has been
 * compacted. */
int catch_up(struct follower *f, struct beginning *beginning, struct err *e)
{
    struct round r = {.f = f, .options = &f->options->member, .beginning = beginning};
    uint64_t since = f->progress.index;
    int rv = follower_begin(f, e);

    f->is_catching_up = true;
    if (rv == DUST_OK) {
        rv = copy(&r, e);
    }
    f->is_catching_up = false;
    f->progress.index = r.end;

    /* A merged event needs an index after those that consumers have had. */
    if (rv == DUST_OK && follower_has_started(f) && r.end <= since) {
        rv = err_set(e, DUST_AGAIN, "the member has not caught up with its log yet");
    }
    if (rv == DUST_OK) {
        rv = follower_has_started(f) ? merge(&r, since, e) : start(f, beginning, e);
    }
    source_list_free(&r.list);
    ledger_free(&r.known);
    follower_forget_dropped(f);
    return rv == DUST_OK ? follower_commit(f, e) : rv;
}
