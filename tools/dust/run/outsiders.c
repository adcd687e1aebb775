#include "tools/dust/run/outsiders.h"

#include <fcntl.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <sys/inotify.h>
#include <sys/stat.h>
#include <unistd.h>

#include "ext/sql/database_host.h"
#include "tools/dust/cli/ready.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/open_files.h"
#include "tools/dust/common/processes.h"
#include "tools/dust/common/shell_word.h"
#include "tools/dust/doctor/findings/local_findings.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/hand_out_mark.h"
#include "vfs/paths/open_sign.h"
#include "vfs/paths/ownership.h"
#include "vfs/paths/refusals.h"
#include "vfs/paths/sync_names.h"
#include "vfs/util/clock.h"
#include "vfs/util/fd.h"
#include "vfs/util/thread.h"

#define WATCHED_MAX 200U /* each takes three of the user's watches, which the files need too */
#define ROUND_MS 1000U
#define ROUND_SHARE 100U /* a round or a search is followed by a pause of so many times its processor time */
#define SIGN_WAIT_MS 2000U
#define TOGETHER_MS 3U
#define OVER_MS 250U
#define NEWEST_PROCESSES 32
#define LOG_AGAIN_S 3600

struct watched {
    char *path;                /* NULL: the place is free */
    int file, sign, directory; /* the watches */
    unsigned owed;             /* signs */
    uint64_t owed_ms;          /* since when */
    uint64_t opened_ms;        /* 0: a sign has come since */
    bool was_closed;           /* before any sign */
    bool is_proven, is_listed;
    char who[PROCESS_COMMAND_SIZE]; /* an outsider that was seen with the file, or empty */
};

static struct {
    const struct request *request;
    char first[REAL_PATH_SIZE];
    pthread_t thread;
    int events, stop;
    bool is_running, needs_writer, has_new;
    struct watched all[WATCHED_MAX];
} watch;

/* ---- who it is ---- */

static bool note_holder(void *unused, const char *link, const char *target)
{
    (void)unused;
    for (struct watched *w = watch.all; w < watch.all + WATCHED_MAX; w++) {
        if (w->path != NULL && strcmp(w->path, target) == 0 && process_lacks_dust(open_files_process(link))) {
            process_command(open_files_process(link), w->who);
        }
    }
    return true;
}

/* ---- counting ---- */

static void make_even(struct watched *w)
{
    w->owed = 0;
    w->owed_ms = w->opened_ms = 0;
    w->was_closed = false;
}

static void count_event(struct watched *w, const struct inotify_event *event, uint64_t now_ms)
{
    bool is_apart = w->was_closed || now_ms - w->opened_ms > TOGETHER_MS;

    if ((event->mask & IN_Q_OVERFLOW) != 0 || (event->wd == w->sign && w->owed <= 1)) {
        make_even(w);
    } else if (event->wd == w->sign) {
        w->owed--;
        w->opened_ms = 0;
    } else if (event->wd == w->file && (event->mask & IN_CLOSE) != 0 && w->opened_ms != 0) {
        w->was_closed = w->was_closed || !watch.needs_writer || (event->mask & IN_CLOSE_WRITE) != 0;
    } else if (event->wd == w->file && (event->mask & IN_OPEN) != 0 && is_apart) {
        /* A visit that is long over is judged now, because dust may give more signs than the new opens need. */
        w->is_proven = w->is_proven || (w->was_closed && w->opened_ms != 0 && now_ms - w->opened_ms > OVER_MS);
        w->owed_ms = w->owed == 0 ? now_ms : w->owed_ms;
        w->owed++;
        w->opened_ms = now_ms;
    }
}

/* Returns whether an open has just come without its sign. */
static bool count_events(void)
{
    _Alignas(struct inotify_event) char bytes[65536];
    ssize_t n = read(watch.events, bytes, sizeof bytes);
    uint64_t now_ms = clock_ms();
    bool has_open = false;

    for (struct watched *w = watch.all; w < watch.all + WATCHED_MAX; w++) {
        for (ssize_t at = 0; w->path != NULL && at < n;) {
            const struct inotify_event *event = (const void *)(bytes + at);

            count_event(w, event, now_ms);
            at += (ssize_t)(sizeof *event + event->len);
        }
        has_open = has_open || w->opened_ms == now_ms;
    }
    return has_open;
}

