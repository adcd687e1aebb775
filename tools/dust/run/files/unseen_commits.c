#include "tools/dust/run/files/unseen_commits.h"

#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/inotify.h>
#include <unistd.h>

#include "tools/dust/run/database_file/names.h"
#include "tools/dust/run/files/paths.h"
#include "vfs/paths/data_scope.h"
#include "vfs/paths/refusals.h"
#include "vfs/util/clock.h"
#include "vfs/util/fd.h"

#define SMALLEST_PAGE 512
#define SHARED_LOCK_BYTE 0x40000002
#define REST_MS 2000U
#define MAGIC "SQLite format 3"
#define COUNTER_OFFSET 24
#define COUNTER_VALUES 3U
#define ENDS_OF_USE (IN_CLOSE_WRITE | IN_DELETE | IN_MOVE)

static bool has_lock_of_sqlite(const char *path)
{
    struct flock lock = {.l_type = F_WRLCK, .l_start = SHARED_LOCK_BYTE, .l_len = 1};
    int fd = open(path, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    bool is_locked;

    if (fd < 0) {
        return false;
    }
    is_locked = fcntl(fd, F_GETLK, &lock) == 0 && lock.l_type != F_UNLCK;
    close(fd);
    return is_locked;
}

/* An encrypted database has no header to judge by, but it consists of whole pages. */
static bool may_be_plain_database(struct sync *s, const char *key, const char *path)
{
    struct stat st;

    if (lstat(path, &st) != 0 || !S_ISREG(st.st_mode) || st.st_size == 0 || st.st_size % SMALLEST_PAGE != 0) {
        return false;
    }
    return data_scope_has(path) && !paths_is_dusts(s, key);
}

static void judge(struct sync *s, const struct unseen_commits *u, bool is_certain)
{
    char path[FULL_PATH_SIZE];

    if (may_be_plain_database(s, u->key, paths_full(s, u->key, path)) && (is_certain || has_lock_of_sqlite(path))) {
        refusals_note(REFUSAL_UNSEEN_COMMITS, path);
    }
}

/* Returns false unless the file has SQLite's header. */
static bool read_change_counter(const char *path, uint32_t *counter)
{
    char header[COUNTER_OFFSET + sizeof *counter] = "";

    if (fd_read_start(path, O_NOFOLLOW | O_NONBLOCK, header, sizeof header) < 0) {
        return false;
    }
    memcpy(counter, header + COUNTER_OFFSET, sizeof *counter);
    return memcmp(header, MAGIC, sizeof MAGIC) == 0;
}

static void follow_header(struct sync *s, struct unseen_commits *u, const char *key, uint32_t mask)
{
    uint64_t key_hash = names_hash(key);
    struct written_header *h = &u->headers[key_hash % UNSEEN_HEADERS];
    char path[FULL_PATH_SIZE];
    uint32_t counter;

    if (h->key_hash == key_hash && (mask & ENDS_OF_USE) != 0) {
        h->key_hash = 0;
    }
    if ((mask & IN_MODIFY) == 0 || !may_be_plain_database(s, key, paths_full(s, key, path)) ||
        !read_change_counter(path, &counter)) {
        return;
    }
    if (h->key_hash != key_hash) {
        *h = (struct written_header){.key_hash = key_hash, .counter = counter, .n_values = 1};
    } else if (h->counter != counter) {
        h->counter = counter;
        h->n_values++;
    }
    if (h->n_values == COUNTER_VALUES) {
        refusals_note(REFUSAL_UNSEEN_COMMITS, path);
        h->key_hash = 0;
    }
}

void unseen_commits_take_event(struct sync *s, struct unseen_commits *u, const char *key, uint32_t mask)
{
    size_t length = names_without_journal(key);
    bool is_followed = strncmp(u->key, key, length) == 0 && u->key[length] == '\0';
    bool is_journal = key[length] != '\0';

    if (!is_journal && data_scope_is_set()) {
        follow_header(s, u, key, mask);
    }
    if (is_followed && (mask & ENDS_OF_USE) != 0) {
        u->key[0] = '\0';
    } else if ((mask & IN_MODIFY) != 0 && is_journal) {
        snprintf(u->key, sizeof u->key, "%.*s", (int)length, key);
        judge(s, u, is_followed && clock_ms() - u->written_ms >= REST_MS);
        u->written_ms = clock_ms();
    } else if ((mask & IN_MODIFY) != 0 && is_followed) {
        judge(s, u, true);
        u->key[0] = '\0';
    }
}
