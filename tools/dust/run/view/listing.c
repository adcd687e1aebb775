#include "tools/dust/run/view/listing.h"

#include <dirent.h>
#include <errno.h>
#include <linux/openat2.h>
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "tools/dust/run/database_file/names.h"
#include "tools/dust/run/view/descriptors.h"
#include "tools/dust/run/view/rights.h"
#include "vfs/paths/patterns.h"

static bool is_at_or_below(const char *dir, const char *top, size_t n)
{
    return strncmp(dir, top, n) == 0 && (dir[n] == '\0' || dir[n] == '/');
}

static bool is_near_stem(void *dir, const char *stem, bool is_file)
{
    size_t n = is_file ? (size_t)(patterns_file_name(stem) - stem) : strlen(stem);

    n -= n > 0 && stem[n - 1] == '/';
    return is_at_or_below(dir, stem, n) && (!is_file || ((const char *)dir)[n] == '\0');
}

static bool may_have_databases(const struct file_rules *rules, const char *dir)
{
    const char *member = rules->member;

    return names_may_be_any(rules->patterns) || patterns_match_anywhere(rules->patterns) ||
           (member != NULL && is_near_stem((void *)dir, member, true)) ||
           patterns_visit_stems(rules->patterns, is_near_stem, (void *)dir);
}

/* Removes the hidden entries from the n bytes, and returns how many bytes are left. */
static size_t keep_visible(const char *patterns, const char *dir, char *entries, size_t n)
{
    char path[PATH_SIZE];
    size_t kept = 0;

    for (size_t at = 0, len; at < n; at += len) {
        const struct dirent64 *d = (const struct dirent64 *)(void *)(entries + at);

        len = d->d_reclen;
        if (!names_may_be_hidden(d->d_name) || snprintf(path, sizeof path, "%s/%s", dir, d->d_name) >= PATH_SIZE ||
            !names_is_hidden(patterns, path)) {
            memmove(entries + kept, d, len);
            kept += len;
        }
    }
    return kept;
}

/* Returns whether the caller has to see dust's files too. dust itself does, and so does a tool such as `chown -R`. */
static bool needs_all_names(const struct caller *c)
{
    char name[NAME_MAX];

    caller_program_name(c, name);
    return names_is_permission_tool(name, false) || caller_is_command(c) || caller_has_dust(c);
}

/* ---- opening ---- */

static bool has_hidden_entry(const char *patterns, const char *dir, int own)
{
    _Alignas(struct dirent64) char entries[FILTER_LISTING_BYTES];
    ssize_t n;

    while ((n = getdents64(own, entries, sizeof entries)) > 0) {
        if (keep_visible(patterns, dir, entries, (size_t)n) != (size_t)n) {
            return true;
        }
    }
    return false;
}

static bool has_same_root(const struct caller *c)
{
    int root = caller_open_base(c, AT_FDCWD, true);
    struct statx its, ours;
    bool is_known;

    if (root < 0) {
        return false;
    }
    is_known = statx(root, "", AT_EMPTY_PATH, STATX_INO | STATX_MNT_ID, &its) == 0 &&
               statx(AT_FDCWD, "/", 0, STATX_INO | STATX_MNT_ID, &ours) == 0;
    close(root);
    return is_known && its.stx_mnt_id == ours.stx_mnt_id && its.stx_ino == ours.stx_ino;
}

static int open_from(int base, const char *path, int flags, uint64_t resolve)
{
    struct open_how how = {.flags = O_DIRECTORY | O_CLOEXEC | ((unsigned)flags & (O_NOFOLLOW | O_NONBLOCK)),
        .resolve = resolve | RESOLVE_NO_MAGICLINKS};

    return (int)syscall(SYS_openat2, base, path, &how, sizeof how);
}

/* Opens the directory that the call would reach, and never one outside the caller's root. Returns -1 if it cannot. */
static int open_directory(const struct caller *c, struct open_call call, const char *path)
{
    bool is_confined = (call.resolve & (RESOLVE_BENEATH | RESOLVE_IN_ROOT)) != 0;
    int base = caller_open_base(c, call.dirfd, path[0] == '/' && !is_confined), own;
    uint64_t limit = path[0] == '/' ? RESOLVE_IN_ROOT : RESOLVE_BENEATH;

    if (base < 0) {
        return -1;
    }
    own = open_from(base, path, call.flags, is_confined ? call.resolve : call.resolve | limit);

    /* The path leaves its starting directory, as with `..`. That is safe to follow if both processes have the same
     * root. */
    if (own < 0 && (errno == EXDEV || errno == EAGAIN) && has_same_root(c)) {
        own = open_from(base, path, call.flags, call.resolve);
    }
    close(base);
    return own;
}

/* Gives the caller `own` at this offset if the directory has something to hide from it. */
static int64_t give_trapped(struct view_table *list, const struct caller *c, int own, off_t offset, bool closes_on_exec)
{
    const struct file_rules *rules = &list->settings.rules;
    char dir[PATH_MAX];
    int64_t number;

    if (!descriptor_path(own, dir) || strlen(dir) > DATABASE_PATH_MAX) {
        return ANSWER_PASS;
    }
    if (!may_have_databases(rules, strcmp(dir, "/") != 0 ? dir : "") || !has_hidden_entry(rules->patterns, dir, own)) {
        return ANSWER_PASS;
    }
    if (needs_all_names(c) || !caller_may_read(c, dir) || lseek(own, offset, SEEK_SET) < 0) {
        return ANSWER_PASS;
    }
    number = descriptors_reserve(list->settings.filter, c, RANGE_DIRECTORY);
    return number >= 0 ? caller_give(c, own, (int)number, closes_on_exec) : ANSWER_PASS;
}