/* ---- reporting ---- */

/* It takes the record that has the same sentence, or else the oldest. */
static void report_outsider(const struct watched *w)
{
    enum refusal_kind place = REFUSAL_OUTSIDER;
    int64_t oldest_s = INT64_MAX;
    struct refusal seen = {.run = 0};
    char sentence[sizeof seen.database], *word;
    bool is_known = false;

    snprintf(sentence, sizeof sentence, OUTSIDER_PROBLEM, w->who[0] != '\0' ? w->who : OUTSIDER_UNKNOWN, w->path);
    for (enum refusal_kind i = REFUSAL_OUTSIDER; i < REFUSAL_KINDS && !is_known; i++) {
        is_known = refusals_read(watch.first, i, &seen) && strcmp(seen.database, sentence) == 0;
        if (is_known || seen.counted_s < oldest_s) {
            oldest_s = seen.counted_s;
            place = i;
        }
    }
    refusals_note(place, sentence);
    if (is_known && time(NULL) - oldest_s < LOG_AGAIN_S) {
        return;
    }
    word = shell_word(watch.request->data);
    log_warning("%s. " OUTSIDER_REMEDY " " OUTSIDER_COMMAND, sentence, word != NULL ? word : "DIR");
    sqlite3_free(word);
}

static void report_due(void)
{
    uint64_t now_ms = clock_ms();
    bool has_searched = false;

    count_events(); /* this thread may have been held up */
    for (struct watched *w = watch.all; w < watch.all + WATCHED_MAX; w++) {
        bool is_due = w->owed != 0 && now_ms >= w->owed_ms + SIGN_WAIT_MS;

        /* A worker may have opened a database before the watch began. */
        if (!has_searched && (is_due || watch.has_new)) {
            open_files_visit_newest(INT_MAX, note_holder, NULL);
            has_searched = true;
        }
        w->is_proven = w->is_proven || w->who[0] != '\0';
        if (w->is_proven || (is_due && (w->was_closed || !watch.needs_writer))) {
            report_outsider(w);
        }
        if (w->is_proven || is_due) {
            w->is_proven = false;
            w->who[0] = '\0';
            make_even(w);
        }
    }
    watch.has_new = false;
}

/* ---- the databases ---- */

static void forget(struct watched *w)
{
    inotify_rm_watch(watch.events, w->file);
    inotify_rm_watch(watch.events, w->sign);
    inotify_rm_watch(watch.events, w->directory);
    unlink(DATA_FILE(w->path, DATA_OPENS));
    free(w->path);
    *w = (struct watched){.path = NULL};
}

/* Adds the watches, and returns false if they are missing or no longer the same. The sign comes first, so that none is lost. */
static bool renew_watches(struct watched *w)
{
    const struct watched before = *w;

    w->directory = inotify_add_watch(watch.events, DATA_DIR(w->path), IN_ATTRIB | IN_DONT_FOLLOW);
    w->sign = inotify_add_watch(watch.events, DATA_FILE(w->path, DATA_OPENS), IN_ATTRIB | IN_DONT_FOLLOW);
    w->file = inotify_add_watch(watch.events, w->path, IN_OPEN | IN_CLOSE | IN_DONT_FOLLOW);
    if (before.file != 0 && (w->file != before.file || w->sign != before.sign)) {
        return false;
    }
    return w->directory >= 0 && w->sign >= 0 && w->file >= 0;
}

