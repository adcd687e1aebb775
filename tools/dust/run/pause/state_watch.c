#include "tools/dust/run/pause/state_watch.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdatomic.h>

#include "tools/dust/common/complain.h"
#include "tools/dust/run/pause/lost_state.h"
#include "vfs/util/fd.h"
#include "vfs/util/thread.h"

#define LOOK_MS 10
#define LOOKS_PER_PULSE 20U

static struct {
    const char *first;
    uint64_t token;
    int pulse; /* it is kept open, so that no copy gets its inode */
    struct stat pulsed;
    pthread_t thread;
    atomic_bool is_on;
    struct sigaction former_bus;
} watch;

static void look(void)
{
    struct stat st;

    if (lstat(DATA_FILE(watch.first, PAUSE_PULSE), &st) != 0 || st.st_ino != watch.pulsed.st_ino ||
        content_has_changed(&st, &watch.pulsed)) {
        lost_state_restart();
    }
    if (!pause_stamp_is_intact(watch.first, watch.token) || !pause_record_exists(watch.first)) {
        lost_state_restart();
    }
}

static void look_at_store(void)
{
    if (pause_find_saved_store(watch.first, (char[DATA_PATH_SIZE]){0})) {
        lost_state_restart();
    }
}

static void *keep_looking(void *unused)
{
    for (unsigned i = 1; watch.is_on; i++) {
        look();
        if (i % LOOKS_PER_PULSE == 0) {
            (void)utimensat(AT_FDCWD, DATA_FILE(watch.first, PAUSE_PULSE), NULL, AT_SYMLINK_NOFOLLOW);
            (void)fstat(watch.pulse, &watch.pulsed);
            look_at_store();
        }
        poll(NULL, 0, LOOK_MS);
    }
    return unused;
}

static void on_fault(int number)
{
    (void)number;
    lost_state_restart();
}

void state_watch_start(const struct paused_directory *p)
{
    const char *pulse = DATA_FILE(p->first, PAUSE_PULSE);
    const struct sigaction restart = {.sa_handler = on_fault};

    if (watch.is_on) {
        return;
    }
    watch.first = p->first;
    watch.token = p->record.token;
    lost_state_remember(p->first, &p->record);

    /* The link leads to a file that exists, for the sake of tools that follow links. */
    unlink(pulse);
    (void)!symlink(PAUSE_STAMP, pulse);
    (void)utimensat(AT_FDCWD, pulse, NULL, AT_SYMLINK_NOFOLLOW);
    watch.pulse = open(pulse, O_PATH | O_NOFOLLOW | O_CLOEXEC);
    watch.is_on = true;
    if (watch.pulse < 0 || fstat(watch.pulse, &watch.pulsed) != 0 ||
        thread_begin(&watch.thread, keep_looking, NULL) != 0) {
        log_warning("cannot watch %s: %s. Stop the service before you put a copy of the directory back", pulse,
            strerror(errno));
        watch.is_on = false;
        fd_close(watch.pulse);
        return;
    }
    sigaction(SIGBUS, &restart, &watch.former_bus);
}

void state_watch_stop(void)
{
    if (!watch.is_on) {
        return;
    }
    watch.is_on = false;
    pthread_join(watch.thread, NULL);
    look();
    look_at_store();
    sigaction(SIGBUS, &watch.former_bus, NULL);
    unlink(DATA_FILE(watch.first, PAUSE_PULSE));
    close(watch.pulse);
}
