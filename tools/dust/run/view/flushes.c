#include "tools/dust/run/view/flushes.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "tools/dust/common/identity.h"
#include "tools/dust/common/local_files.h"
#include "tools/dust/common/sync_status.h"
#include "tools/dust/run/database_file/flush_request.h"
#include "tools/dust/run/view/descriptors.h"
#include "tools/dust/run/view/links.h"
#include "tools/dust/run/view/proxy_write.h"
#include "tools/dust/run/view/rights.h"

struct trapped_flush {
    struct view_table *list;
    const struct caller *caller;
};

static bool is_wanted(const void *caller)
{
    return caller_is_waiting(caller);
}

static bool is_replicated(const struct view_table *list, const char *path)
{
    struct sync_summary files = sync_status_sum(list->settings.rules.member);

    return local_files_is_covered(files.directories, path);
}

/* Sends a request to the holder of the files, and waits for its answer. Returns 0 or an errno value. */
static int send_request(const struct flush_request *r, void *ctx)
{
    const struct trapped_flush *flush = ctx;
    const struct file_rules *rules = &flush->list->settings.rules;
    int answer;

    flush->list->n_flushing++;
    answer = flush_request_send(&(struct flush_sender){rules->member, is_wanted, flush->caller}, r);
    flush->list->n_flushing--;
    return flush_request_result(answer, rules->token != 0 ? getenv(COVERED_VARIABLE) : NULL, r->path);
}

static int64_t pass_unless(int error)
{
    return error == 0 ? ANSWER_PASS : -error;
}

static bool is_watching(const struct view_table *list)
{
    return list->settings.filter->traps_flushes && list->settings.rules.member != NULL;
}

/* ---- flushes ---- */

int64_t flushes_all(struct view_table *list, const struct caller *c)
{
    struct flush_request r;

    if (!is_watching(list)) {
        return ANSWER_PASS;
    }
    flush_request_init(&r, FLUSH_ALL, &(struct stat){.st_mode = 0});
    return pass_unless(send_request(&r, &(struct trapped_flush){list, c}));
}

/* Returns 0 or an errno value. */
static int await_descriptor(
    struct view_table *list, const struct caller *c, int fd, enum flush_kind kind, const struct stat *st)
{
    struct flush_request r;

    flush_request_init(&r, kind, st);
    if (!caller_path_of(c, fd, r.path)) {
        r.path[0] = '\0';
    }
    return send_request(&r, &(struct trapped_flush){list, c});
}

/* With a rollback journal, SQLite flushes the directory for each commit, so this has to be cheap. */
static bool is_stored_directory(const struct view_table *list, const struct caller *c)
{
    char path[PATH_MAX];

    return list->settings.has_stored_all() && caller_path_of(c, (int)c->args[0], path) &&
           local_files_is_covered(getenv(COVERED_VARIABLE), path);
}

/* Makes a trapped fsync wait until the file is stored, and then leaves the flush itself to the kernel. */
int64_t flushes_descriptor(struct view_table *list, const struct caller *c)
{
    int fd = (int)c->args[0];
    enum flush_kind kind;
    struct stat st;

    if (!is_watching(list)) {
        return ANSWER_PASS;
    }
    if (!caller_stat(c, fd, &st)) {
        /* If the caller cannot be inspected, its file is not known, so the flush waits for all files. */
        return errno == ENOENT ? ANSWER_PASS : flushes_all(list, c);
    }
    if (S_ISDIR(st.st_mode) && is_stored_directory(list, c)) {
        return ANSWER_PASS;
    }
    /* A process that hosts the member flushes the directory of a database, and the holder may be waiting for that. */
    if (S_ISDIR(st.st_mode) && (caller_has_dust(c) || caller_is_command(c))) {
        return ANSWER_PASS;
    }
    kind = flush_kind_of_descriptor(c->thread, caller_flags(c, fd), &st);
    return pass_unless(await_descriptor(list, c, fd, kind, &st));
}

int64_t flushes_mapping(struct view_table *list, const struct caller *c)
{
    struct trapped_flush flush = {list, c};
    int mappings, error;

    if (!is_watching(list)) {
        return ANSWER_PASS;
    }
    mappings = identity_open_proc(c->thread, "maps", O_RDONLY);
    if (mappings < 0) {
        return flushes_all(list, c);
    }
    error = flush_request_for_mappings(mappings, c->args[0], c->args[1], send_request, &flush);
    return pass_unless(error);
}

/* ---- synchronous writes ---- */

/* Is it a regular file that is not dust's own? Closing a descriptor of a member's file would release this process's locks. */
static bool is_programs_file(const struct caller *c, int fd, struct stat *st)
{
    char path[PATH_MAX];

    if (!caller_stat(c, fd, st) || !S_ISREG(st->st_mode) || !caller_path_of(c, fd, path)) {
        return false;
    }
    return !flush_request_is_dusts(path);
}

