#include "tools/dust/http/databases/database_pool.h"

#include <assert.h>
#include <poll.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/resource.h>

#include "tools/dust/http/core/params.h"
#include "tools/dust/http/core/reply.h"
#include "tools/dust/http/data/queue.h"
#include "tools/dust/http/databases/lookup.h"
#include "tools/dust/http/sql/member.h"
#include "vfs/util/clock.h"

#define IDLE_MS 2000u
#define FILE_WAIT_MS 2000u
#define ROOM_WAIT_MS 10000u
#define LINE_POLL_MS 100u
#define POLL_MS 5 /* nothing signals that a place has become idle */
#define OPEN_LEAST 4u
#define OPEN_MOST 256u /* each has a thread for its queue, and SQLite's caches */

struct place {
    struct http_database served; /* first, so that a request's pointer leads here */
    struct place *next;
    unsigned requests;
    uint64_t used_ms;
    bool forgotten; /* no further request gets it */
    char name[DATABASE_NAME_MAX + 1], path[PATH_MAX];
};

/* On the stack of a request that waits for room. */
struct turn {
    struct turn *next;
};

struct database_pool {
    struct server *server;
    unsigned open_max;
    pthread_mutex_t mutex; /* for all below, and for each place's `next`, `requests`, `used_ms` and `forgotten` */
    struct place *places;
    struct turn *line;
    pthread_cond_t moved;                   /* a request has left the line */
    unsigned open;                          /* the places in the list, and those that are being closed */
    char first_name[DATABASE_NAME_MAX + 1]; /* "" until a request has used it */
    bool stopped;                           /* the list no longer changes */
};

/* ---- a place ---- */

static void place_free(struct place *p)
{
    queue_stop(p->served.queue);
    queue_free(p->served.queue);
    sessions_free(p->served.sessions);
    free(p);
}

/* Creates the place for a database, with its own sessions and queue. Returns NULL if memory or threads have run out. */
static struct place *place_new(struct server *server, const char *name, const struct found *found)
{
    struct place *p = calloc(1, sizeof *p);

    if (p == NULL) {
        return NULL;
    }
    snprintf(p->name, sizeof p->name, "%s", name);
    memcpy(p->path, found->path, sizeof p->path);
    p->served = (struct http_database){.server = server, .id = found->id, .path = p->path};
    p->served.sessions = sessions_new(&p->served);
    p->served.queue = p->served.sessions != NULL ? queue_new(&p->served) : NULL;
    if (p->served.queue == NULL) {
        place_free(p);
        return NULL;
    }
    return p;
}

/* Decides whether nothing uses the database. Only a request or the queue can take a session, so an idle place stays
 * idle while the mutex is held. */
static bool is_idle(const struct place *p)
{
    return p->requests == 0 && queue_length(p->served.queue) == 0 && !sessions_are_in_use(p->served.sessions);
}

/* ---- the list; all under the mutex ---- */

/* Closes the place that has been idle longest, if that is at least `idle_ms`. It releases the mutex meanwhile. */
static bool close_oldest(struct database_pool *all, uint64_t idle_ms)
{
    struct place **oldest = NULL, *p;
    uint64_t now = clock_ms();

    for (struct place **link = &all->places; !all->stopped && *link != NULL; link = &(*link)->next) {
        p = *link;
        if ((p->forgotten || now - p->used_ms >= idle_ms) && (oldest == NULL || p->used_ms <= (*oldest)->used_ms) &&
            is_idle(p)) {
            oldest = link;
        }
    }
    if (oldest == NULL) {
        return false;
    }
    p = *oldest;
    *oldest = p->next;

    /* Closing joins the queue's thread, which must not hold up other requests. The place counts as open until it is
     * done. */
    pthread_mutex_unlock(&all->mutex);
    place_free(p);
    pthread_mutex_lock(&all->mutex);
    all->open--;
    return true;
}

/* Finds the place with this id and name. A database that has been renamed gets another place. */
static struct place *find_place(const struct database_pool *all, uint64_t id, const char *name)
{
    struct place *p = all->places;

    while (p != NULL && (p->served.id != id || strcmp(p->name, name) != 0)) {
        p = p->next;
    }
    return p;
}

