#include "tools/dust/http/util/watchdog.h"

#include <poll.h>
#include <pthread.h>
#include <stdlib.h>

#include "vfs/util/clock.h"

#define TICK_MS 10u
#define GRACE_MS 250u

struct watchdog {
    pthread_mutex_t mutex;
    pthread_cond_t wake;
    pthread_t thread;
    const atomic_bool *stopping;
    struct watch *first;
    bool was_used; /* since the last tick */
    bool asleep, ending;
};

/* Decides whether a watched statement has to be interrupted now, and why. */
static enum interruption reason_for(const struct watchdog *dog, const struct watch *w, uint64_t now_ms)
{
    struct pollfd client = {.fd = w->socket, .events = POLLRDHUP};
    uint64_t running_ms = now_ms - w->since_ms;

    if (running_ms >= w->limit_ms) {
        return INTERRUPTION_TIMEOUT;
    }

    /* A short statement may finish even at a stop, or if its client has closed its sending side. */
    if (w->socket < 0 || running_ms < GRACE_MS) {
        return INTERRUPTION_NONE;
    }
    if (atomic_load(dog->stopping)) {
        return INTERRUPTION_STOPPING;
    }
    return poll(&client, 1, 0) > 0 ? INTERRUPTION_CLIENT_GONE : INTERRUPTION_NONE;
}

/* The watchdog's thread: checks all watches every TICK_MS, and sleeps while the server is idle. */
static void *run(void *arg)
{
    struct watchdog *dog = arg;

    pthread_mutex_lock(&dog->mutex);
    while (!dog->ending) {
        struct timespec next_tick = deadline_in_ms(TICK_MS);
        uint64_t now_ms = clock_ms();

        for (struct watch *w = dog->first; w != NULL; w = w->next) {
            enum interruption reason = reason_for(dog, w, now_ms);

            if (reason != INTERRUPTION_NONE) {
                atomic_store(&w->reason, reason);
                sqlite3_interrupt(w->db);
            }
        }
        /* It keeps ticking between the statements of a busy server, so that they need not wake it. */
        dog->asleep = dog->first == NULL && !dog->was_used;
        dog->was_used = false;
        if (dog->asleep) {
            pthread_cond_wait(&dog->wake, &dog->mutex);
        } else {
            pthread_cond_timedwait(&dog->wake, &dog->mutex, &next_tick);
        }
    }
    pthread_mutex_unlock(&dog->mutex);
    return NULL;
}

struct watchdog *watchdog_start(const atomic_bool *stopping)
{
    struct watchdog *dog = calloc(1, sizeof *dog);

    if (dog == NULL) {
        return NULL;
    }
    dog->stopping = stopping;
    pthread_mutex_init(&dog->mutex, NULL);
    cond_init_monotonic(&dog->wake);
    if (pthread_create(&dog->thread, NULL, run, dog) != 0) {
        free(dog);
        return NULL;
    }
    return dog;
}

void watchdog_stop(struct watchdog *dog)
{
    pthread_mutex_lock(&dog->mutex);
    dog->ending = true;
    pthread_cond_signal(&dog->wake);
    pthread_mutex_unlock(&dog->mutex);
    pthread_join(dog->thread, NULL);
    pthread_cond_destroy(&dog->wake);
    pthread_mutex_destroy(&dog->mutex);
    free(dog);
}

/* Has the watchdog watch a connection, with a time limit that starts now. */
void watch_begin(struct watchdog *dog, struct watch *w, uint64_t limit_ms)
{
    pthread_mutex_lock(&dog->mutex);
    atomic_store(&w->reason, INTERRUPTION_NONE);
    w->since_ms = clock_ms();
    w->limit_ms = limit_ms;
    if (!w->on) {
        w->on = true;
        w->previous = NULL;
        w->next = dog->first;
        if (w->next != NULL) {
            w->next->previous = w;
        }
        dog->first = w;
    }
    dog->was_used = true;
    if (dog->asleep) {
        dog->asleep = false;
        pthread_cond_signal(&dog->wake);
    }
    pthread_mutex_unlock(&dog->mutex);
}

void watch_end(struct watchdog *dog, struct watch *w)
{
    if (!w->on) {
        return;
    }
    pthread_mutex_lock(&dog->mutex);
    w->on = false;
    *(w->previous != NULL ? &w->previous->next : &dog->first) = w->next;
    if (w->next != NULL) {
        w->next->previous = w->previous;
    }
    pthread_mutex_unlock(&dog->mutex);
}
