#include "ext/conn/program_trace.h"

#include <sqlite3ext.h>

#include "vfs/util/rebind.h"

static const sqlite3_api_routines *shared; /* of the copy of SQLite that the dynamic linker finds */

void program_trace_restore(struct conn *c)
{
    const struct program_trace *t = &c->program_trace;

    if (t->legacy_callback != NULL) {
        c->lib->api->trace(c->db, t->legacy_callback, t->argument);
    } else {
        c->lib->api->trace_v2(c->db, t->events, t->callback, t->argument);
    }
}

/* Keeps the program's callback, and returns the argument of its former one. A connection without a member's database has
 * no hook of dust's, but may get one later. */
static void *keep(struct conn *c, struct program_trace trace)
{
    void *former;

    shared->mutex_enter(shared->db_mutex(c->db));
    former = c->program_trace.argument;
    c->program_trace = trace;
    if (c->hooked) {
        conn_set_hook(c);
    } else {
        program_trace_restore(c);
    }
    shared->mutex_leave(shared->db_mutex(c->db));
    return former;
}

static int set_trace(sqlite3 *db, unsigned events, int (*callback)(unsigned, void *, void *, void *), void *argument)
{
    struct conn *c = conn_find(db);

    if (c == NULL) {
        return shared->trace_v2(db, events, callback, argument);
    }
    keep(
        c, (struct program_trace){.events = callback != NULL ? events : 0, .callback = callback, .argument = argument});
    return SQLITE_OK;
}

static void *set_legacy_trace(sqlite3 *db, void (*callback)(void *, const char *), void *argument)
{
    struct conn *c = conn_find(db);
    unsigned events = callback != NULL ? SQLITE_TRACE_STMT : 0;

    if (c == NULL) {
        return shared->trace(db, callback, argument);
    }
    return keep(c, (struct program_trace){.events = events, .legacy_callback = callback, .argument = argument});
}

void program_trace_start(struct sqlite_lib *lib)
{
    if (shared != NULL || lib->api->trace_v2 == NULL || rebind_find("sqlite3_trace_v2") != (void *)lib->api->trace_v2) {
        return;
    }
    shared = lib->api;
    rebind_everywhere("sqlite3_trace_v2", (void *)set_trace);
    if (shared->trace != NULL) {
        rebind_everywhere("sqlite3_trace", (void *)set_legacy_trace);
    }
}

void program_trace_call(struct conn *c, unsigned event, void *p, void *x)
{
    const struct program_trace *t = &c->program_trace;
    char *expanded;

    if ((t->events & event) == 0 || c->inside) {
        return;
    }
    for (const struct dfile *f = c->files; f != NULL; f = f->next) {
        if (f->naming_wal) {
            return;
        }
    }
    if (t->callback != NULL) {
        t->callback(event, t->argument, p, x);
        return;
    }

    /* The legacy callback gets the text with its parameters. That of a trigger or an inner statement is a comment. */
    expanded = x == shared->sql(p) ? shared->expanded_sql(p) : NULL;
    t->legacy_callback(t->argument, expanded != NULL ? expanded : x);
    shared->free(expanded);
}
