#include "tools/dust/run/files/watcher.h"

#include <errno.h>
#include <search.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include "tools/dust/run/database_file/names.h"
#include "vfs/paths/sync_names.h"
#include "vfs/util/bug.h"
#include "vfs/util/clock.h"
#include "vfs/util/fd.h"

#define NAME_EVENTS (IN_CREATE | IN_DELETE | IN_MOVE)
#define EVENTS (NAME_EVENTS | IN_ATTRIB | IN_CLOSE_WRITE | IN_MOVE_SELF | (BUG(CLOSES) ? 0 : IN_MODIFY))
#define SAME_ARRIVAL_MS 250U
#define QUEUE_READ_BYTES 65536

struct watch {
    int number;
    char *key;
};

bool watcher_open(struct sync *s, struct watcher *w)
{
    *w = (struct watcher){.fd = inotify_init1(IN_NONBLOCK | IN_CLOEXEC), .end = &w->pending};
    if (w->fd < 0) {
        err_set(sync_error(s), DUST_TOOBIG,
            "cannot watch for changes: %s. Raise fs.inotify.max_user_instances with sysctl", strerror(errno));
    }
    return sync_ok(s);
}

void watcher_close(struct watcher *w)
{
    for (size_t i = 0; i < w->n_watches; i++) {
        inotify_rm_watch(w->fd, w->watches[i].number); /* an idle program may keep the queue open (barrier.h) */
        free(w->watches[i].key);
    }
    free(w->watches);
    tdestroy(w->changes, free);
    fd_close(w->fd);
    *w = (struct watcher){.fd = -1};
}

/* ---- watches ---- */

static int by_number(const void *number, const void *watch)
{
    return *(const int *)number - ((const struct watch *)watch)->number;
}

static struct watch *find_watch(const struct watcher *w, int number)
{
    return w->n_watches != 0 ? bsearch(&number, w->watches, w->n_watches, sizeof *w->watches, by_number) : NULL;
}

/* Adds a watch to the array, which stays sorted by number. Returns NULL if there is no memory. */
static struct watch *insert_watch(struct watcher *w, int number)
{
    struct watch *longer = reallocarray(w->watches, w->n_watches + 1, sizeof *longer);
    size_t i = w->n_watches;

    if (longer == NULL) {
        return NULL;
    }
    for (; i > 0 && longer[i - 1].number > number; i--) {
        longer[i] = longer[i - 1];
    }
    longer[i] = (struct watch){.number = number};
    w->watches = longer;
    w->n_watches++;
    return &longer[i];
}

/* Sets the key of a watch, and adds the watch if it is new. A directory that was renamed has the same number as
 * before. */
static void name_watch(struct sync *s, struct watcher *w, int number, const char *key)
{
    struct watch *watch = find_watch(w, number);
    char *copy = strdup(key);

    if (copy == NULL || (watch == NULL && (watch = insert_watch(w, number)) == NULL)) {
        err_set(sync_error(s), DUST_NOMEM, "out of memory");
        free(copy);
        return;
    }
    free(watch->key);
    watch->key = copy;
}

/* Begins to watch one directory with inotify. Returns whether it is watched, and so may be listed. */
bool watcher_add(struct sync *s, struct location *at, void *watcher)
{
    struct watcher *w = watcher;
    char path[PATH_MAX];
    int number;

    if (!paths_may_enter(s, at->key, &at->st)) {
        return false;
    }

    /* inotify takes only a path. One through the parent's descriptor follows no link that has been put in the way. */
    snprintf(path, sizeof path, "/proc/self/fd/%d/%s", at->parent, at->name);
    number = inotify_add_watch(w->fd, path, EVENTS | IN_ONLYDIR | IN_DONT_FOLLOW | IN_EXCL_UNLINK);
    if (number >= 0) {
        name_watch(s, w, number, at->key);
    } else if (errno == ENOSPC) {
        err_set(sync_error(s), DUST_TOOBIG,
            "cannot watch more than %zu directories. Raise fs.inotify.max_user_watches with sysctl, or leave some out "
            "with --files-exclude",
            w->n_watches);
    } else if ((errno != ENOENT && errno != ENOTDIR) || strcmp(at->name, ".") == 0) {
        paths_fail(s, "watch", at->key);
    }
    return number >= 0 && sync_ok(s);
}