/* Waits until a write that this process has made for the caller is stored. `answer` is that write's result. */
static int64_t await_write(
    struct view_table *list, const struct caller *c, int fd, const struct stat *st, int64_t answer)
{
    int error;

    if (answer < 0 && answer != ANSWER_PASS) {
        return answer;
    }
    error = await_descriptor(list, c, fd, FLUSH_WRITES, st);

    /* A signal must not make the kernel repeat a write that has been made. */
    caller_hold(c);
    return error == 0 ? answer : -error;
}

int64_t flushes_write(struct view_table *list, const struct caller *c)
{
    int fd = (int)c->args[0], flags = is_watching(list) ? caller_flags(c, fd) : -1;
    struct stat st;

    if (flags < 0 || !proxy_write_is_synchronous(c, flags) || !is_programs_file(c, fd, &st)) {
        return ANSWER_PASS;
    }
    return await_write(list, c, fd, &st, proxy_write(c, flags));
}

int64_t flushes_copy(struct view_table *list, const struct caller *c, int from, int to)
{
    int flags = is_watching(list) ? caller_flags(c, to) : -1;
    struct stat source, target;

    if (flags < 0 || (flags & O_DSYNC) == 0 || !is_programs_file(c, to, &target)) {
        return ANSWER_PASS;
    }
    if (c->call == SYS_splice || !is_programs_file(c, from, &source)) {
        return -EINVAL;
    }
    return await_write(list, c, to, &target, proxy_copy(c, from, to));
}

/* ---- notices ---- */

static void send_notice(struct view_table *list, const struct caller *c, enum flush_kind kind, const struct stat *st)
{
    struct flush_request r;

    if (S_ISREG(st->st_mode) && st->st_size >= LARGE_FILE_BYTES) {
        flush_request_init(&r, kind, st);
        (void)send_request(&r, &(struct trapped_flush){list, c});
    }
}

static bool may_edit(const struct caller *c)
{
    if (c->call == SYS_fallocate) {
        return flush_fallocate_overwrites((int)c->args[1]);
    }
    if (c->call == SYS_fcntl) {
        return (c->args[2] & O_APPEND) == 0 && (caller_flags(c, (int)c->args[0]) & O_APPEND) != 0;
    }
    return true;
}

int64_t flushes_edit(struct view_table *list, const struct caller *c)
{
    struct stat st;

    if (is_watching(list) && caller_stat(c, (int)c->args[0], &st) && st.st_size >= LARGE_FILE_BYTES && may_edit(c)) {
        send_notice(list, c, FLUSH_OPEN_READ_WRITE, &st);
    }
    return ANSWER_PASS;
}

/* ---- opens ---- */

/* Finds this process's path of the file that the open would reach. */
static bool resolve(const struct caller *c, struct open_call call, char path[PATH_MAX])
{
    if (!caller_read_text(c, call.path, path)) {
        return false;
    }
    if (call.resolve != 0) {
        return links_resolve_restricted(c, call.dirfd, path, call.flags, call.resolve);
    }
    if ((call.flags & (O_NOFOLLOW | O_EXCL)) == 0) {
        links_follow(c, call.dirfd, path);
    }
    return caller_resolve(c, call.dirfd, path);
}

/* Opens the file for the caller, under a number whose writes are trapped. If this fails, the kernel makes the open, and
 * reports its own error. */
static int64_t give_trapped_descriptor(
    const struct view_table *list, const struct caller *c, struct open_call call, const char *path)
{
    int own = caller_open_file(c, path, call.flags | O_NOFOLLOW | O_CLOEXEC, call.mode);
    int64_t answer;

    if (own < 0) {
        return ANSWER_PASS;
    }
    answer = descriptors_reserve(list->settings.filter, c, RANGE_DATABASE);
    if (answer >= 0) {
        answer = caller_give(c, own, (int)answer, (call.flags & O_CLOEXEC) != 0);
    }
    close(own);
    return answer;
}

/* Tells the holder of an open of a large file for writing, and gives a synchronous open of a replicated file a
 * descriptor whose writes are trapped. */
int64_t flushes_open(struct view_table *list, const struct caller *c, struct open_call call)
{
    bool writes = (call.flags & O_ACCMODE) != O_RDONLY && (call.flags & (O_PATH | O_DIRECTORY)) == 0;
    char path[PATH_MAX];
    struct stat st;
    bool exists;

    if (!writes || !is_watching(list) || !resolve(c, call, path)) {
        return ANSWER_PASS;
    }
    exists = lstat(path, &st) == 0;
    if (exists && !S_ISREG(st.st_mode)) {
        return ANSWER_PASS;
    }

    /* The holder has to know how a large file is opened, to decide how much of it to read. */
    if (exists) {
        send_notice(list, c, flush_kind_of_open(call.flags), &st);
    }
    if ((call.flags & O_DSYNC) == 0 || c->is_32_bit || !is_replicated(list, path)) {
        return ANSWER_PASS;
    }
    if (flush_request_is_dusts(path)) {
        return ANSWER_PASS;
    }
    return give_trapped_descriptor(list, c, call, path);
}
