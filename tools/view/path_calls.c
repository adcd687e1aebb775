#include "tools/view/path_calls.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "tools/common/complain.h"
#include "tools/common/local_files.h"
#include "tools/common/member_path.h"
#include "tools/files/content.h"
#include "tools/files/late_arrivals.h"
#include "tools/files/names.h"
#include "tools/files/overwrite.h"
#include "tools/files/settle.h"
#include "tools/view/fail_closed.h"
#include "tools/view/real_file.h"
#include "tools/view/rights.h"
#include "tools/view/uri_parameters.h"
#include "vfs/store/head_facts.h"
#include "vfs/util/patterns.h"
#include "vfs/util/placeholder.h"

#define SQLITE_FLAGS (O_NOFOLLOW | O_CLOEXEC)
#define NOT_SQLITE_FLAGS (O_WRONLY | O_NONBLOCK | O_DIRECTORY | O_PATH | O_TRUNC | O_APPEND | O_NOCTTY)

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

bool path_has_known_name(struct shown_list *list, const char *path)
{
    char name[NAME_MAX + 1];

    snprintf(name, sizeof name, "%s", patterns_file_name(path));
    split_suffix(name);
    return shown_has_name(list, name) ||
           (list->settings.rules.patterns != NULL && patterns_match_name(list->settings.rules.patterns, name));
}

/* The kernel might still find a database there. */
int64_t path_resolve_for(struct shown_list *list, const struct caller *c, int dirfd, char path[PATH_MAX])
{
    int error;

    if (caller_resolve(c, dirfd, path)) {
        return 0;
    }
    error = errno;
    if (!path_has_known_name(list, path)) {
        return ANSWER_PASS;
    }
    if (error == EXDEV && shown_is_new_warning(list, path)) {
        complain(EXIT_OK,
            "process %d may not use %s, because that is on a mount of its own, where dust cannot tell whether it is a "
            "member. Give it the path that `dust run` has, or start `dust run` in the same mount namespace",
            c->thread, path);
    }
    return error == EXDEV ? -EACCES : -error;
}

static bool is_members_file(const char *path)
{
    return is_member(path) && !placeholder_exists(path);
}

static bool is_wanted(struct shown_list *list, const char *path)
{
    struct shown *s = shown_at(list, path);
    bool is_shown = s != NULL;

    shown_put(s);
    return is_shown || is_member(path) ||
           (list->settings.rules.patterns != NULL && patterns_match(list->settings.rules.patterns, path));
}

void path_note_if_local(const struct shown_list *list, const char *path)
{
    if (list->settings.rules.member != NULL && !local_files_ignores_name(path)) {
        local_files_note(list->settings.rules.member, list->settings.rules.patterns, path, 0);
    }
}

/* The caller is about to write a file of this name. */
static void note_if_local(const struct shown_list *list, const struct caller *c, int dirfd, const char *name, int flags)
{
    char path[PATH_MAX];

    if (list->settings.rules.member == NULL || local_files_ignores_name(name)) {
        return;
    }
    snprintf(path, sizeof path, "%s", name);
    if (caller_resolve(c, dirfd, path)) {
        local_files_note(list->settings.rules.member, list->settings.rules.patterns, path, flags);
    }
}

/* ---- open ---- */

static struct file_rules rules_for(const struct shown_list *list, const struct caller *c)
{
    struct file_rules rules = list->settings.rules;

    rules.caller = caller_process(c);
    return rules;
}

/* Finding the caller's process takes a look into /proc, which most opens do not need. */
static int settle_for_use(const struct shown_list *list, const struct caller *c, const char *path)
{
    struct file_rules rules = list->settings.rules;

    if (rules.member == NULL || pending_has_note(rules.member, path)) {
        rules = rules_for(list, c);
    }
    return settle_before(&rules, PENDING_USE, path);
}

/* The caller may not write to the database. The kernel decides whether it may read the real file. */
static int64_t refuse_writing(struct shown_list *list, const struct caller *c, const char *path, int flags)
{
    if ((flags & (O_ACCMODE | O_CREAT | O_TRUNC)) == O_RDONLY) {
        return ANSWER_PASS;
    }
    if (shown_is_new_warning(list, "user")) {
        complain(EXIT_OK,
            "warning: process %d has changed to a user that may not write to %s. Give that user the file and its "
            "directory, or start `dust run` as that user",
            c->thread, path);
    }
    return -EACCES;
}

