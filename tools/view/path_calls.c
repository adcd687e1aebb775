#include "tools/view/path_calls.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "tools/common/complain.h"
#include "tools/common/member_path.h"
#include "tools/common/unused.h"
#include "tools/view/real_file.h"
#include "tools/view/rights.h"
#include "vfs/util/patterns.h"

#define SQLITE_FLAGS (O_NOFOLLOW | O_CLOEXEC)
#define NOT_SQLITE_FLAGS (O_WRONLY | O_NONBLOCK | O_DIRECTORY | O_PATH | O_TRUNC | O_APPEND | O_NOCTTY)

static bool read_path(struct shown_list *list, const struct caller *c, uint64_t address, char path[PATH_MAX])
{
    if (caller_read_text(c, address, path)) {
        return true;
    }
    if (errno == EPERM && shown_is_new_warning(list, "")) {
        complain(EXIT_OK,
            "warning: process %d cannot write to a member, because dust may not read its memory. It has changed its "
            "user, or made itself undumpable. Start `dust run` as the user that the program runs as",
            c->thread);
    }
    return false;
}

/* Cuts the suffix of a database's other files off the path. */
static enum view_file split_suffix(char *path)
{
    static const char *const suffixes[VIEW_FILES] = {
        [VIEW_WAL] = "-wal", [VIEW_INDEX] = "-shm", [VIEW_JOURNAL] = "-journal"};
    char *dash = strrchr(path, '-');

    for (enum view_file file = VIEW_WAL; dash != NULL && file < VIEW_FILES; file++) {
        if (strcmp(dash, suffixes[file]) == 0) {
            *dash = '\0';
            return file;
        }
    }
    return VIEW_DATABASE;
}

/* A cheap test, before the path is resolved. */
static bool has_known_name(struct shown_list *list, const char *path)
{
    const char *name = patterns_file_name(path);

    return shown_has_name(list, name) ||
           (list->settings.patterns != NULL && patterns_match_name(list->settings.patterns, name));
}

static bool is_wanted(struct shown_list *list, const char *path)
{
    return is_member(path) || (list->settings.patterns != NULL && patterns_match(list->settings.patterns, path));
}

/* `dust run` may have more rights than a process of its program, which must not get them from the view. */
static bool is_left_to_kernel(struct shown_list *list, const struct caller *c, const char *path)
{
    if (caller_has_dust(c)) {
        return true;
    }
    if (caller_may_write(c, path)) {
        return false;
    }
    if (shown_is_new_warning(list, "user")) {
        complain(EXIT_OK,
            "warning: process %d has changed to a user that may not write to %s. Start `dust run` as the user that "
            "the program runs as",
            c->thread, path);
    }
    return true;
}

/* ---- open ---- */

static int64_t give(
    struct shown_list *list, const struct caller *c, const struct shown *s, enum view_file file, int flags)
{
    const struct filter *filter = list->settings.filter;
    enum range range = file == VIEW_DATABASE ? RANGE_DATABASE : file == VIEW_INDEX ? RANGE_INDEX : RANGE_LOG;
    char own[64];
    int64_t answer;
    int fd;

    snprintf(own, sizeof own, "/proc/self/fd/%d", view_descriptor(s->view, file));
    fd = open(own, (flags & O_ACCMODE) | O_CLOEXEC); /* with an offset of its own */
    if (fd < 0) {
        return -errno;
    }
    pthread_mutex_lock(&list->giving);
    answer = file != VIEW_DATABASE || view_lend(fd)
                 ? caller_give(c, fd, filter_range_start(filter, range), filter->count, true)
                 : -errno;
    pthread_mutex_unlock(&list->giving);
    close(fd);
    return answer;
}

static void name_other_database(struct shown_list *list, const char *path)
{
    if (!is_member(path) && shown_is_new_warning(list, path)) {
        complain(EXIT_OK, OTHER_DATABASE, path);
    }
}

/* *found is the database's entry, or NULL. It may be added here. */
static int64_t open_part(struct shown_list *list, const struct caller *c, const char *path, enum view_file file,
    int flags, struct shown **found)
{
    struct shown *s = *found;

    if (file != VIEW_DATABASE && s == NULL && file != VIEW_INDEX && (flags & O_CREAT) != 0 && !is_wanted(list, path)) {
        name_other_database(list, path);
    }
    if ((s == NULL && (file != VIEW_DATABASE || !is_wanted(list, path))) || is_left_to_kernel(list, c, path)) {
        return ANSWER_PASS;
    }
    if (file == VIEW_DATABASE && (flags & O_CREAT) == 0 && (access(path, F_OK) != 0 || unused_is_marked(path))) {
        return -ENOENT;
    }
    s = *found = s != NULL ? s : shown_add(list, path, (flags & O_CREAT) != 0);
    if (s == NULL) {
        return -EISDIR; /* after any other error SQLite tries again for reading only, which may then succeed */
    }
    if (file == VIEW_DATABASE) {
        unused_unmark(path);
    }
    return s->view != NULL ? give(list, c, s, file, flags) : ANSWER_PASS;
}