static void forget_watch(struct watcher *w, struct watch *watch)
{
    free(watch->key);
    w->n_watches--;
    memmove(watch, watch + 1, (size_t)(w->watches + w->n_watches - watch) * sizeof *watch);
}

/* Stops watching a directory that was renamed, and those below it. If the directory has not left the tree, it is
 * watched again when it is listed under its new name. */
static void unwatch_below(const struct watcher *w, const char *key)
{
    for (size_t i = 0; i < w->n_watches; i++) {
        if (path_below(key, w->watches[i].key) != NULL) {
            inotify_rm_watch(w->fd, w->watches[i].number);
        }
    }
}

/* ---- changes ---- */

static int by_key(const void *a, const void *b)
{
    return strcmp(((const struct change *)a)->key, ((const struct change *)b)->key);
}

/* Returns the record of a key's changes, and creates it if there is none. Returns NULL if there is no memory. */
static struct change *change_of(struct sync *s, struct watcher *w, const char *key)
{
    struct change *const *found = tfind(&(struct change){.key = key}, &w->changes, by_key);
    struct change *c = found != NULL ? *found : calloc(1, sizeof *c + strlen(key) + 1);

    if (found != NULL) {
        return c;
    }
    if (c != NULL) {
        c->key = memcpy(c + 1, key, strlen(key) + 1);
    }
    if (c == NULL || tsearch(c, &w->changes, by_key) == NULL) {
        err_set(&s->error, DUST_NOMEM, "out of memory"); /* an event is lost, so this outweighs another failure */
        free(c);
        return NULL;
    }
    return c;
}

/* Adds an event to a change, and queues the change unless it is pending already. */
static void mark(struct watcher *w, struct change *c, uint32_t mask)
{
    c->last_event = ++w->n_events;
    if (c->mask == 0) {
        c->first_event = c->last_event;
        c->next = c->renamed_to = NULL;
        c->last_paired_event = 0;
        *w->end = c;
        w->end = &c->next;
    }
    c->mask |= mask;
}

void watcher_mark(struct sync *s, struct watcher *w, const char *key, uint32_t mask)
{
    struct change *c = change_of(s, w, key);

    if (c != NULL) {
        mark(w, c, mask);
    }
}

/* Returns whether the event comes from a checkpoint, and is to be ignored. Each checkpoint writes to a database, and
 * creates a journal. A new owner or mode counts (database_status.h). */
static bool is_checkpoint_event(struct sync *s, struct change *c, uint32_t mask)
{
    char path[FULL_PATH_SIZE];

    if ((mask & (NAME_EVENTS | IN_ATTRIB)) != 0) {
        c->is_database = names_is_journal(paths_full(s, c->key, path));
    } else if (c->last_event == 0 && !c->is_database) {
        c->is_database = names_is_member(paths_full(s, c->key, path));
    }
    return c->is_database;
}

/* Pairs the two events of a rename, and returns the bits to add to the mask. A file that arrives under a name has to be
 * read, unless it is known to have been renamed and nothing else. */
static uint32_t follow_rename(struct watcher *w, struct change *c, const struct inotify_event *event)
{
    bool is_paired = w->renamed != NULL && w->cookie == event->cookie;

    if ((event->mask & IN_MOVED_FROM) != 0) {
        w->renamed = c;
        c->last_paired_event = UINT64_MAX;
        w->cookie = event->cookie;
        w->was_renamed_unchanged = ((c->mask | c->taken_mask) & ~(uint32_t)(IN_ATTRIB | IN_MOVE | IN_DELETE)) == 0;
    }
    if ((event->mask & IN_MOVED_TO) == 0) {
        return 0;
    }
    if (is_paired) {
        w->renamed->renamed_to = c;
        w->renamed->last_paired_event = c->last_event;
    }
    return is_paired && w->was_renamed_unchanged ? 0 : CHANGE_DUE;
}

/* A new time of a state directory says that the database's notes have changed (vfs/paths/plain_notes.h). */
static void mark_database_of(struct sync *s, struct watcher *w, const char *directory)
{
    char key[KEY_SIZE], path[FULL_PATH_SIZE];
    size_t stem;

    if (path_suffix(directory, strlen(directory), &stem) != SUFFIX_STATE) {
        return;
    }
    snprintf(key, sizeof key, "%.*s", (int)stem, directory);
    if (!is_file_store(key) && names_is_member(paths_full(s, key, path))) {
        watcher_mark(s, w, key, IN_ATTRIB);
    }
}

