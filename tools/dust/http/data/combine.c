#include "tools/dust/http/data/combine.h"

#include <assert.h>
#include <pthread.h>

#include "tools/dust/http/data/writer.h"
#include "tools/dust/http/sql/patience.h"
#include "tools/dust/http/sql/script.h"
#include "vfs/util/clock.h"

#define RUNNING_MAX 2u /* one can be made while the other commits */
#define WAIT_MS 20u
#define LOCK_MS 100
#define STATEMENTS_MS 100u

enum state { WAITING, LEADING, TAKEN, DONE };

struct waiting_insert {
    struct insert *insert;
    enum state state;
    enum combined result;
    struct change_counts counts; /* after its row was inserted */
    pthread_cond_t changed;
    struct waiting_insert *next;
};

/* For the `struct combining` of every database. While one has waiters, its `running` is at the maximum. */
static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;

/* ---- the transaction ---- */

/* Runs one request's INSERT in the shared transaction. Returns true only if it has inserted exactly one row. */
static bool insert_row(struct session *session, struct waiting_insert *w)
{
    struct script script = script_start(w->insert->item);
    char error[HTTP_ERROR_MAX];
    sqlite3_stmt *stmt;

    if (w->insert->is_of_stream) {
        change_counter_set(session_counter(session), w->insert->counts);
    }
    if (script_next(&script, session, &stmt, error) != SQLITE_OK) {
        return false;
    }

    /* A shared transaction cannot answer for further statements or for returned rows. */
    if (stmt == NULL || !script_done(&script) || sqlite3_column_count(stmt) != 0 || sqlite3_step(stmt) != SQLITE_DONE) {
        sqlite3_finalize(stmt);
        return false;
    }
    session_keep(session, stmt);
    w->counts = change_counter_get(session_counter(session));
    return sqlite3_changes64(session_db(session)) == 1 && !session_has_broken_key(session);
}

/* Commits the shared transaction, and returns what has become of its requests. */
static enum combined commit(struct server *server, struct session *session)
{
    _Atomic uint64_t deadline_ms = clock_ms() + PATIENCE_MS;
    struct patience patience = {.server = server, .session = session, .deadline_ms = &deadline_ms};
    sqlite3 *db = session_db(session);
    enum outcome outcome;

    if (sqlite3_exec(db, "COMMIT", NULL, NULL, NULL) == SQLITE_OK) {
        return COMBINED_COMMITTED;
    }
    if (sqlite3_extended_errcode(db) != SQLITE_IOERR_COMMIT_ATOMIC) {
        return COMBINED_ALONE;
    }

    /* The outcome is unknown. It has to be found out, because the requests may run again only if it has aborted. */
    if (!sqlite3_get_autocommit(db)) {
        sqlite3_exec(db, "ROLLBACK", NULL, NULL, NULL);
    }
    outcome = patience_outcome(&patience);
    return outcome == OUTCOME_COMMITTED ? COMBINED_COMMITTED
           : outcome == OUTCOME_ABORTED ? COMBINED_ALONE
                                        : COMBINED_LOST;
}

static unsigned count_waiters(const struct waiting_insert *w)
{
    unsigned n = 0;

    for (; w != NULL; w = w->next) {
        n++;
    }
    return n;
}

/* Inserts the rows of all waiting requests in one transaction, or none of them. */
static enum combined insert_all(struct http_database *d, struct waiting_insert *all)
{
    struct server *server = d->server;
    char error[HTTP_ERROR_MAX];
    enum session_kind kind = all->insert->is_of_stream ? SESSION_STREAM : SESSION_WRITE;
    struct session *session = session_take_for_server(d, kind, LEVEL_CURRENT, error);
    enum combined result = COMBINED_ALONE;
    sqlite3 *db;
    bool good;

    if (session == NULL) {
        return COMBINED_ALONE;
    }
    db = session_db(session);
    sqlite3_set_last_insert_rowid(db, atomic_load(&d->last_insert_id));

