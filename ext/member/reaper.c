/* See reaper.h. */
#include "ext/member/reaper.h"

#include <poll.h>
#include <pthread.h>

#include "vfs/util/thread.h"

#define ROUND_MS 500

static struct {
    pthread_mutex_t mutex;
    bool (*round)(void); /* NULL: there is no thread. It does not change while there is one */
    bool is_woken;       /* since the last round ended */
} reaper = {.mutex = PTHREAD_MUTEX_INITIALIZER};

static void *run(void *unused)
{
    bool goes_on = true;

    while (goes_on) {
        poll(NULL, 0, ROUND_MS);
        goes_on = reaper.round();
        pthread_mutex_lock(&reaper.mutex);
        goes_on = goes_on || reaper.is_woken;
        reaper.is_woken = false;
        if (!goes_on) {
            reaper.round = NULL;
        }
        pthread_mutex_unlock(&reaper.mutex);
    }
    return unused;
}

bool reaper_wake(bool (*round)(void))
{
    pthread_t thread;
    bool has_thread;

    pthread_mutex_lock(&reaper.mutex);
    if (reaper.round != NULL) {
        reaper.is_woken = true;
    } else {
        reaper.round = round;
        if (thread_begin(&thread, run, NULL) == 0) {
            pthread_detach(thread);
        } else {
            reaper.round = NULL;
        }
    }
    has_thread = reaper.round != NULL;
    pthread_mutex_unlock(&reaper.mutex);
    return has_thread;
}

void reaper_forked(void)
{
    pthread_mutex_init(&reaper.mutex, NULL);
    reaper.round = NULL;
    reaper.is_woken = false;
}