static void note_arrival(struct watcher *w, const char *key)
{
    uint64_t hash = names_hash(key), now_ms = clock_ms();
    size_t i = hash % (sizeof w->arrivals / sizeof *w->arrivals);

    w->n_arrivals += w->arrivals[i].hash != hash || now_ms - w->arrivals[i].at_ms >= SAME_ARRIVAL_MS;
    w->arrivals[i].hash = hash;
    w->arrivals[i].at_ms = now_ms;
}

/* Marks the path in a watched directory that an event names, unless it is excluded or a database. */
static void take_named_event(struct sync *s, struct watcher *w, const char *key, const struct inotify_event *event)
{
    struct change *c = paths_is_excluded(s, key) ? NULL : change_of(s, w, key);
    bool names_directory = (event->mask & IN_ISDIR) != 0 && (event->mask & NAME_EVENTS) != 0;

    if (c == NULL || is_checkpoint_event(s, c, event->mask)) {
        return;
    }
    unseen_commits_take_event(s, &w->unseen_commits, key, event->mask);
    if (event->mask == (IN_ISDIR | IN_ATTRIB)) {
        mark_database_of(s, w, key);
    }

    /* A directory that comes or goes has no events for its content, so all of that has to be compared. */
    mark(w, c, event->mask | (names_directory ? CHANGE_BELOW : 0));
    c->mask |= follow_rename(w, c, event);
    if ((event->mask & (IN_CLOSE_WRITE | IN_MOVED_TO)) != 0) {
        note_arrival(w, key);
    }
    if (names_directory && (event->mask & IN_MOVED_FROM) != 0) {
        unwatch_below(w, key);
    }
}

/* Turns one inotify event into pending changes. */
static void take_event(struct sync *s, struct watcher *w, const struct inotify_event *event)
{
    struct watch *watch = find_watch(w, event->wd);
    char key[KEY_SIZE];

    /* After an overflow, events are lost, so anything may have changed. */
    for (unsigned i = 0; (event->mask & IN_Q_OVERFLOW) != 0 && i < s->n_directories; i++) {
        watcher_mark(s, w, s->directories[i].key, CHANGE_BELOW);
    }
    if (watch == NULL) {
        return;
    }
    if (event->len != 0) {
        snprintf(key, sizeof key, "%s/%s", watch->key, event->name);
        take_named_event(s, w, key, event);
    } else if (strchr(watch->key, '/') == NULL) { /* any other directory is reported by its parent */
        watcher_mark(s, w, watch->key, IN_ATTRIB);
    }

    /* The kernel has removed the watch, and this is its last event. */
    if ((event->mask & IN_IGNORED) != 0) {
        forget_watch(w, watch);
    }
}

void watcher_drain(struct sync *s, struct watcher *w)
{
    _Alignas(struct inotify_event) char bytes[QUEUE_READ_BYTES];
    int queued = 0;

    /* Stop after what is queued now, or a busy writer could keep this loop going for ever. */
    ioctl(w->fd, FIONREAD, &queued);
    for (ssize_t n; queued > 0 && (n = read(w->fd, bytes, sizeof bytes)) > 0; queued -= (int)n) {
        for (const char *at = bytes; at < bytes + n;) {
            const struct inotify_event *event = (const void *)at;

            take_event(s, w, event);
            at += sizeof *event + event->len;
        }
    }
}

struct change *watcher_take(struct watcher *w, uint64_t last_event)
{
    struct change *first = NULL, **link = &first;

    /* The list is in the order of the first events. */
    for (; w->pending != NULL && w->pending->first_event <= last_event; w->pending = w->pending->next) {
        *link = w->pending;
        link = &w->pending->next_taken;
        w->pending->taken_mask = w->pending->mask;
        w->pending->mask = 0;
    }
    *link = NULL;
    w->end = w->pending == NULL ? &w->pending : w->end;
    return first;
}

void watcher_reset(struct sync *s, struct watcher *w)
{
    void *before = w->changes;

    w->changes = NULL;
    w->renamed = NULL;
    for (const struct change *c = watcher_take(w, UINT64_MAX); c != NULL; c = c->next_taken) {
        struct change *copy = change_of(s, w, c->key);

        if (copy != NULL) {
            mark(w, copy, c->taken_mask);
            copy->first_event = c->first_event;
            copy->last_event = c->last_event;
            copy->last_paired_event = c->last_paired_event;
        }
    }
    tdestroy(before, free);
}
