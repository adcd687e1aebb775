#include "tools/dust/run/database_file/settle.h"

#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#include "tools/dust/common/complain.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/member_path.h"
#include "tools/dust/run/database_file/cluster.h"
#include "tools/dust/run/database_file/content.h"
#include "tools/dust/run/database_file/names.h"
#include "tools/dust/run/database_file/staging.h"
#include "vfs/format/mark.h"
#include "vfs/paths/placeholder.h"
#include "vfs/util/clock.h"
#include "vfs/util/fd.h"

#define PARTIAL_S 3600
#define WRITER_LOOK_MS 10
#define WRITER_PAUSE_MS 1000U
#define WRITER_WAIT_MS 30000U

/* Locks the directory of the notes, so that nobody else settles their files. Returns its descriptor, or -1. */
int settle_lock(const char *first, bool may_create)
{
    while (!may_create || pending_make_directory(first)) {
        int fd = open(DATA_FILE(first, DATA_WRITES), O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
        struct stat st;

        if (fd < 0 && (errno != ENOENT || !may_create)) {
            break;
        }
        while (fd >= 0 && flock(fd, LOCK_EX) != 0 && errno == EINTR) {
        }

        /* The previous holder may have removed the directory, and a lock on that one keeps nobody out. */
        if (fd >= 0 && fstat(fd, &st) == 0 && st.st_nlink != 0) {
            return fd;
        }
        fd_close(fd);
    }
    return -1;
}

void settle_unlock(const char *first, int fd)
{
    rmdir(DATA_FILE(first, DATA_WRITES));
    flock(fd, LOCK_UN);
    close(fd);
}

const char *settle_member_for(const struct file_rules *rules, const char *path)
{
    if (placeholder_exists(path)) {
        return path;
    }
    return rules->member != NULL && is_member(rules->member) ? rules->member : NULL;
}

struct settling {
    struct file_rules rules;
    const char *first;
    enum pending_event event;
    struct pending_scope scope;
    const char *closed; /* the file whose closer gets the result; may be NULL */
    int error;
};

static bool is_closed_by_asker(const struct settling *s, const char *file)
{
    return s->closed != NULL && strcmp(s->closed, file) == 0;
}

static bool happens_to(const struct settling *s, enum pending_event event, const struct pending *p)
{
    return s->event == event && pending_is_in_scope(p, s->scope);
}

/* ---- one file. These return whether its note is to go ---- */

/* Puts back a staging file that has no watcher and no writer. */
static bool settle_staged(struct settling *s, const struct pending *p, const char *staged)
{
    bool is_asked = is_closed_by_asker(s, staged) || is_closed_by_asker(s, p->path);
    int error = is_asked ? 0 : staging_check_restart(s->first, p->path, staged);

    if (error == 0 && !staging_is_untouched(staged)) {
        error = names_is_member(p->path) ? content_replace(&s->rules, p->path, staged, &p->counter) : ENOENT;
    }
    if (is_asked || (s->closed == NULL && error == CLUSTER_UNAVAILABLE)) {
        s->error = error;
    }

    /* No closer can be told of the failure, so the file is kept for another attempt. */
    if (error == CLUSTER_UNAVAILABLE && !is_asked) {
        return false;
    }
    staging_remove(staged, error);
    return true;
}

/* Discards an incomplete file once no further piece is to be expected. */
static bool settle_partial(struct settling *s, const struct pending *p, const char *staged, const char *partial)
{
    struct stat st;
    bool is_old = lstat(partial, &st) != 0 || llabs((long long)(time(NULL) - st.st_ctime)) > PARTIAL_S;

    if (is_closed_by_asker(s, staged)) {
        s->error = EPERM;
    } else if (!is_old && !happens_to(s, PENDING_RELEASE, p) && !happens_to(s, PENDING_EXIT, p)) {
        return false;
    }
    staging_remove(partial, content_refuse_unsound(p->path, "the program did not complete it"));
    return true;
}

/* Imports a sound file that the patterns match. After a failure that the program is told of, or a refusal, the file is
 * deleted, or it would be imported later all the same. */
static int import_or_remove(const struct file_rules *rules, const char *path, bool is_asked)
{
    char why[CONTENT_FINDING_SIZE];
    int error = names_is_wanted(rules->patterns, path) && content_is_sound(path, why) ? cluster_import(rules, path) : 0;

    if (error != 0 && (is_asked || error == EPERM) && !is_member(path)) {
        unlink(path);
        if (error == EEXIST) {
            (void)content_checkpoint(rules, path); /* the open moves the cluster's database into place */
        }
    }
    return error;
}

/* Returns whether the file is a sound database. dust takes over every connection to a member's path, so a file in the
 * place of a placeholder is checked under another name. If it cannot get one, the put-back checks it. */
static bool is_complete(const char *first, const char *path)
{
    char why[CONTENT_FINDING_SIZE], other[PENDING_NAME_SIZE];
    bool is_sound;

    if (!placeholder_exists(path)) {
        return content_is_sound(path, why);
    }
    unlink(data_file(other, sizeof other, first, DATA_WRITES "/check.%ld", syscall(SYS_gettid)));
    is_sound = link(path, other) != 0 || content_is_sound(other, why);
    unlink(other);
    return is_sound;
}

/* A file in the place of a placeholder becomes a staging file, once no more is to be written to it. */
static bool settle_over_placeholder(struct settling *s, const struct pending *p, const char *staged)
{
    bool is_used = happens_to(s, PENDING_USE, p) || happens_to(s, PENDING_RELEASE, p), is_ready;

    if (pending_is_held(p->path)) {
        is_ready = is_used && is_complete(s->first, p->path);
    } else {
        is_ready = is_used || is_closed_by_asker(s, p->path) || happens_to(s, PENDING_EXIT, p) ||
                   is_complete(s->first, p->path);
    }
    return is_ready && rename(p->path, staged) == 0 && settle_staged(s, p, staged);
}

/* Returns whether the file is certainly not going to be a database. A file that is written in any order has zeros until
 * its first piece comes. */
static bool has_other_header(const char *path)
{
    static const uint8_t zeros[HEADER_SIZE];
    uint8_t header[HEADER_SIZE];
    bool is_read = fd_read_start(path, O_NOFOLLOW | O_NONBLOCK, header, sizeof header) == sizeof header;

    return is_read && !header_valid(header) && memcmp(header, zeros, sizeof zeros) != 0;
}

/* Imports a file that was written under a new name, once it is a database and its writer has closed it. */
static bool settle_in_place(struct settling *s, const struct pending *p, const char *staged)
{
    bool is_asked = is_closed_by_asker(s, p->path), is_held;
    int error;

    if (names_is_member(p->path) && !placeholder_exists(p->path)) {
        return true;
    }
    is_held = pending_is_held(p->path);

    /* The note stays only while the file is being written and may still become a database. */
    if (!names_is_plain_database(p->path)) {
        return !is_held || has_other_header(p->path);
    }
    if (placeholder_exists(p->path)) {
        return settle_over_placeholder(s, p, staged);
    }
    if (is_held) {
        return false;
    }
    error = import_or_remove(&s->rules, p->path, is_asked);
    s->error = is_asked ? error : s->error;
    return is_asked || error != CLUSTER_UNAVAILABLE;
}

static bool settle_file(struct settling *s, const struct pending *p)
{
    char staged[PENDING_NAME_SIZE], partial[PENDING_NAME_SIZE];

    if (pending_is_watched(pending_name(s->first, p->path, PENDING_STAGED, staged))) {
        return false;
    }
    if (access(staged, F_OK) == 0) {
        return !pending_is_held(staged) && settle_staged(s, p, staged);
    }
    if (access(pending_name(s->first, p->path, PENDING_PARTIAL, partial), F_OK) == 0) {
        return settle_partial(s, p, staged, partial);
    }
    return settle_in_place(s, p, staged);
}

/* ---- all files ---- */

static bool settle_one(void *ctx, const struct pending *p)
{
    char name[PENDING_NAME_SIZE];
    struct settling *s = ctx;

    s->rules.token = p->token;
    s->rules.run = p->run;
    if (settle_file(s, p)) {
        unlink(pending_name(s->first, p->path, PENDING_SOCKET, name)); /* of a watcher that has died */
        unlink(pending_name(s->first, p->path, "", name));
    }
    return false;
}

static int settle_all(struct settling s)
{
    int notes = settle_lock(s.first, false);

    if (notes >= 0) {
        s.rules.locked_path = s.first; /* each note has its writer's token */
        pending_visit(s.first, settle_one, &s);
        settle_unlock(s.first, notes);
    }
    return s.error;
}

static int tell_and_settle(struct settling s)
{
    int error =
        pending_tell_all(s.first, s.scope, (struct pending_message){.event = s.event, .caller = s.rules.caller});

    return error != 0 ? error : settle_all(s);
}

static bool is_written_by_other(const struct file_rules *rules, const char *first, const char *path)
{
    char note[PENDING_NAME_SIZE];
    struct pending p;

    if (!pending_read(pending_name(first, path, "", note), &p) || p.writer == rules->caller) {
        return false;
    }
    return (!names_is_member(path) || placeholder_exists(path)) && pending_is_held(path) && !has_other_header(path);
}

/* Waits while another process writes the file at this path. The open would make a database of a file that is half
 * written. Its writer may also keep the complete file open. */
static int await_writer(const struct file_rules *rules, const char *first, const char *path)
{
    uint64_t began_ms = clock_ms(), written_ms = began_ms;
    struct stat before = {.st_size = 0}, now;

    while (is_written_by_other(rules, first, path) && lstat(path, &now) == 0) {
        if (content_has_changed(&before, &now)) {
            before = now;
            written_ms = clock_ms();
        } else if (clock_ms() - written_ms >= WRITER_PAUSE_MS) {
            if (!names_is_plain_database(path) || is_complete(first, path)) {
                return 0;
            }
            written_ms = clock_ms();
        }
        if (clock_ms() - began_ms >= WRITER_WAIT_MS) {
            log_notice("cannot open %s, because another process is still writing it. Try again later", path);
            return EBUSY;
        }
        poll(NULL, 0, WRITER_LOOK_MS);
    }
    return 0;
}

int settle_unwatched(const struct file_rules *rules, const char *first)
{
    return settle_all((struct settling){.rules = *rules, .first = first});
}

int settle_before(const struct file_rules *rules, enum pending_event event, const char *path)
{
    char own[REAL_PATH_SIZE];
    const char *first = rules->member != NULL ? rules->member : first_database(path, own);
    int error;

    if (access(DATA_FILE(first, DATA_WRITES), F_OK) != 0) {
        return 0;
    }
    error = event == PENDING_USE ? await_writer(rules, first, path) : 0;
    if (error != 0) {
        return error;
    }
    return tell_and_settle((struct settling){.rules = *rules, .first = first, .event = event, .scope = {.path = path}});
}

void settle_at_exit(const struct file_rules *rules)
{
    if (rules->member != NULL) {
        (void)tell_and_settle((struct settling){
            .rules = *rules, .first = rules->member, .event = PENDING_EXIT, .scope = {.run = rules->run}});
    }
}

/* Brings a file that the program has just closed into the cluster, and returns the result for that close. */
int settle_closed_file(const struct file_rules *rules, const char *file)
{
    const char *inside = strstr(file, DATA_SUFFIX "/" DATA_WRITES "/");
    struct settling s = {.rules = *rules, .first = settle_member_for(rules, file), .closed = file};
    char first[PATH_SIZE];
    int error;

    /* A staging file lies in its member's data directory, so its path begins with that of the first database. */
    if (inside != NULL) {
        snprintf(first, sizeof first, "%.*s", (int)(inside - file), file);
        s.first = first;
    }
    error = s.first != NULL ? settle_all(s) : 0;
    if (error != 0 || inside != NULL) {
        return error;
    }
    /* It has no note, or the tick has just failed to import it. */
    return names_is_plain_database(file) && !pending_is_held(file) ? import_or_remove(rules, file, true) : 0;
}