static int64_t open_database(struct shown_list *list, const struct caller *c, const char *path, int flags)
{
    int error = settle_for_use(list, c, path);
    bool is_new = access(path, F_OK) != 0 && (list->settings.awaits_data(path) || access(path, F_OK) != 0);
    bool is_deleted = !is_new && names_is_deleted(path);
    struct shown *s;
    int64_t answer;

    if (error != 0) {
        return -EISDIR; /* see below */
    }
    if (!caller_may_write(c, path, is_new)) {
        return refuse_writing(list, c, path, flags);
    }
    if ((is_new || is_deleted) && (flags & O_CREAT) == 0) {
        return -ENOENT;
    }
    if (is_deleted) {
        unlink(DATA_FILE(path, DATA_DELETED));
    }
    shown_forget_if_gone(list, path);
    s = shown_at(list, path);
    if (s == NULL) {
        s = shown_add(list, path, (flags & O_CREAT) != 0);
    }
    if (s == NULL) {
        return -EISDIR; /* after any other error SQLite tries again for reading only, which may then succeed */
    }
    if (is_new) {
        caller_take_ownership(c, path);
    }
    if (late_arrivals_allow_open(list->settings.rules.member, list->settings.rules.run, path)) {
        answer = shown_lend(list, s, c, VIEW_DATABASE, flags);
    } else {
        answer = -EISDIR;
    }
    shown_put(s);
    return answer;
}

/* The caller has the database's real file, or a plain one. With a WAL or a journal beside it, it could commit there. */
static int64_t open_beside_real_file(struct shown_list *list, const struct caller *c, const char *path, int flags)
{
    if ((flags & O_ACCMODE) != O_RDWR || access(path, F_OK) != 0 || caller_has_dust(c)) {
        return ANSWER_PASS;
    }
    if (!is_wanted(list, path)) {
        if ((flags & (SQLITE_FLAGS | O_CREAT)) == (SQLITE_FLAGS | O_CREAT) && shown_is_new_warning(list, path)) {
            complain(EXIT_OK, OTHER_DATABASE, path);
        }
        return ANSWER_PASS;
    }
    if (shown_is_new_warning(list, path)) {
        complain(EXIT_OK,
            "process %d may not write to %s, because it has opened the file in a way that dust does not know, and its "
            "commits would not be replicated. The view needs SQLite 3.31 or later, with its usual VFS",
            c->thread, path);
    }
    return -EPERM;
}

/* A process that has loaded dust uses the real file, unless it had opened the view's before. `s` may be NULL. */
static bool uses_view(const struct caller *c, const struct shown *s)
{
    return s != NULL && (!caller_has_dust(c) || view_count_open(s->view, c, VIEW_DATABASE, 1) != 0);
}

/* `path` is the database's. */
static int64_t open_part(
    struct shown_list *list, const struct caller *c, const char *path, enum view_file file, int flags)
{
    struct shown *s = shown_at(list, path);
    int64_t answer;

    if (!uses_view(c, s)) {
        answer = open_beside_real_file(list, c, path, flags);
    } else if (!caller_may_write(c, path, false)) {
        answer = refuse_writing(list, c, path, flags);
    } else {
        answer = shown_lend(list, s, c, file, flags);
    }
    shown_put(s);
    return answer;
}

/* Such as `cp`, `touch`, or a program that makes sure that it can create the file. */
static int64_t open_to_overwrite(
    struct shown_list *list, const struct caller *c, const char *path, int flags, mode_t mode)
{
    struct file_rules rules = list->settings.rules;
    bool is_new = access(path, F_OK) != 0;
    struct stat st;
    int64_t answer;
    int fd, error;

    if (!(names_is_member(path) || names_is_journal(path) || names_is_wanted(rules.patterns, path)) ||
        (lstat(path, &st) == 0 && !S_ISREG(st.st_mode)) ||
        (caller_has_dust(c) &&
            (names_is_journal(path) || caller_is_command(c) || list->settings.host_of(path) == caller_process(c)))) {
        return ANSWER_PASS;
    }
    if (!caller_may_write(c, path, is_new)) {
        return names_is_member(path) ? refuse_writing(list, c, path, flags) : ANSWER_PASS;
    }
    shown_forget(list, path);
    rules = rules_for(list, c);
    error = overwrite_open(&rules, path, flags, mode & 0777 & ~caller_umask(c), &fd);
    if (error != 0) {
        return error == FILES_PASS ? ANSWER_PASS : -error;
    }
    if (is_new) {
        caller_take_ownership(c, path);
    }
    answer = caller_give(c, fd, -1, (flags & O_CLOEXEC) != 0);
    close(fd);
    return answer;
}

/* For reading, or for changing a part. It is the last chance to bring the file up to date for a static program. */
static int64_t open_for_others(struct shown_list *list, const struct caller *c, const char *path, int flags)
{
    struct head_facts facts;
    int error;

    if (!is_members_file(path) || caller_has_dust(c)) {
        return ANSWER_PASS;
    }
    if (!caller_may_write(c, path, false)) {
        return refuse_writing(list, c, path, flags);
    }
    error = settle_for_use(list, c, path);
    if (error == 0 && head_facts_read(AT_FDCWD, path, &facts) && !facts.is_in_file) {
        error = content_checkpoint(&list->settings.rules, path);
    }
    if (error != 0 || (flags & O_ACCMODE) == O_RDONLY) {
        return error != 0 ? -error : ANSWER_PASS;
    }
    if ((flags & (O_ACCMODE | O_CLOEXEC)) == (O_RDWR | O_CLOEXEC) && shown_is_new_warning(list, path)) {
        complain(EXIT_OK,
            "%s was opened for reading only, because the call did not come from SQLite 3.31 or later. Writes through "
            "it will fail",
            path);
    }
    return real_file_give(c, path, -1, (flags & O_CLOEXEC) != 0);
}