    /* The limits are short, because one slow statement holds up all requests. After a failure, each runs alone with its
     * own. */
    sqlite3_busy_timeout(db, LOCK_MS);
    good = !member_lost_leader(server, session) && sqlite3_exec(db, "BEGIN IMMEDIATE", NULL, NULL, NULL) == SQLITE_OK;
    if (good) {
        writer_mark_batch(db, count_waiters(all));
    }
    session_limit(session, server->options.statement_ms < STATEMENTS_MS ? server->options.statement_ms : STATEMENTS_MS);
    for (struct waiting_insert *w = all; good && w != NULL; w = w->next) {
        good = insert_row(session, w);
    }
    session_limit(session, 0);
    if (good) {
        result = commit(server, session);
    }
    if (result == COMBINED_COMMITTED && kind == SESSION_WRITE) {
        atomic_store(&d->last_insert_id, sqlite3_last_insert_rowid(db));
        atomic_store(&d->rows_affected, 1);
    }
    sqlite3_busy_timeout(db, (int)server->options.statement_ms);

    /* This also rolls back a transaction that has not committed. */
    session_give(session);
    return result;
}

/* ---- the waiters; all under the mutex ---- */

static struct combining *combining_of(struct http_database *d, const struct insert *insert)
{
    return insert->is_of_stream ? &d->combining_of_streams : &d->combining;
}

static void leave_list(struct combining *c, const struct waiting_insert *w)
{
    struct waiting_insert **link = &c->first, *previous = NULL;

    while (*link != NULL && *link != w) {
        previous = *link;
        link = &previous->next;
    }
    *link = w->next;
    c->last = *link == NULL ? previous : c->last;
}

/* Gives the room of a finished insert to the first waiter, which takes all the others along. */
static void pass_room_on(struct combining *c)
{
    if (c->first == NULL) {
        c->running--;
        return;
    }
    assert(c->running == RUNNING_MAX);
    for (struct waiting_insert *w = c->first; w != NULL; w = w->next) {
        w->state = w == c->first ? LEADING : TAKEN;
    }
    pthread_cond_signal(&c->first->changed);
    c->first = NULL;
}

/* Waits until this request leads, another has inserted for it, or WAIT_MS have passed. */
static void wait_in_list(struct combining *c, struct waiting_insert *w)
{
    struct timespec until = deadline_in_ms(WAIT_MS);

    *(c->first != NULL ? &c->last->next : &c->first) = w;
    c->last = w;
    while (w->state == WAITING && pthread_cond_timedwait(&w->changed, &mutex, &until) == 0) {
    }
    if (w->state == WAITING) {
        leave_list(c, w);
    }

    /* The leading request is using `w` and its item, so this wait has no time limit. */
    while (w->state == TAKEN) {
        pthread_cond_wait(&w->changed, &mutex);
    }
}

/* Inserts for the leading request and those that it has taken, and wakes them. Releases the mutex while it inserts. */
static void lead(struct http_database *d, struct waiting_insert *leader)
{
    /* A single request keeps the room, and runs alone. */
    if (leader->next == NULL) {
        leader->insert->has_room = true;
        return;
    }
    pthread_mutex_unlock(&mutex);
    leader->result = insert_all(d, leader);
    pthread_mutex_lock(&mutex);
    pass_room_on(combining_of(d, leader->insert));
    for (struct waiting_insert *w = leader->next; w != NULL; w = w->next) {
        w->result = leader->result;
        w->state = DONE;
        pthread_cond_signal(&w->changed);
    }
}

/* Lets an insert run alone if there is room. Otherwise it waits to be combined with others, perhaps as their leader. */
enum combined combine_begin(struct http_database *d, struct insert *insert)
{
    struct waiting_insert w = {.insert = insert, .state = WAITING, .result = COMBINED_ALONE};
    struct combining *c = combining_of(d, insert);

    cond_init_monotonic(&w.changed);
    pthread_mutex_lock(&mutex);
    insert->has_room = c->running < RUNNING_MAX;
    if (insert->has_room) {
        c->running++;
    } else {
        wait_in_list(c, &w);
    }
    if (w.state == LEADING) {
        lead(d, &w);
    }
    pthread_mutex_unlock(&mutex);
    pthread_cond_destroy(&w.changed);
    if (w.result == COMBINED_COMMITTED) {
        insert->counts = w.counts;
    }
    /* NOLINTNEXTLINE(clang-analyzer-core.StackAddressEscape): whoever ends the wait takes `w` off the list */
    return w.result;
}

void combine_end(struct http_database *d, const struct insert *insert)
{
    if (insert->has_room) {
        pthread_mutex_lock(&mutex);
        pass_room_on(combining_of(d, insert));
        pthread_mutex_unlock(&mutex);
    }
}
