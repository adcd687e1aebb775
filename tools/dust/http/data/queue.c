#include "tools/dust/http/data/queue.h"

#include <assert.h>
#include <poll.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "ext/util/leaving.h"
#include "tools/dust/http/data/writer.h"
#include "tools/dust/http/util/keywords.h"
#include "vfs/util/clock.h"

#define BATCH_REQUESTS 128u /* so many are written at once, without BATCH_DELAY_MS */
#define BATCH_DELAY_MS 50u
#define ROOM_WAIT_MS 250u /* a full queue is usually one commit away from having room */
#define STOP_MS 5000u     /* after which a stopping server no longer retries */
#define SESSION_RETRY_MS 100

/* On the stack of a request that waits. */
struct waiter {
    struct queue_receipt *receipt;
    bool done;
};

struct entry {
    struct entry *next;
    struct body body;
    uint64_t sequence_number, statement_ms, added_ms;
    bool transaction, may_share;
    struct waiter *waiter; /* NULL if nobody waits, or no longer */
};

struct queue {
    struct server *server;
    struct http_database *served;
    pthread_t thread;
    bool joined;
    _Atomic uint64_t deadline_ms, last_written;
    pthread_mutex_t mutex; /* for all below, and for the entries' `next` and `waiter` */
    pthread_cond_t added, written;
    struct entry *first, *last; /* a batch stays in the list until it is written */
    unsigned length, waiters;
    size_t bytes;
    bool stopped;
    int leave_blocker; /* postpones a leave while there are entries; otherwise -1 */
};

/* The first `length` entries. */
struct batch {
    unsigned length;
    struct item *items; /* a copy of all theirs; NULL if it is one entry */
    size_t n_items;
};

/* ---- the thread ---- */

/* Chooses the entries at the head of the queue that can share a transaction, and joins their items. The mutex is
 * held. */
static struct batch take_batch(const struct queue *q)
{
    const struct entry *first = q->first, *e = first;
    struct batch b = {0};
    struct item *next;

    for (; e != NULL && e->may_share && e->statement_ms == first->statement_ms; e = e->next) {
        b.length++;
        b.n_items += e->body.n_items;
    }
    next = b.items = b.length > 1 ? calloc(b.n_items + 1, sizeof *b.items) : NULL;

    /* The first entry goes alone if it cannot share, if no other can join it, or if memory has run out. */
    if (next == NULL) {
        return (struct batch){.length = 1, .n_items = first->body.n_items};
    }
    for (; first != e; first = first->next) {
        next = mempcpy(next, first->body.items, first->body.n_items * sizeof *next);
    }
    return b;
}

/* Runs a batch to its commit, and drops the results. A failure is left in job->error. */
static void write_batch(struct queue *q, struct write_job *job)
{
    struct output dropped = {0};
    struct session *session;

    /* These requests have been accepted, so keep trying until the database is gone or a stop's time is up. */
    while ((session = session_take_for_server(q->served, SESSION_WRITE, LEVEL_CURRENT, job->error)) == NULL) {
        if (clock_ms() >= atomic_load(&q->deadline_ms) || http_database_is_gone(q->served->path, q->served->id)) {
            return;
        }
        poll(NULL, 0, SESSION_RETRY_MS);
    }
    job->error[0] = '\0';
    job->patience =
        (struct patience){.server = q->server, .session = session, .deadline_ms = &q->deadline_ms, .queued = true};
    job->out = &dropped;
    writer_run(job);
    job->out = NULL;
    output_free(&dropped);
    session_give(session);
}

static void allow_leave_if_empty(struct queue *q)
{
    if (q->length == 0) {
        leaving_lower(q->leave_blocker);
        q->leave_blocker = -1;
    }
}

/* Removes the first `length` entries, and gives `error` to the requests that wait for them. The mutex is held. */
static void remove_batch(struct queue *q, unsigned length, const char *error)
{
    for (unsigned i = 0; i < length && q->first != NULL; i++) {
        struct entry *e = q->first;

        if (e->waiter != NULL) {
            snprintf(e->waiter->receipt->error, HTTP_ERROR_MAX, "%s", error);
            e->waiter->done = true;
            q->waiters--;
        }
        if (error[0] == '\0') {
            atomic_store(&q->last_written, e->sequence_number);
        }

        /* What fails during a stop stays counted as unwritten, so that the command reports it. */
        if (error[0] == '\0' || !atomic_load(&q->server->stopping)) {
            atomic_fetch_sub(q->server->options.unwritten, 1);
        }
        q->first = e->next;
        assert(q->length > 0 && q->bytes >= e->body.memory);
        q->length--;
        q->bytes -= e->body.memory;
        body_free(&e->body);
        free(e);
    }
    allow_leave_if_empty(q);
    pthread_cond_broadcast(&q->written);
}