/* Waits until the database has a place, there is room for one, or the pool is stopped. Returns false after
 * ROOM_WAIT_MS. Requests get room in the order of their arrival. */
static bool await_room(struct database_pool *all, uint64_t id, const char *name)
{
    uint64_t until = clock_ms() + ROOM_WAIT_MS;
    struct turn turn = {0}, **link = &all->line;
    bool over;

    while (*link != NULL) {
        link = &(*link)->next;
    }
    *link = &turn;
    for (;;) {
        over = find_place(all, id, name) != NULL || all->stopped || (all->line == &turn && all->open < all->open_max);
        if (over || clock_ms() >= until) {
            break;
        }

        /* Only the first in line makes room, by closing an idle database. */
        if (all->line != &turn || !close_oldest(all, 0)) {
            struct timespec next_look = deadline_in_ms(all->line == &turn ? POLL_MS : LINE_POLL_MS);

            pthread_cond_timedwait(&all->moved, &all->mutex, &next_look);
        }
    }
    for (link = &all->line; *link != NULL && *link != &turn; link = &(*link)->next) {
    }
    *link = turn.next;
    pthread_cond_broadcast(&all->moved);
    return over; /* NOLINT(clang-analyzer-core.StackAddressEscape): `turn` has just been taken off the list */
}

/* Returns the place for this database, which is new if there was none. NULL: see `why`. */
static struct place *find_or_add(
    struct database_pool *all, const char *name, const struct found *found, const char **why)
{
    struct place *p;

    if (!await_room(all, found->id, name)) {
        *why = "too many databases are in use at once. Retry later, or start the server with a higher limit on open "
               "files (ulimit -n)";
        return NULL;
    }
    p = find_place(all, found->id, name);
    *why = all->stopped ? NOT_READY : "cannot open the database: memory or threads have run out";
    if (p == NULL && !all->stopped && (p = place_new(all->server, name, found)) != NULL) {
        p->next = all->places;
        all->places = p;
        all->open++;
        assert(all->open <= all->open_max);
    }
    return p;
}

/* ---- for requests ---- */

/* Returns the database of this name if it is open already, and counts the request as using it. Otherwise it returns
 * NULL. */
static struct http_database *take_known(struct database_pool *all, const char *name)
{
    struct http_database *d = NULL;

    pthread_mutex_lock(&all->mutex);
    if (strcmp(name, all->first_name) == 0) {
        d = &all->server->first;
    }
    for (struct place *p = all->places; d == NULL && p != NULL; p = p->next) {
        if (!p->forgotten && strcmp(p->name, name) == 0) {
            p->requests++;
            d = &p->served;
        }
    }
    pthread_mutex_unlock(&all->mutex);
    return d;
}

/* Gives the request the database that was looked up, and opens it if necessary. Returns false after a reply. */
static bool take_found(struct http_request *r, const struct found *found)
{
    struct database_pool *all = r->server->database_pool;
    const char *why = NULL;
    struct place *p = NULL;

    pthread_mutex_lock(&all->mutex);

    /* The first database needs no place, and r->served has it already. Its name is kept to save the next lookup. */
    if (found->id == 0) {
        snprintf(all->first_name, sizeof all->first_name, "%s", r->database);
    } else if ((p = find_or_add(all, r->database, found, &why)) != NULL) {
        p->requests++;
        p->forgotten = false;
        r->served = &p->served;
    }
    pthread_mutex_unlock(&all->mutex);
    if (found->id != 0 && p == NULL) {
        reply_error(r, 503, "%s", why);
    }
    return r->status == 0;
}

static bool accepts_stale(const struct http_request *r)
{
    const char *level = param_text(r, "level");

    return param_flag(r, "noleader") || (level != NULL && strcasecmp(level, "none") == 0);
}

static bool is_broken(const struct found *found)
{
    return found->id != 0 && (strcmp(found->state, "blocked") == 0 || strcmp(found->state, "paused") == 0 ||
                                 strcmp(found->state, "failed") == 0);
}

/* Finds the request's database among the member's, and waits briefly until it can be used. Returns false after a
 * reply. */