static int64_t open_for_sqlite(struct shown_list *list, const struct caller *c, char *path, int flags)
{
    enum view_file file = split_suffix(path);
    struct shown *s;
    int64_t answer;

    if (file == VIEW_DATABASE) {
        shown_forget_if_gone(list, path);
    }
    s = shown_at(list, path);
    answer = open_part(list, c, path, file, flags, &s);
    shown_put(s);
    return answer;
}

/* Such as `touch`, or a program that makes sure that it can create the file. */
static int64_t open_for_others(struct shown_list *list, const struct caller *c, const char *path, int flags)
{
    bool is_hidden = unused_is_marked(path);

    if (!is_member(path) || is_left_to_kernel(list, c, path)) {
        return ANSWER_PASS;
    }
    if (is_hidden && (flags & O_CREAT) == 0) {
        return -ENOENT;
    }
    unused_unmark(path);
    if ((flags & O_ACCMODE) == O_RDONLY || (!is_hidden && (flags & O_EXCL) != 0)) {
        return ANSWER_PASS;
    }
    if ((flags & (O_TRUNC | O_EXCL)) != 0) {
        complain(EXIT_OK, ONLY_THROUGH_SQLITE, path);
    }
    if (!is_hidden && (flags & O_TRUNC) != 0) {
        return -EPERM;
    }
    if ((flags & (O_ACCMODE | O_CLOEXEC)) == (O_RDWR | O_CLOEXEC) && !is_hidden && shown_is_new_warning(list, path)) {
        complain(EXIT_OK,
            "%s was opened for reading only, because the call did not come from SQLite 3.31 or later. Writes through "
            "it will fail",
            path);
    }
    return real_file_give(c, path, -1, (flags & O_CLOEXEC) != 0);
}

int64_t path_call_open(struct shown_list *list, const struct caller *c, int dirfd, uint64_t path, int flags)
{
    char text[PATH_MAX];

    if (!read_path(list, c, path, text)) {
        return ANSWER_PASS;
    }
    if ((flags & (SQLITE_FLAGS | NOT_SQLITE_FLAGS)) == SQLITE_FLAGS && text[0] == '/') {
        return caller_resolve(c, dirfd, text) ? open_for_sqlite(list, c, text, flags) : ANSWER_PASS;
    }
    return has_known_name(list, text) && caller_resolve(c, dirfd, text) ? open_for_others(list, c, text, flags)
                                                                        : ANSWER_PASS;
}

/* ---- others ---- */

/* The real journal belongs to the member's checkpoint. */
int64_t path_call_unlink(struct shown_list *list, const struct caller *c, int dirfd, uint64_t path)
{
    char text[PATH_MAX];
    enum view_file file = read_path(list, c, path, text) ? split_suffix(text) : VIEW_DATABASE;
    struct shown *s;
    int error;

    if (file == VIEW_DATABASE || !has_known_name(list, text) || !caller_resolve(c, dirfd, text) || !is_member(text) ||
        is_left_to_kernel(list, c, text)) {
        return ANSWER_PASS;
    }
    s = shown_at(list, text);
    error = s != NULL && s->view != NULL ? view_remove(s->view, file) : 0;
    shown_put(s);
    return -error;
}

static bool refuses_to_move(struct shown_list *list, const struct caller *c, int dirfd, uint64_t path)
{
    char text[PATH_MAX];
    bool refuses = read_path(list, c, path, text) && has_known_name(list, text) && caller_resolve(c, dirfd, text) &&
                   is_member(text) && !caller_has_dust(c);

    if (refuses) {
        complain(EXIT_OK, ONLY_THROUGH_SQLITE, text);
    }
    return refuses;
}

/* The member would go offline. With --lock, the next copy of the program would then do the same to the next member. */
int64_t path_call_rename(
    struct shown_list *list, const struct caller *c, int from_dirfd, uint64_t from, int to_dirfd, uint64_t to)
{
    return refuses_to_move(list, c, to_dirfd, to) || refuses_to_move(list, c, from_dirfd, from) ? -EPERM : ANSWER_PASS;
}

int64_t path_call_look(struct shown_list *list, const struct caller *c, int dirfd, uint64_t path)
{
    char text[PATH_MAX];

    if (!read_path(list, c, path, text) || !has_known_name(list, text) || !caller_resolve(c, dirfd, text) ||
        !unused_is_marked(text)) {
        return ANSWER_PASS;
    }
    if (caller_has_dust(c)) {
        unused_unmark(text);
        return ANSWER_PASS;
    }
    return -ENOENT;
}
