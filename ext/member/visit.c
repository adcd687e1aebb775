/* See visit.h. Each read transaction makes a visit, so threads count theirs apart, and share no cache line as a rule. */
#include "ext/member/visit.h"

#include <assert.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>

#include "vfs/util/pointer.h"

#define CACHE_LINE_BYTES 64

static struct {
    _Alignas(CACHE_LINE_BYTES) atomic_uint visits;
} counters[POINTER_LISTS];

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER; /* for changes of `retired` */
static struct retired *_Atomic retired;
static _Thread_local unsigned own_visits;

static atomic_uint *own_counter(void)
{
    return &counters[pointer_list(&own_visits)].visits;
}

void visit_begin(void)
{
    own_visits++;
    atomic_fetch_add(own_counter(), 1);
}

static bool is_visited(void)
{
    for (unsigned i = 0; i < POINTER_LISTS; i++) {
        if (atomic_load(&counters[i].visits) != 0) {
            return true;
        }
    }
    return false;
}

static void free_retired(void)
{
    struct retired *r = NULL;

    /* The mutex keeps out an entry that is retired after the counters were read. */
    pthread_mutex_lock(&mutex);
    if (!is_visited()) {
        r = atomic_exchange(&retired, NULL);
    }
    pthread_mutex_unlock(&mutex);
    while (r != NULL) {
        struct retired *next = r->next;

        r->free(r->entry);
        r = next;
    }
}

void visit_end(void)
{
    assert(own_visits > 0);
    own_visits--;
    atomic_fetch_sub(own_counter(), 1);
    if (atomic_load(&retired) != NULL) {
        free_retired();
    }
}

void visit_retire(struct retired *r)
{
    assert(own_visits > 0);
    pthread_mutex_lock(&mutex);
    r->next = atomic_load(&retired);
    atomic_store(&retired, r);
    pthread_mutex_unlock(&mutex);
}

void visit_forked(void)
{
    pthread_mutex_init(&mutex, NULL);
    atomic_store(&retired, NULL);
    for (unsigned i = 0; i < POINTER_LISTS; i++) {
        if (atomic_load(&counters[i].visits) != 0) { /* a write would copy the page */
            atomic_store(&counters[i].visits, 0);
        }
    }
    atomic_store(own_counter(), own_visits);
}