/* Answers the open of a directory that has dust's own files with a descriptor whose listings are trapped. GNU tar opens
 * a directory as it does a file, with O_NONBLOCK. SQLite's opens of one, for a flush, have neither flag. */
int64_t listing_open(struct view_table *list, const struct caller *c, struct open_call call)
{
    bool only_reads = (call.flags & (O_ACCMODE | O_CREAT | O_TRUNC | O_PATH)) == O_RDONLY;
    bool may_list = only_reads && (call.flags & (O_DIRECTORY | O_NONBLOCK)) != 0;
    char path[PATH_MAX];
    int64_t answer;
    int own;

    if (!may_list || c->is_32_bit || !caller_read_text(c, call.path, path)) {
        return ANSWER_PASS;
    }
    own = open_directory(c, call, path);
    if (own < 0) {
        return ANSWER_PASS;
    }
    answer = give_trapped(list, c, own, 0, (call.flags & O_CLOEXEC) != 0);
    close(own);
    return answer;
}

/* Answers a dup of a directory's descriptor with another one whose listings are trapped, so that the duplicate hides
 * dust's files too. */
int64_t listing_duplicate(struct view_table *list, const struct caller *c)
{
    bool closes_on_exec = c->call == SYS_fcntl && (int)c->args[1] == F_DUPFD_CLOEXEC;
    bool wants_high_number = c->call == SYS_fcntl && (int)c->args[2] > list->settings.filter->first;
    int fd = (int)c->args[0], own = caller_open_descriptor(c, fd, O_RDONLY | O_DIRECTORY);
    int64_t answer = ANSWER_PASS;
    uint64_t offset;

    if (own < 0) {
        return ANSWER_PASS;
    }

    /* The duplicate is really a second open, so it would not share a lock of the original. */
    if (!wants_high_number && !caller_has_lock(c, fd) && caller_offset(c, fd, &offset)) {
        answer = give_trapped(list, c, own, (off_t)offset, closes_on_exec);
    }
    close(own);
    return answer;
}

/* ---- reading ---- */

/* Makes the caller's getdents64 through `own`, which is at the same offset, and leaves out the hidden names. */
static int64_t read_visible(const char *patterns, const struct caller *c, const char *dir, int own)
{
    _Alignas(struct dirent64) char entries[FILTER_LISTING_BYTES];
    int fd = (int)c->args[0], flags;
    bool is_large = (uint32_t)c->args[2] > sizeof entries; /* the kernel would read further than this does */
    size_t room = is_large ? sizeof entries : (uint32_t)c->args[2], kept = 0;
    bool has_hidden = false;
    ssize_t n = 1;

    /* An empty result would mean the end of the directory, so read on if all entries were hidden. */
    while (kept == 0 && n > 0 && (n = getdents64(own, entries, room)) > 0) {
        kept = keep_visible(patterns, dir, entries, (size_t)n);
        has_hidden = has_hidden || kept != (size_t)n;
    }
    if (n < 0 || !(has_hidden || is_large) || (is_large && needs_all_names(c))) {
        return ANSWER_PASS;
    }

    /* `own` replaces the caller's descriptor, to advance its offset. That would release a lock on it. */
    if (caller_has_lock(c, fd)) {
        return ANSWER_PASS;
    }
    flags = caller_flags(c, fd);
    if (flags < 0 || (flags & O_PATH) != 0) {
        return ANSWER_PASS;
    }

    /* The entries go first. If either step fails, the offset has not moved, and the kernel can still answer. */
    if (kept != 0 && !caller_write(c, c->args[1], entries, kept)) {
        return ANSWER_PASS;
    }
    if (caller_give(c, own, fd, (flags & O_CLOEXEC) != 0) < 0) {
        return ANSWER_PASS;
    }
    return (int64_t)kept;
}

/* Answers a trapped getdents64 by reading the same directory here, from the caller's offset, without dust's own
 * files. */
int64_t listing_call(struct view_table *list, const struct caller *c)
{
    const struct file_rules *rules = &list->settings.rules;
    int64_t answer = ANSWER_PASS;
    char dir[PATH_MAX] = "";
    uint64_t offset;
    int own;

    if (!caller_resolve(c, (int)c->args[0], dir) || strlen(dir) > DATABASE_PATH_MAX) {
        return ANSWER_PASS;
    }
    dir[strlen(dir) - 1] = '\0'; /* the slash before the empty name */
    if (!may_have_databases(rules, dir) || !caller_offset(c, (int)c->args[0], &offset)) {
        return ANSWER_PASS;
    }
    own = open(dir[0] != '\0' ? dir : "/", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (own >= 0) {
        struct stat its, ours;

        /* The directory was opened by its path, which may lead to another one by now. */
        if (caller_stat(c, (int)c->args[0], &its) && fstat(own, &ours) == 0 && its.st_dev == ours.st_dev &&
            its.st_ino == ours.st_ino && lseek(own, (off_t)offset, SEEK_SET) >= 0) {
            answer = read_visible(rules->patterns, c, dir, own);
        }
        close(own);
    }
    return answer;
}
