#include "tools/dust/run/reload_watch.h"

#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "tools/dust/host/archiving.h"
#include "vfs/util/clock.h"
#include "vfs/util/path.h"
#include "vfs/util/typed.h"

#define LOOK_MS 400U

enum { CLUSTER_KEY, ARCHIVE_KEY, USERS, FILES };

struct stamp {
    int64_t inode, size, changed_s, changed_ns;
};

static struct {
    const char *paths[FILES]; /* NULL: not given */
    struct stamp seen[FILES], loaded[FILES], at_sighup[FILES];
    uint64_t looked_ms;
    void (*log)(const char *line);
} watch;

/* Sets the stamp from the file's status. Returns whether the stamp was out of date. */
static bool update_stamp(const char *path, struct stamp *stamp)
{
    struct stamp before = *stamp;
    char cleaned[PATH_SIZE];
    struct stat st;

    if (stat(path, &st) != 0 && typed_path(path, strlen(path), cleaned)) {
        path = cleaned;
    }
    if (stat(path, &st) != 0 || !S_ISREG(st.st_mode)) {
        return false;
    }
    *stamp = (struct stamp){(int64_t)st.st_ino, st.st_size, st.st_ctim.tv_sec, st.st_ctim.tv_nsec};
    return memcmp(stamp, &before, sizeof before) != 0;
}

/* Returns a file that has changed, or NULL. */
static const char *update_stamps(struct stamp stamps[FILES])
{
    const char *changed = NULL;

    for (int i = 0; i < FILES; i++) {
        if (watch.paths[i] != NULL && update_stamp(watch.paths[i], &stamps[i])) {
            changed = watch.paths[i];
        }
    }
    return changed;
}

void reload_watch_begin(const struct plan *plan)
{
    watch.paths[CLUSTER_KEY] = plan->request->keyfile;
    watch.paths[ARCHIVE_KEY] = plan->archives ? archiving_key_path() : NULL;
    watch.paths[USERS] = plan->http.auth;
    watch.log = plan->log;
    update_stamps(watch.loaded);
    update_stamps(watch.at_sighup);
}

/* Decides whether a key file or the file of users has changed since the last reload, and has stayed the same since the
 * last look. */
bool reload_watch_is_due(void)
{
    char line[PATH_MAX];
    const char *changed;

    if (clock_ms() - watch.looked_ms < LOOK_MS) {
        return false;
    }
    watch.looked_ms = clock_ms();

    /* A file that has changed since the last look may be half written, so wait until it stays the same. */
    if (update_stamps(watch.seen) != NULL) {
        return false;
    }
    changed = update_stamps(watch.loaded);
    if (changed == NULL) {
        return false;
    }
    snprintf(line, sizeof line, "%s has changed, reloading", changed);
    watch.log(line);
    return true;
}

bool reload_watch_explains_sighup(void)
{
    return update_stamps(watch.at_sighup) != NULL;
}
