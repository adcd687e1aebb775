#include "tools/dust/run/view/path_calls.h"

#include <errno.h>
#include <paths.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "tools/dust/common/complain.h"
#include "tools/dust/common/local_files.h"
#include "tools/dust/common/member_path.h"
#include "tools/dust/run/database_file/content.h"
#include "tools/dust/run/database_file/deferred_files.h"
#include "tools/dust/run/database_file/late_arrivals.h"
#include "tools/dust/run/database_file/names.h"
#include "tools/dust/run/database_file/overwrite.h"
#include "tools/dust/run/database_file/settle.h"
#include "tools/dust/run/database_file/sqlite_opens.h"
#include "tools/dust/run/view/data_opens.h"
#include "tools/dust/run/view/fail_closed.h"
#include "tools/dust/run/view/links.h"
#include "tools/dust/run/view/listing.h"
#include "tools/dust/run/view/lost_rights.h"
#include "tools/dust/run/view/readers.h"
#include "tools/dust/run/view/real_file.h"
#include "tools/dust/run/view/rights.h"
#include "tools/dust/run/view/super_journal.h"
#include "tools/dust/run/view/uri_parameters.h"
#include "tools/dust/run/view/writers.h"
#include "vfs/paths/data_scope.h"
#include "vfs/paths/ownership.h"
#include "vfs/paths/patterns.h"
#include "vfs/paths/placeholder.h"
#include "vfs/paths/refusals.h"
#include "vfs/paths/run_variables.h"
#include "vfs/paths/sync_names.h"
#include "vfs/util/fd.h"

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

bool path_has_known_name(struct view_table *list, const char *path)
{
    char name[NAME_MAX + 1];

    snprintf(name, sizeof name, "%s", patterns_file_name(path));
    split_suffix(name);
    return view_table_has_name(list, name) || is_file_store(name) || data_scope_has(path) ||
           (list->settings.rules.patterns != NULL && patterns_match_name(list->settings.rules.patterns, name));
}

/* Resolves a path of the caller's. If that fails for a name that a database may have, the call is refused, because the
 * kernel might still find a database there. */
