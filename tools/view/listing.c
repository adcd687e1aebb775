#include "tools/view/listing.h"

#include <dirent.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "tools/files/names.h"
#include "vfs/util/patterns.h"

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

    return rules->patterns == NULL || patterns_match_anywhere(rules->patterns) ||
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

static int64_t read_visible(const char *patterns, const struct caller *c, const char *dir, int own)
{
    _Alignas(struct dirent64) char entries[FILTER_LISTING_BYTES];
    int fd = (int)c->args[0], flags;
    bool has_hidden = false;
    size_t kept = 0;
    ssize_t n = 1;

    while (kept == 0 && n > 0 && (n = getdents64(own, entries, (uint32_t)c->args[2] % sizeof entries)) > 0) {
        kept = keep_visible(patterns, dir, entries, (size_t)n);
        has_hidden = has_hidden || kept != (size_t)n;
    }
    if (n < 0 || !has_hidden || caller_has_lock(c, fd) || (flags = caller_flags(c, fd)) < 0 || (flags & O_PATH) != 0 ||
        (kept != 0 && !caller_write(c, c->args[1], entries, kept)) ||
        caller_give(c, own, fd, (flags & O_CLOEXEC) != 0) < 0) {
        return ANSWER_PASS;
    }
    return (int64_t)kept;
}

int64_t listing_call(struct shown_list *list, const struct caller *c)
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

        if (caller_stat(c, (int)c->args[0], &its) && fstat(own, &ours) == 0 && its.st_dev == ours.st_dev &&
            its.st_ino == ours.st_ino && lseek(own, (off_t)offset, SEEK_SET) >= 0) {
            answer = read_visible(rules->patterns, c, dir, own);
        }
        close(own);
    }
    return answer;
}