static bool look_up(struct http_request *r, struct found *found)
{
    uint64_t until;

    if (!lookup_here(r, found)) {
        return false;
    }

    /* The client may just have created it on another member, so catch up before calling a name unknown. */
    if (!found->exists && !accepts_stale(r) && !lookup_confirmed(r, found)) {
        return false;
    }

    /* A new database's file appears here a moment after its name. */
    until = clock_ms() + FILE_WAIT_MS;
    while (found->exists && !is_broken(found) &&
           (strcmp(found->state, "importing") == 0 || http_database_is_gone(found->path, found->id))) {
        if (clock_ms() >= until || atomic_load(&r->server->stopping)) {
            reply_error(r, 503,
                "the database \"%s\" has no content on this member yet. Retry later. If its creation was interrupted, "
                "repeat that",
                r->database);
            return false;
        }
        poll(NULL, 0, POLL_MS);
        if (!lookup_here(r, found)) {
            return false;
        }
    }
    if (!found->exists) {
        lookup_reply_unknown(r);
    } else if (is_broken(found)) {
        reply_error(r, 503, "the database \"%s\" is %s on this member: %s", r->database, found->state, found->error);
    }
    return r->status == 0;
}

/* Gives the request the added database that it names: one that is open already, or else one that is looked up. */
bool database_pool_take(struct http_request *r)
{
    struct http_database *known = take_known(r->server->database_pool, r->database);
    struct found found;

    if (known != NULL) {
        r->served = known;
        if (!http_database_is_gone(known->path, known->id)) {
            return true;
        }

        /* It has been dropped or renamed since it was opened, and the name may belong to another database now. */
        database_pool_forget(r->server->database_pool, known->id);
        database_pool_give(r);
    }
    return look_up(r, &found) && take_found(r, &found);
}

void database_pool_give(struct http_request *r)
{
    struct database_pool *all = r->server->database_pool;

    if (r->served != &r->server->first) {
        struct place *p = (struct place *)r->served;

        pthread_mutex_lock(&all->mutex);
        p->requests--;
        p->used_ms = clock_ms();
        pthread_mutex_unlock(&all->mutex);
        r->served = &r->server->first;
    }
}

void database_pool_forget(struct database_pool *all, uint64_t id)
{
    pthread_mutex_lock(&all->mutex);
    for (struct place *p = all->places; p != NULL; p = p->next) {
        p->forgotten = p->forgotten || p->served.id == id;
    }
    pthread_mutex_unlock(&all->mutex);
}

/* ---- for the server ---- */

/* Creates an empty pool, whose size follows from the process's limit on open files. */
struct database_pool *database_pool_new(struct server *server)
{
    struct database_pool *all = calloc(1, sizeof *all);
    struct rlimit files = {0};
    rlim_t most;

    if (all == NULL) {
        return NULL;
    }
    getrlimit(RLIMIT_NOFILE, &files);
    most = files.rlim_cur / POOL_DESCRIPTORS;
    all->server = server;
    all->open_max = most < OPEN_LEAST ? OPEN_LEAST : most > OPEN_MOST ? OPEN_MOST : (unsigned)most;
    pthread_mutex_init(&all->mutex, NULL);
    cond_init_monotonic(&all->moved);
    return all;
}

void database_pool_close_idle(struct database_pool *all)
{
    pthread_mutex_lock(&all->mutex);
    while (close_oldest(all, IDLE_MS)) {
    }
    pthread_mutex_unlock(&all->mutex);
}

/* All queues are told first, so that their time limits run together. */
void database_pool_stop(struct database_pool *all)
{
    if (all == NULL) {
        return;
    }
    pthread_mutex_lock(&all->mutex);
    all->stopped = true;
    pthread_mutex_unlock(&all->mutex);
    for (struct place *p = all->places; p != NULL; p = p->next) {
        queue_begin_stop(p->served.queue);
    }
    queue_stop(all->server->first.queue);
    for (struct place *p = all->places; p != NULL; p = p->next) {
        queue_stop(p->served.queue);
    }
}

void database_pool_free(struct database_pool *all)
{
    if (all == NULL) {
        return;
    }
    while (all->places != NULL) {
        struct place *p = all->places;

        all->places = p->next;
        place_free(p);
    }
    pthread_cond_destroy(&all->moved);
    pthread_mutex_destroy(&all->mutex);
    free(all);
}