/* Sleeps until a batch is due: it is full or old enough, a client waits for it, or the queue is stopped. Returns false
 * once the queue is stopped and empty. */
static bool await_batch(struct queue *q)
{
    while (!q->stopped && q->waiters == 0 && q->length < BATCH_REQUESTS) {
        uint64_t waited_ms = q->first != NULL ? clock_ms() - q->first->added_ms : 0;
        struct timespec until;

        if (waited_ms >= BATCH_DELAY_MS) {
            break;
        }
        until = deadline_in_ms((uint32_t)(BATCH_DELAY_MS - waited_ms));
        if (q->first != NULL) {
            pthread_cond_timedwait(&q->added, &q->mutex, &until);
        } else {
            pthread_cond_wait(&q->added, &q->mutex);
        }
    }
    return q->first != NULL;
}

/* The queue's thread: writes one batch after another, until the queue is stopped and empty. */
static void *run(void *arg)
{
    struct queue *q = arg;

    pthread_mutex_lock(&q->mutex);
    while (await_batch(q)) {
        struct batch b = take_batch(q);
        struct write_job job = {.items = b.items != NULL ? b.items : q->first->body.items,
            .n_items = b.n_items,
            .n_requests = b.length,
            .statement_ms = q->first->statement_ms,
            .transaction = q->first->transaction};

        /* Only this thread removes entries, so the batch stays valid while requests append more. */
        pthread_mutex_unlock(&q->mutex);
        write_batch(q, &job);
        free(b.items);
        pthread_mutex_lock(&q->mutex);
        if (job.error[0] != '\0') {
            /* Once a stop's time is up, the rest of the queue fails with this batch. */
            b.length = clock_ms() >= atomic_load(&q->deadline_ms) ? q->length : b.length;
            server_log(q->server, "warning: %u queued requests may not have been written: %s", b.length, job.error);
        }
        remove_batch(q, b.length, job.error);
    }
    pthread_mutex_unlock(&q->mutex);
    return NULL;
}

/* ---- for the server ---- */

/* Creates a database's queue, and starts the thread that writes it. */
struct queue *queue_new(struct http_database *d)
{
    struct queue *q = calloc(1, sizeof *q);

    if (q == NULL) {
        return NULL;
    }
    q->server = d->server;
    q->served = d;
    q->leave_blocker = -1;
    q->deadline_ms = UINT64_MAX;

    /* An added database may have had a queue before, so the numbers given out so far count as written. */
    q->last_written = d->id != 0 ? atomic_load(&d->server->data.sequence_number) : 0;
    pthread_mutex_init(&q->mutex, NULL);
    cond_init_monotonic(&q->added);
    cond_init_monotonic(&q->written);
    if (pthread_create(&q->thread, NULL, run, q) != 0) {
        queue_free(q);
        return NULL;
    }
    return q;
}

void queue_begin_stop(struct queue *q)
{
    if (q != NULL && atomic_load(&q->deadline_ms) == UINT64_MAX) {
        atomic_store(&q->deadline_ms, clock_ms() + STOP_MS);
        pthread_mutex_lock(&q->mutex);
        q->stopped = true;
        if (q->length > 0) {
            server_log(q->server, "writing %u queued requests; they are lost if there is no leader", q->length);
        }
        pthread_cond_signal(&q->added);
        pthread_mutex_unlock(&q->mutex);
    }
}

void queue_stop(struct queue *q)
{
    queue_begin_stop(q);
    if (q != NULL && !q->joined) {
        pthread_join(q->thread, NULL);
        q->joined = true;
    }
}

void queue_free(struct queue *q)
{
    if (q != NULL) {
        pthread_cond_destroy(&q->added);
        pthread_cond_destroy(&q->written);
        pthread_mutex_destroy(&q->mutex);
        free(q);
    }
}

uint64_t queue_last_written(struct queue *q)
{
    return q != NULL ? atomic_load(&q->last_written) : 0;
}

unsigned queue_length(struct queue *q)
{
    unsigned length = 0;

    if (q != NULL) {
        pthread_mutex_lock(&q->mutex);
        length = q->length;
        pthread_mutex_unlock(&q->mutex);
    }
    return length;
}

/* ---- for requests ---- */

