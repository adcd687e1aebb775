#include "tools/dust/run/files/crash_remains.h"

#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "tools/dust/run/files/same_disk.h"
#include "tools/dust/run/files/skipped.h"
#include "vfs/paths/hand_out_mark.h"
#include "vfs/util/fd.h"

#define READ_FLAGS (O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC)
#define PIECE_BYTES 16384

void crash_remains_look(struct sync *s, const char *manifest)
{
    char wal[FULL_PATH_SIZE];
    struct stat st;

    /* SQLite deletes the WAL when the manifest is closed. */
    snprintf(wal, sizeof wal, "%s-wal", manifest);
    if (stat(wal, &st) == 0 && !hand_out_is_marked(s->settings->first)) {
        s->crash = (struct crash){.began_ns = same_disk_birth_of(AT_FDCWD, manifest),
            .alive_ns = nanoseconds_of(st.st_mtim),
            .noticed_ns = clock_ns(CLOCK_REALTIME_COARSE)};
    }
}

void crash_remains_note_handover(struct sync *s)
{
    if (s->stored.holder == 0 || s->stored.holder == s->member) {
        return;
    }

    /* A cut has every change from before those in it. These times are from the former holder's own clock. */
    sql_script(&s->store, "CREATE TABLE IF NOT EXISTS handover(member INTEGER PRIMARY KEY, stored_until)");
    sql_run(&s->store,
        "REPLACE INTO handover SELECT ?, max(mtime) FROM (SELECT mtime FROM entry ORDER BY seq DESC LIMIT 100) WHERE "
        "mtime < ?" FIRST_ROWS,
        "ii", s->stored.holder, clock_ns(CLOCK_REALTIME_COARSE));
}

static bool was_stored_by_holder(struct sync *s, const struct location *at)
{
    if (!sql_run(&s->store, "SELECT 1 FROM sqlite_master WHERE name = 'handover'", "")) {
        return false;
    }
    return sql_run(&s->store, "SELECT ? < stored_until FROM handover WHERE member = ?", "ii",
        nanoseconds_of(at->st.st_ctim), s->member);
}

bool crash_remains_is_outdated(struct sync *s, const struct location *at)
{
    int64_t changed_ns = nanoseconds_of(at->st.st_ctim);

    if (!crash_remains_may_be_torn(s, at) || s->crash.began_ns == 0) {
        return false;
    }

    /* The store has an entry for each path that it has had lately, also for a deleted one. */
    if (!sql_run(&s->store,
            "SELECT 1 FROM entry WHERE path = ?1 AND NOT EXISTS(SELECT 1 FROM unstored WHERE path = ?1) "
            "AND NOT EXISTS(SELECT 1 FROM skipped WHERE member = ?2 AND token != 0 AND kind = ?3)",
            "kii", at->key, s->member, (int64_t)SKIP_UNREADABLE)) {
        return false;
    }

    /* A file that was written out has the holder's time, which is before its own creation. */
    if (changed_ns <= s->crash.alive_ns && nanoseconds_of(at->st.st_mtim) < same_disk_birth_of(at->parent, at->name)) {
        return true;
    }
    return was_stored_by_holder(s, at);
}

bool crash_remains_may_be_torn(const struct sync *s, const struct location *at)
{
    int64_t changed_ns = nanoseconds_of(at->st.st_ctim);

    return S_ISREG(at->st.st_mode) && changed_ns > s->crash.began_ns && changed_ns <= s->crash.noticed_ns;
}

static bool has_only_bytes_of(int file, int whole)
{
    char own[PIECE_BYTES], stored[PIECE_BYTES];
    ssize_t n;

    for (off_t at = 0; (n = pread(file, own, sizeof own, at)) > 0; at += n) {
        memset(stored, 0, sizeof stored);
        if (whole >= 0 && pread(whole, stored, (size_t)n, at) < 0) {
            return false;
        }
        for (ssize_t i = 0; i < n; i++) {
            if (own[i] != 0 && own[i] != stored[i]) {
                return false;
            }
        }
    }
    return n == 0;
}

bool crash_remains_is_torn(const struct location *at, const char *whole)
{
    int file = openat(at->parent, at->name, READ_FLAGS), copy = openat(at->parent, whole, READ_FLAGS);
    bool is_torn = file >= 0 && has_only_bytes_of(file, copy);

    fd_close(file);
    fd_close(copy);
    return is_torn;
}