static void list_database(const char *path)
{
    struct watched *unused = NULL;

    for (struct watched *w = watch.all; w < watch.all + WATCHED_MAX; w++) {
        if (w->path == NULL) {
            unused = w;
        } else if (strcmp(w->path, path) == 0) {
            w->is_listed = renew_watches(w);
            return;
        }
    }
    if (unused == NULL || access(path, F_OK) != 0 || (unused->path = strdup(path)) == NULL) {
        return;
    }
    (void)mknod(DATA_FILE(path, DATA_OPENS), S_IFREG | S_IRUSR | S_IWUSR, 0);
    ownership_inherit(DATA_FILE(path, DATA_OPENS));
    unused->is_listed = renew_watches(unused);
    watch.has_new = watch.has_new || unused->is_listed;
}

/* Watches the program's databases that are in their places, or none. */
static void follow_databases(bool is_on)
{
    enum { PATH = 2, STATE };
    struct rows databases = {.columns = DATABASES_COLUMNS};
    bool is_known = is_on && ready_fetch(watch.first, "dust_databases", &databases);

    for (size_t i = 0; is_known && i < databases.n; i++) {
        const struct cell *row = &databases.cells[i * DATABASES_COLUMNS];

        if (row[PATH].type != CELL_TEXT || row[STATE].type != CELL_TEXT || is_file_store(row[PATH].text) ||
            is_directory_member(row[PATH].text)) {
            continue;
        }
        if (strcmp(row[STATE].text, "awake") == 0 || strcmp(row[STATE].text, "asleep") == 0) {
            list_database(row[PATH].text);
        }
    }
    rows_free(&databases);
    for (struct watched *w = watch.all; w < watch.all + WATCHED_MAX; w++) {
        if (w->path != NULL && !w->is_listed) {
            forget(w);
        }
        w->is_listed = false;
    }
}

/* ---- the thread ---- */

static bool reports_opens_by_path(void)
{
    const char *probe = DATA_FILE(watch.first, DATA_SETTINGS);
    int number = inotify_add_watch(watch.events, probe, IN_OPEN), fd = open(probe, O_PATH | O_CLOEXEC);
    bool has_event = poll(&(struct pollfd){watch.events, POLLIN, 0}, 1, 0) > 0;

    inotify_rm_watch(watch.events, number);
    fd_close(fd);
    return has_event;
}

/* Returns the processor time that this thread has used. */
static uint64_t processor_us(void)
{
    struct timespec used = {0};

    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &used);
    return (uint64_t)used.tv_sec * 1000000 + (uint64_t)used.tv_nsec / 1000;
}

static void *run_watch(void *unused)
{
    struct pollfd fds[] = {{watch.stop, POLLIN, 0}, {watch.events, POLLIN, 0}};
    const char *trap = watch.request->trap;
    uint64_t next_round_ms = 0, next_search_ms = 0;

    watch.needs_writer = reports_opens_by_path() || (trap != NULL && strcmp(trap, "all") != 0);
    while (fds[0].revents == 0) {
        uint64_t began_us = processor_us();
        bool has_open = count_events();

        if (hand_out_is_marked(watch.first)) {
            follow_databases(false);
        } else if (has_open && clock_ms() >= next_search_ms) {
            open_files_visit_newest(NEWEST_PROCESSES, note_holder, NULL);
            next_search_ms = clock_ms() + (processor_us() - began_us) * ROUND_SHARE / 1000;
        } else if (clock_ms() >= next_round_ms) {
            follow_databases(true);
            next_round_ms = clock_ms() + ROUND_MS / 2 + (processor_us() - began_us) * ROUND_SHARE / 1000;
            report_due();
        }
        poll(fds, 2, ROUND_MS);
    }
    follow_databases(false);
    return unused;
}

void outsiders_watch(const struct launch_plan *plan)
{
    if (watch.request != NULL) {
        return;
    }
    watch.request = plan->host.request;
    first_database(plan->member, watch.first);
    watch.events = inotify_init1(IN_NONBLOCK | IN_CLOEXEC);
    watch.stop = eventfd(0, EFD_CLOEXEC);
    watch.is_running = watch.events >= 0 && watch.stop >= 0 && thread_begin(&watch.thread, run_watch, NULL) == 0;
}

void outsiders_stop(void)
{
    if (watch.is_running) {
        eventfd_write(watch.stop, 1);
        pthread_join(watch.thread, NULL);
    }
}