/* Only the flags are known. Those that no SQLite uses cannot lead to a commit, and helpers such as sudo need them. */
static int64_t open_unknown(struct shown_list *list, const struct caller *c, int flags, int error)
{
    bool is_sqlites = (flags & (SQLITE_FLAGS | NOT_SQLITE_FLAGS | O_EXCL)) == SQLITE_FLAGS;
    bool may_be_older =
        (flags & (O_RDWR | O_CREAT | O_CLOEXEC | NOT_SQLITE_FLAGS | O_EXCL)) == (O_RDWR | O_CREAT | O_CLOEXEC);

    if (error == EFAULT || error == ENAMETOOLONG) {
        return -error;
    }
    if (is_sqlites && (flags & O_RDWR) != 0) {
        return fail_closed(list, c, error);
    }
    if (!is_sqlites && !may_be_older) {
        return ANSWER_PASS;
    }
    if (caller_is_waiting(c) && shown_is_new_warning(list, "")) {
        complain(
            EXIT_OK, "process %d may not open a file that could be a database, because " CANNOT_INSPECT, c->thread);
    }
    return -EACCES;
}

/* Makes the path that of a member's database, if it is a symbolic link to one. */
static bool follows_link(const struct caller *c, int dirfd, char path[PATH_MAX], bool is_resolved)
{
    char real[PATH_MAX];
    struct stat st;

    if (!(is_resolved || caller_resolve(c, dirfd, path)) || lstat(path, &st) != 0 || !S_ISLNK(st.st_mode) ||
        realpath(path, real) == NULL || !names_is_member(real)) {
        return false;
    }
    memcpy(path, real, strlen(real) + 1);
    return true;
}

int64_t path_call_open(
    struct shown_list *list, const struct caller *c, int dirfd, uint64_t path, int flags, mode_t mode)
{
    char text[PATH_MAX];
    enum view_file file;
    bool is_sqlites;
    int64_t answer;

    if (!caller_read_text(c, path, text)) {
        return open_unknown(list, c, flags, errno);
    }
    if ((flags & O_ACCMODE) != O_RDONLY && (flags & O_TMPFILE) != O_TMPFILE) {
        note_if_local(list, c, dirfd, text, flags);
    }
    is_sqlites = (flags & (SQLITE_FLAGS | NOT_SQLITE_FLAGS)) == SQLITE_FLAGS && text[0] == '/';
    answer = is_sqlites || path_has_known_name(list, text) ? path_resolve_for(list, c, dirfd, text) : ANSWER_PASS;
    if ((flags & (O_TRUNC | O_NOFOLLOW)) == O_TRUNC && !c->is_32_bit && follows_link(c, dirfd, text, answer == 0)) {
        answer = 0;
    }
    if (answer != 0) {
        return answer;
    }
    if (!is_sqlites && !c->is_32_bit && pending_is_due(flags) && strlen(text) <= DATABASE_PATH_MAX &&
        (answer = open_to_overwrite(list, c, text, flags, mode)) != ANSWER_PASS) {
        return answer;
    }
    file = split_suffix(text);
    if (c->is_32_bit) {
        return is_wanted(list, text) ? fail_closed(list, c, ENOEXEC) : ANSWER_PASS;
    }
    if (file != VIEW_DATABASE) {
        return is_sqlites ? open_part(list, c, text, file, flags) : open_beside_real_file(list, c, text, flags);
    }
    if (!is_sqlites) {
        return pending_is_due(flags) ? ANSWER_PASS : open_for_others(list, c, text, flags);
    }
    if (is_wanted(list, text)) {
        if (caller_has_dust(c)) {
            return ANSWER_PASS;
        }
        uri_parameters_warn(list, c, path);
        return open_database(list, c, text, flags);
    }
    if ((flags & (O_ACCMODE | O_EXCL)) == O_RDWR && content_is_marked_copy(text) && !caller_has_dust(c) &&
        caller_may_write(c, text, false)) {
        content_unmark_copy(text);
    }
    return ANSWER_PASS;
}

/* ---- unlink ---- */

/* The real journal belongs to the member's checkpoint. If the caller cannot be inspected, the kernel finds no journal of
 * the view's, and SQLite reports that. */
int64_t path_unlink_part(struct shown_list *list, const struct caller *c, char *path)
{
    enum view_file file = split_suffix(path);
    int64_t answer = 0;
    struct shown *s;

    if (file == VIEW_DATABASE || !is_members_file(path)) {
        return ANSWER_PASS;
    }
    s = shown_at(list, path);
    if (uses_view(c, s)) {
        answer = caller_may_write(c, path, false) ? -view_remove(s->view, c, file) : -EACCES;
    } else if (caller_has_dust(c) || file != VIEW_JOURNAL) {
        answer = ANSWER_PASS;
    }
    shown_put(s);
    return answer;
}
