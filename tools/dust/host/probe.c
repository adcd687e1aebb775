#include "tools/dust/host/probe.h"

#include <pthread.h>

#include "tools/dust/cli/ready.h"
#include "vfs/util/clock.h"

#define READY_MS 800 /* load balancers wait for a second or more */

static struct {
    pthread_mutex_t mutex;
    enum program_state state;
    uint64_t until_ms;
} noted = {.mutex = PTHREAD_MUTEX_INITIALIZER, .state = PROGRAM_WAITING};

void probe_note_program(enum program_state state, uint64_t until_ms)
{
    pthread_mutex_lock(&noted.mutex);
    noted.state = state;
    noted.until_ms = until_ms;
    pthread_mutex_unlock(&noted.mutex);
}

struct probe_answer probe_program(const char *first)
{
    static const char *const lines[PROGRAM_STATES] = {[PROGRAM_GONE] = "the application has ended on this machine",
        [PROGRAM_FINISHED] = "the application has ended on this machine",
        [PROGRAM_WAITING] = "the application does not run on this machine",
        [PROGRAM_RUNNING] = "the application runs on this machine",
        [PROGRAM_STOPPING] = "the application is stopping on this machine",
        [PROGRAM_STARTING] = "the application is starting on this machine",
        [PROGRAM_FAILING] = "the application is failing on this machine",
        [PROGRAM_PAUSED] = "the application is paused"};
    struct probe_answer answer;

    (void)first;
    pthread_mutex_lock(&noted.mutex);
    answer = (struct probe_answer){noted.state == PROGRAM_RUNNING, lines[noted.state]};
    if (answer.is_serving && clock_boot_ms() >= noted.until_ms) {
        answer = (struct probe_answer){false, "this machine could not renew the application's lock"};
    }
    pthread_mutex_unlock(&noted.mutex);
    return answer;
}

struct probe_answer probe_member(const char *first)
{
    char why[READY_TEXT_MAX];

    if (first == NULL) {
        return (struct probe_answer){false, "the member is starting"};
    }
    if (!ready_probe(first, READY_MS, why)) {
        return (struct probe_answer){false, "the member is not ready. `dust ready` shows why"};
    }
    return (struct probe_answer){true, "the member is ready"};
}