static bool has_room(const struct queue *q, const struct body *body)
{
    return q->length == 0 || (q->length < QUEUE_REQUESTS_MAX && q->bytes + body->memory <= QUEUE_BYTES_MAX);
}

/* Keeps the member from leaving its cluster while the queue has entries. Returns false if it is leaving already. */
static bool postpone_leave(struct queue *q)
{
    if (q->leave_blocker < 0) {
        q->leave_blocker = leaving_raise(q->server->dir, LEAVING_POSTPONED);
    }
    if (leaving_sees(q->leave_blocker, LEAVING_UNDER_WAY)) {
        allow_leave_if_empty(q);
        return false;
    }
    return true;
}

/* Decides whether the body has more than one statement, and so needs a transaction that it asks for. Some clients ask
 * for a transaction with every request, and single statements should still be batched. */
static bool has_several_statements(const struct body *body)
{
    const char *semicolon = body->n_items == 1 ? strchr(body->items[0].sql, ';') : NULL;

    return body->n_items > 1 || (semicolon != NULL && *sql_skip_blanks(semicolon) != '\0');
}

static void append(struct queue *q, struct entry *e)
{
    e->sequence_number = atomic_fetch_add(&q->server->data.sequence_number, 1) + 1;
    e->added_ms = clock_ms();
    *(q->first != NULL ? &q->last->next : &q->first) = e;
    q->last = e;
    q->length++;
    atomic_fetch_add(q->server->options.unwritten, 1);
    q->bytes += e->body.memory;
    assert(q->length <= QUEUE_REQUESTS_MAX && (q->length == 1 || q->bytes <= QUEUE_BYTES_MAX));

    /* The thread has to be woken only to start its delay, and when the batch is full. */
    if (q->length == 1 || q->length == BATCH_REQUESTS) {
        pthread_cond_signal(&q->added);
    }
}

/* Waits for at most `ms` until the entry has been written. The mutex is held. */
static enum queue_answer await_written(struct queue *q, struct entry *e, uint64_t ms, struct queue_receipt *receipt)
{
    struct timespec until = deadline_in_ms(ms < UINT32_MAX ? (uint32_t)ms : UINT32_MAX);
    struct waiter waiter = {.receipt = receipt};

    /* With a waiter, the thread writes at once instead of collecting a batch. */
    e->waiter = &waiter;
    q->waiters++;
    pthread_cond_signal(&q->added);
    while (!waiter.done && pthread_cond_timedwait(&q->written, &q->mutex, &until) == 0) {
    }
    if (!waiter.done) {
        /* The entry stays in the queue, and must not point to this stack any longer. */
        e->waiter = NULL;
        q->waiters--;
        return QUEUE_TIMED_OUT;
    }
    /* NOLINTNEXTLINE(clang-analyzer-core.StackAddressEscape): with `done` set, the entry has been freed */
    return receipt->error[0] != '\0' ? QUEUE_FAILED : QUEUE_ACCEPTED;
}

/* Appends a request to the queue, waiting briefly for room, and then for its commit if the client asks for that. */
enum queue_answer queue_add(
    struct queue *q, struct body *body, struct queue_options options, struct queue_receipt *receipt)
{
    struct timespec until = deadline_in_ms(ROOM_WAIT_MS);
    struct entry *e = malloc(sizeof *e);
    enum queue_answer answer;

    if (e == NULL) {
        return QUEUE_FULL;
    }
    *e = (struct entry){.body = *body, .statement_ms = options.statement_ms};

    /* A single statement is atomic anyway, so it needs no transaction of its own and can share one. */
    e->transaction = options.transaction && has_several_statements(body);
    e->may_share = !e->transaction && body_is_all(body, SQL_ROWS);
    receipt->error[0] = '\0';
    pthread_mutex_lock(&q->mutex);
    while (!q->stopped && !has_room(q, body) && pthread_cond_timedwait(&q->written, &q->mutex, &until) == 0) {
    }
    if (q->stopped || !has_room(q, body)) {
        answer = q->stopped ? QUEUE_STOPPED : QUEUE_FULL;
        free(e);
    } else if (!postpone_leave(q)) {
        answer = QUEUE_STOPPED;
        free(e);
    } else {
        *body = (struct body){0};
        append(q, e);
        receipt->sequence_number = e->sequence_number;
        answer = options.wait_ms != 0 ? await_written(q, e, options.wait_ms, receipt) : QUEUE_ACCEPTED;
    }
    pthread_mutex_unlock(&q->mutex);
    return answer;
}