int64_t path_resolve_for(struct view_table *list, const struct caller *c, int dirfd, char path[PATH_MAX])
{
    int error;

    if (caller_resolve(c, dirfd, path)) {
        return 0;
    }
    error = errno;
    if (!path_has_known_name(list, path)) {
        return ANSWER_PASS;
    }
    if (error == EXDEV && view_table_is_new_warning(list, path)) {
        log_notice(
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

static bool is_wanted(struct view_table *list, const char *path)
{
    struct view_entry *s = view_table_at(list, path);
    bool is_shown = s != NULL;

    view_table_put(s);
    return is_shown || is_member(path) ||
           (list->settings.rules.patterns != NULL && patterns_match(list->settings.rules.patterns, path));
}

void path_note_if_local(const struct view_table *list, const char *path)
{
    if (list->settings.rules.member != NULL && !local_files_ignores_name(path)) {
        local_files_note(list->settings.rules.member, list->settings.rules.patterns, path, 0);
    }
}

/* The caller is about to write a file of this name. */
static void note_if_local(const struct view_table *list, const struct caller *c, int dirfd, const char *name, int flags)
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

static struct file_rules rules_for(const struct view_table *list, const struct caller *c)
{
    struct file_rules rules = list->settings.rules;

    rules.caller = caller_process(c);
    return rules;
}

/* Finding the caller's process takes a look into /proc, which most opens do not need. */
static int settle_for_use(const struct view_table *list, const struct caller *c, const char *path)
{
    struct file_rules rules = list->settings.rules;

    if (rules.member == NULL || pending_has_note(rules.member, path)) {
        rules = rules_for(list, c);
    }
    return settle_before(&rules, PENDING_USE, path);
}

static bool is_writable_for_owner(const char *path)
{
    struct stat st;

    return stat(path, &st) != 0 || (st.st_mode & S_IWUSR) != 0;
}

/* The caller may not write to the database. The kernel decides whether it may read the real file. */
static int64_t refuse_writing(struct view_table *list, const struct caller *c, const char *path, int flags)
{
    if ((flags & (O_ACCMODE | O_CREAT | O_TRUNC)) == O_RDONLY) {
        return ANSWER_PASS;
    }
    if (is_writable_for_owner(path) && view_table_is_new_warning(list, "user")) {
        log_notice(
            "warning: process %d has changed to a user that may not write to %s. Give that user the file and its "
            "directory, or start `dust run` as that user",
            c->thread, path);
    }
    return -EACCES;
}

/* The caller may have this process's own user, for whom the program has made the file read-only. */
static bool may_open_to_write(const struct caller *c, const char *path, bool is_new)
{
    return caller_may_write(c, path, is_new) && (access(path, W_OK) == 0 || errno != EACCES);
}

/* Gives SQLite a descriptor of the view's database, and first creates the view, or the database, if need be. It takes
 * the place of the descriptor `at`, unless that is -1. */
static int64_t open_database(struct view_table *list, const struct caller *c, const char *path, int flags, int at)
{
    int error = settle_for_use(list, c, path);
    bool is_new = access(path, F_OK) != 0 && (list->settings.awaits_data(path) || access(path, F_OK) != 0);
    bool is_deleted = !is_new && names_is_deleted(path);
    struct view_entry *s;
    int64_t answer;

    if (error != 0) {
        return -EISDIR; /* see below */
    }
    if (!may_open_to_write(c, path, is_new)) {
        return refuse_writing(list, c, path, flags);
    }
    if ((is_new || is_deleted) && (flags & O_CREAT) == 0) {
        return -ENOENT;
    }
    if (is_deleted) {
        unlink(DATA_FILE(path, DATA_DELETED));
    }

    /* A new connection must not get the view of a database that has been dropped or replaced since. */
    view_table_forget_if_gone(list, path);
    s = view_table_at(list, path);
    if (s == NULL) {
        s = view_table_add(list, path, (flags & O_CREAT) != 0);
        data_opens_note_view(c);
    }
    if (s == NULL) {
        return -EISDIR; /* after any other error SQLite tries again for reading only, which may then succeed */
    }
    if (is_new && data_scope_is_set()) {
        ownership_apply_umask(path, caller_umask(c));
    }
    if (is_new) {
        caller_take_ownership(c, path);
    }
    if (late_arrivals_allow_open(list->settings.rules.member, list->settings.rules.run, path)) {
        answer = at < 0 ? view_table_give_descriptor(list, s, c, VIEW_DATABASE, flags)
                        : view_give_descriptor_at(s->view, c, at);
    } else {
        answer = -EISDIR;
    }
    view_table_put(s);
    return answer;
}

int64_t path_open_view_at(struct view_table *list, const struct caller *c, const char *path, int fd)
{
    list->known_by_flags = caller_process(c);
    return open_database(list, c, path, O_RDONLY, fd);
}

/* Answers the open of a WAL, an index or a journal by a caller that has the database's real file, or a plain one. For a
 * replicated database it refuses writing, because the caller could then commit to the real file. */
static int64_t open_beside_real_file(struct view_table *list, const struct caller *c, const char *path, int flags)
{
    if ((flags & O_ACCMODE) != O_RDWR || access(path, F_OK) != 0 || caller_has_dust(c)) {
        return ANSWER_PASS;
    }
    if (!is_wanted(list, path)) {
        if ((flags & (O_NOFOLLOW | O_CREAT)) == (O_NOFOLLOW | O_CREAT) && getenv(JOB_VARIABLE) == NULL &&
            view_table_is_new_warning(list, path)) {
            log_notice(data_scope_is_set() ? OUTSIDE_DATA : OTHER_DATABASE, path);
        }
        return ANSWER_PASS;
    }
    if (view_table_is_new_warning(list, path)) {
        log_notice(
            "process %d may not write to %s, because it has opened the file in a way that dust does not know, and its "
            "commits would not be replicated. The view needs SQLite 3.31 or later, with its usual VFS",
            c->thread, path);
    }
    if ((flags & (O_CREAT | O_TRUNC | O_EXCL)) == O_CREAT) {
        refusals_note(REFUSAL_UNKNOWN_SQLITE, path);
    }
    return -EPERM;
}

/* A process that has loaded dust uses the real file, unless it had opened the view's before. `s` may be NULL. */
static bool uses_view(const struct caller *c, const struct view_entry *s)
{
    return s != NULL && (!caller_has_dust(c) || view_count_open(s->view, c, VIEW_DATABASE, 1) != 0);
}

/* Answers SQLite's open of a WAL, an index or a journal. `path` is the database's. */
static int64_t open_part(
    struct view_table *list, const struct caller *c, const char *path, enum view_file file, int flags)
{
    struct view_entry *s = view_table_for_part(list, c, path, file, false);
    int64_t answer;

    if (!uses_view(c, s)) {
        answer = open_beside_real_file(list, c, path, flags);
    } else if (!caller_may_write(c, path, false)) {
        answer = refuse_writing(list, c, path, flags);
    } else {
        answer = view_table_give_descriptor(list, s, c, file, flags);
    }
    view_table_put(s);
    return answer;
}

/* Answers an open that may give a database a new content, as by `cp`, `touch`, or a program that makes sure that it can
 * create the file. */
static int64_t open_to_overwrite(
    struct view_table *list, const struct caller *c, const char *path, int flags, mode_t mode)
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
    view_table_forget(list, path);
    rules = rules_for(list, c);
    error = overwrite_open(&rules, path, flags, mode & 0777 & ownership_limit_new_file(path, caller_umask(c)), &fd);
    if (error != 0) {
        return error == FILES_PASS ? ANSWER_PASS : -error;
    }
    if (is_new) {
        caller_take_ownership(c, path);
    }
    answer = writer_give(list, c, fd, flags);
    close(fd);
    return answer;
}

/* Answers an open of a member's file that is not known to be SQLite's. The descriptor is for reading only, whatever the
 * flags ask for. */
static int64_t open_for_others(
    struct view_table *list, const struct caller *c, const char *path, int flags, bool may_be_sqlite)
{
    bool only_reads = (flags & O_ACCMODE) == O_RDONLY;
    struct stat st;
    int error;

    if (!is_members_file(path) || lstat(path, &st) != 0 || !S_ISREG(st.st_mode) || caller_has_dust(c) ||
        caller_is_command(c)) {
        return ANSWER_PASS;
    }
    if (only_reads ? !caller_may_read(c, path) : !caller_may_write(c, path, false)) {
        return refuse_writing(list, c, path, flags);
    }
    error = settle_for_use(list, c, path);
    if (error != 0) {
        return -error;
    }
    if ((flags & O_CREAT) == 0 && names_is_deleted(path)) {
        return -ENOENT;
    }
    if ((flags & (O_ACCMODE | O_CLOEXEC)) == (O_RDWR | O_CLOEXEC) && view_table_is_new_warning(list, path)) {
        log_notice(
            "%s was opened for reading only, because the call did not come from SQLite 3.31 or later. Writes through "
            "it will fail",
            path);
    }

    /* A 32-bit process has no trapped reads, so it gets the real file. */
    if (!c->is_32_bit) {
        return reader_open(list, c, path, flags, may_be_sqlite);
    }
    error = reader_update_file(list, path);
    return error != 0 ? -error : real_file_give(c, path, -1, flags & O_CLOEXEC, true);
}

/* Answers an open whose path cannot be read, by its flags alone. Flags that no SQLite uses cannot lead to a commit, and
 * helpers such as sudo need them, so those opens pass. */
static int64_t open_unknown(struct view_table *list, const struct caller *c, int flags, int error)
{
    int signs = (flags & (NOT_SQLITE_FLAGS | O_EXCL)) == 0 ? flags & (O_NOFOLLOW | O_CLOEXEC) : 0;
    bool is_sqlites = signs == (O_NOFOLLOW | O_CLOEXEC);
    bool may_be_other_build = signs != 0 && (flags & (O_RDWR | O_CREAT)) == (O_RDWR | O_CREAT);

    if (error == EFAULT || error == ENAMETOOLONG) {
        return -error;
    }
    if (is_sqlites && (flags & O_RDWR) != 0) {
        return fail_closed(list, c, error);
    }
    if (!is_sqlites && !may_be_other_build) {
        return ANSWER_PASS;
    }
    if (caller_is_waiting(c) && view_table_is_new_warning(list, "")) {
        log_notice("process %d may not open a file that could be a database, because " CANNOT_INSPECT, c->thread);
    }
    return -EACCES;
}

static bool may_be_database(struct view_table *list, const char *path)
{
    return names_may_be_any(list->settings.rules.patterns) || path_has_known_name(list, path);
}

/* For a path that this process lacks. */
static bool has_data_directory(const struct caller *c, int dirfd, const char *path)
{
    char through[PATH_IN_PROC_SIZE];
    bool exists;
    int base;

    /* Nearly every open for reading asks this, and one system call usually answers it. */
    if (access(caller_path_in_proc(c, dirfd, DATA_DIR(path), through), F_OK) != 0 && errno == ENOENT) {
        return false;
    }

    /* The caller may have changed its user, and its directory is then opened as that user. */
    base = caller_open_base(c, dirfd, path[0] == '/');
    exists = base >= 0 && faccessat(base, DATA_DIR(path + strspn(path, "/")), F_OK, 0) == 0;
    fd_close(base);
    return exists;
}

/* Resolves the path of the file that an open would reach, and returns as path_resolve_for. With a pattern that ends in
 * a wildcard, every name is known, so a reader is refused only if its file is a member's. */
static int64_t resolve_open(
    struct view_table *list, const struct caller *c, struct open_call call, enum opener opener, char path[PATH_MAX])
{
    if (call.resolve != 0) {
        return links_resolve_restricted(c, call.dirfd, path, call.flags, call.resolve) ? 0 : ANSWER_PASS;
    }
    if ((call.flags & (O_NOFOLLOW | O_EXCL)) == 0 && links_follow(c, call.dirfd, path)) {
        return caller_resolve(c, call.dirfd, path) && is_wanted(list, path) ? 0 : ANSWER_PASS;
    }
    if (opener == OPENER_OTHER && !may_be_database(list, path)) {
        return ANSWER_PASS;
    }
    if (opener != OPENER_OTHER || (call.flags & (O_ACCMODE | O_CREAT | O_TRUNC)) != O_RDONLY ||
        has_data_directory(c, call.dirfd, path)) {
        return path_resolve_for(list, c, call.dirfd, path);
    }
    return ANSWER_PASS;
}

/* Before version 3.31, nothing marks SQLite's open of a journal, a WAL or an index. */
static bool is_old_sqlites_part(struct view_table *list, const struct caller *c, const char *database, int flags)
{
    struct view_entry *s = (flags & (O_RDWR | NOT_SQLITE_FLAGS)) == O_RDWR ? view_table_at(list, database) : NULL;
    bool has_database = s != NULL && view_count_open(s->view, c, VIEW_DATABASE, 1) != 0;

    view_table_put(s);
    return has_database;
}

/* A reader's descriptor would do, but it costs a snapshot and a trap for each page. */
static bool can_skip_reader(struct view_table *list, const struct caller *c, const char *path)
{
    struct view_entry *s = list->known_by_flags == caller_process(c) ? view_table_at(list, path) : NULL;
    bool is_complete = s != NULL && view_complete_file(s->view);

    view_table_put(s);
    return is_complete;
}

/* Answers an open of a database's own file that is, or may be, SQLite's. */
static int64_t open_like_sqlite(
    struct view_table *list, const struct caller *c, struct open_call call, enum opener opener, const char *path)
{
    if (!is_wanted(list, path) && !data_opens_make_database(c, call.path, call.flags, opener, path)) {
        /* A plain copy of a member's file still has the header marker, which would make it read-only for SQLite. */
        if ((call.flags & (O_ACCMODE | O_EXCL)) == O_RDWR && content_is_marked_copy(path) && !caller_has_dust(c) &&
            caller_may_write(c, path, false)) {
            content_unmark_copy(path);
        }
        return ANSWER_PASS;
    }
    if (caller_has_dust(c)) {
        return ANSWER_PASS;
    }

    /* A user who may not write gets no view. An opener that may not be SQLite is served as a reader, until it takes
     * SQLite's lock. */
    if ((call.flags & O_ACCMODE) == O_RDONLY && is_members_file(path)) {
        bool may_use_view = may_open_to_write(c, path, false);

        if (!may_use_view || (opener == OPENER_UNCERTAIN && !can_skip_reader(list, c, path))) {
            return open_for_others(list, c, path, call.flags, may_use_view);
        }
    }
    if (opener == OPENER_SQLITE_BY_FLAGS) {
        list->known_by_flags = caller_process(c);
    }
    uri_parameters_warn(list, c, call.path);
    return open_database(list, c, path, call.flags, -1);
}

/* Answers an open by a 32-bit process, and stops the program if that could write to a database. The filter traps none
 * of such a process's later calls, so it can only copy the member's file. */
static int64_t open_in_32_bit(
    struct view_table *list, const struct caller *c, char *path, int flags, enum opener opener)
{
    if ((flags & O_ACCMODE) == O_RDWR || opener == OPENER_SQLITE) {
        split_suffix(path);
        if (is_wanted(list, path) || (opener == OPENER_SQLITE && data_scope_has(path))) {
            return fail_closed(list, c, ENOEXEC);
        }
        return ANSWER_PASS;
    }
    if (pending_is_due(flags)) {
        return is_members_file(path) ? fail_closed(list, c, ENOEXEC) : ANSWER_PASS;
    }
    return open_for_others(list, c, path, flags, false);
}

/* Chooses how to answer an open, by the kind of file and by who opens it. It cuts the suffix off `path`. */
static int64_t open_resolved(
    struct view_table *list, const struct caller *c, struct open_call call, enum opener opener, char *path)
{
    bool overwrites = opener == OPENER_OTHER && pending_is_due(call.flags);
    int64_t answer = ANSWER_PASS;
    enum view_file file;

    if ((call.flags & O_TRUNC) != 0) {
        deferred_files_await_for(list->settings.rules.member, path);
    }
    if (overwrites && strlen(path) <= DATABASE_PATH_MAX) {
        answer = open_to_overwrite(list, c, path, call.flags, call.mode);
    }
    if (answer != ANSWER_PASS) {
        return answer;
    }

    /* SQLite is about to commit to a file that should be a database, but whose open was not recognised. */
    if (names_is_journal_of_plain_file(path, call.flags) && !caller_has_dust(c) && !caller_is_command(c)) {
        return data_opens_refuse_journal(list, c, path, call.flags);
    }
    file = split_suffix(path);
    if (file != VIEW_DATABASE && (opener != OPENER_OTHER || is_old_sqlites_part(list, c, path, call.flags))) {
        return open_part(list, c, path, file, call.flags);
    }
    if (file != VIEW_DATABASE) {
        return open_beside_real_file(list, c, path, call.flags);
    }
    if (opener != OPENER_OTHER) {
        return open_like_sqlite(list, c, call, opener, path);
    }
    return overwrites ? ANSWER_PASS : open_for_others(list, c, path, call.flags, false);
}

/* Returns whether the open would create a name that is reserved for dust, and logs that. */
static bool refuses_to_create(const struct caller *c, struct open_call call, const char *name)
{
    char path[PATH_MAX];

    if (!names_may_create_reserved(name, call.flags)) {
        return false;
    }
    snprintf(path, sizeof path, "%s", name);
    if (!caller_resolve(c, call.dirfd, path) || !names_is_reserved(path) || caller_has_dust(c) ||
        caller_is_command(c)) {
        return false;
    }
    log_notice(RESERVED_NAME, path);
    return true;
}

/* Nearly every new process opens these, and none is a database. Knowing that saves several looks into /proc. */
static bool is_opened_at_each_start(const char *path, int flags)
{
    if (strcmp(path, _PATH_DEVNULL) == 0) {
        return true;
    }
    return (flags & O_ACCMODE) == O_RDONLY && strcmp(path, "/etc/ld.so.cache") == 0;
}

static bool read_memory(const void *caller, uint64_t address, void *out, size_t n)
{
    return caller_read(caller, address, out, n);
}

/* Answers a trapped open: reads its path, works out whether SQLite makes it, and chooses what the caller gets. */
int64_t path_call_open(struct view_table *list, const struct caller *c, struct open_call call)
{
    char path[PATH_MAX];
    enum opener opener;
    int64_t answer;

    answer = listing_open(list, c, call);
    if (answer != ANSWER_PASS || (call.flags & (O_DIRECTORY | O_PATH)) != 0) {
        return answer;
    }
    if (!caller_read_text(c, call.path, path)) {
        /* Without the path, only the flags can tell whether this may be a database. */
        return open_unknown(list, c, call.flags, errno);
    }
    lost_rights_check(c, path);
    if (is_opened_at_each_start(path, call.flags)) {
        return ANSWER_PASS;
    }
    if (refuses_to_create(c, call, path)) {
        return -EPERM;
    }
    if (super_journal_note_open(list, path, call.flags)) {
        return ANSWER_PASS;
    }
    if ((call.flags & O_ACCMODE) != O_RDONLY) {
        note_if_local(list, c, call.dirfd, path, call.flags);
    }
    opener = opener_of((struct opener_memory){read_memory, c}, call.path, path, call.flags);
    answer = resolve_open(list, c, call, opener, path);
    if (answer != 0) {
        return answer;
    }
    if (c->is_32_bit) {
        return open_in_32_bit(list, c, path, call.flags, opener);
    }
    return open_resolved(list, c, call, opener, path);
}

/* ---- unlink ---- */

/* Answers an unlink of a database's journal, WAL or index, which applies to the view's private file. The real journal
 * belongs to the member's checkpoint. If the caller cannot be inspected, the kernel finds no journal of the view's, and
 * SQLite reports that. */
int64_t path_unlink_part(struct view_table *list, const struct caller *c, char *path)
{
    enum view_file file = split_suffix(path);
    int64_t answer = 0;
    struct view_entry *s;

    if (file == VIEW_DATABASE || !is_members_file(path)) {
        return ANSWER_PASS;
    }
    s = view_table_for_part(list, c, path, file, true);
    if (uses_view(c, s)) {
        answer = caller_may_write(c, path, false) ? -view_remove(s->view, c, file) : -EACCES;
    } else if (caller_has_dust(c) || file != VIEW_JOURNAL) {
        /* Otherwise the unlink of a journal succeeds without deleting the member's. */
        answer = ANSWER_PASS;
    }
    view_table_put(s);
    return answer;
}

/* Answers a writer's unlink of its journal after the database's path has gone, which SQLite would otherwise report as a
 * failed commit. */
int64_t path_unlink_own_journal(struct view_table *list, const struct caller *c, char *path)
{
    int64_t answer = ANSWER_PASS;
    struct view_entry *s;
    bool has_database_open;

    if (split_suffix(path) != VIEW_JOURNAL) {
        return ANSWER_PASS;
    }
    s = view_table_for_part(list, c, path, VIEW_JOURNAL, true);
    has_database_open = s != NULL && view_count_open(s->view, c, VIEW_DATABASE, 1) != 0;
    if (has_database_open && view_is_last_writer(s->view, c) && view_expects_journal_call(s->view, c, true)) {
        answer = -view_remove(s->view, c, VIEW_JOURNAL);
    }
    view_table_put(s);
    return answer;
}
