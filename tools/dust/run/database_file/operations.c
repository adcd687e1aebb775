#include "tools/dust/run/database_file/operations.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "ext/util/folder.h"
#include "raft/identity/database_name.h"
#include "raft/identity/placement_lock.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/member_path.h"
#include "tools/dust/run/database_file/cluster.h"
#include "tools/dust/run/database_file/late_arrivals.h"
#include "tools/dust/run/database_file/names.h"
#include "tools/dust/run/database_file/settle.h"
#include "vfs/format/mark.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/data_scope.h"
#include "vfs/paths/former_databases.h"
#include "vfs/paths/ownership.h"
#include "vfs/paths/placeholder.h"
#include "vfs/paths/sync_names.h"
#include "vfs/util/fd.h"
#include "vfs/util/file_tests.h"

#define SET_ASIDE_MAX 1000000U

static bool is_first(const char *path)
{
    char first[REAL_PATH_SIZE];

    return strcmp(first_database(path, first), path) == 0;
}

/* The member may have rights that the caller lacks. */
static int check_directory(const char *path)
{
    char dir[PATH_SIZE];

    return faccessat(AT_FDCWD, names_directory_of(path, dir), W_OK | X_OK, AT_EACCESS) == 0 ? 0 : errno;
}

/* ---- deleting ---- */

/* Takes the write lock, and writes a copy. `source` is to be closed after a failure too. */
static int lock_and_copy(struct content *source, const struct file_rules *rules, const char *path, const char *copy)
{
    int error = content_open(source, rules, path);

    if (error == 0) {
        error = cluster_confirm(rules, path);
    }
    if (error != 0) {
        return error;
    }
    content_lock(source, CONTENT_LOCK_WAIT_MS);
    return content_export(source, copy);
}

/* Empties the member's first database, which cannot be dropped, and marks it as deleted. Fails if a transaction has
 * committed since the database was copied. */
static int empty_first(struct content *source)
{
    uint32_t copied = source->counter;
    int error = content_commit(source, -1, NULL, &copied);
    int fd = error == 0 ? ownership_open(DATA_FILE(source->path, DATA_DELETED), O_WRONLY | O_CREAT | O_CLOEXEC) : -1;

    fd_close(fd);
    return error;
}

/* Deletes the member's first database, by emptying it. Its content is set aside on this machine. Only the archive can
 * bring it back on the others. */
static int delete_first(const struct file_rules *rules, const char *path)
{
    char aside[DATA_PATH_SIZE];
    struct content source;
    int error;

    snprintf(aside, sizeof aside, "%s" DROPPED_SUFFIX "0", path);
    for (unsigned i = 2; file_exists(aside) && i < SET_ASIDE_MAX; i++) {
        snprintf(aside, sizeof aside, "%s" DROPPED_SUFFIX "0.%u", path, i);
    }
    error = lock_and_copy(&source, rules, path, aside);
    if (error == 0) {
        error = empty_first(&source);
    }
    content_close(&source);
    return error;
}

/* Returns whether the file that was set aside has the version with this change counter. Removing the header marker
 * advances the change counter. */
static bool has_version(const char *aside, uint32_t counter)
{
    uint8_t header[HEADER_SIZE];
    bool is_read = fd_read_start(aside, O_NOFOLLOW, header, sizeof header) == sizeof header;

    return is_read && header_change_counter(header) == counter + (mark_read(header, NULL) == MARK_NONE);
}

/* Drops a database whose content has been copied, and makes sure that the copy has its last commits. */
static int drop_copied(struct content *source, const char *first, const char *copy)
{
    char aside[DATA_PATH_SIZE], name[REAL_PATH_SIZE];
    bool has_name = name_in_member(first, source->path, name);
    int64_t id = 0;
    int error = cluster_drop(source->rules, source->path, &id);

    if (error != 0) {
        return error;
    }

    /* The file that the member sets aside has every commit before the drop, also if the write lock was lost. So it
     * replaces a copy that is older. */
    if (!has_name || !file_exists(former_database_path(first, name, (uint64_t)id, aside))) {
        snprintf(aside, sizeof aside, "%s" DROPPED_SUFFIX "%lld", source->path, (long long)id);
    }
    if (has_version(aside, source->counter) || (copy != NULL && rename(aside, copy) == 0)) {
        return 0;
    }
    log_notice(
        "%s was renamed, but the new file may lack its last commits. Copy %s over the new file", source->path, aside);
    return EIO;
}

int files_drop_copied(struct content *source, const char *copy)
{
    char first[REAL_PATH_SIZE];
    int lock, error;

    first_database(source->path, first);
    lock = data_scope_is_set() ? former_databases_lock(first, LOCK_SH) : -1;
    error = drop_copied(source, first, copy);
    placement_unlock(lock);
    return error;
}

/* Carries out unlink() on a database: an added one is dropped, and the member's first one is emptied. */
int files_unlink(const struct file_rules *rules, const char *path)
{
    int error;

    /* dust's own files stay, but the call succeeds, so that a program can clear a directory. */
    if (path_is_in_state(path) || is_file_store(path) || (is_directory_member(path) && names_is_hidden(NULL, path))) {
        return 0;
    }
    if (names_is_journal(path)) {
        return path[names_without_journal(path) + 1] == 'j' ? ENOENT : FILES_PASS;
    }
    error = settle_before(rules, PENDING_RELEASE, path);
    if (error != 0 || !names_is_member(path) || placeholder_exists(path)) {
        return error != 0 ? error : FILES_PASS;
    }
    if (!file_exists(path) || names_is_deleted(path)) {
        return ENOENT;
    }
    if (late_arrivals_has(rules->member, rules->run, path)) { /* tar, install and `cp -f` delete what is in their way */
        cluster_refuse_unknown(path);
        return EPERM;
    }
    error = check_directory(path);
    if (error != 0) {
        return error;
    }
    return is_first(path) ? delete_first(rules, path) : cluster_drop(rules, path, NULL);
}

/* Carries out truncate() on a database: the size 0 empties it on all members, and any other is refused. */
int files_truncate(const struct file_rules *rules, const char *path, int64_t size)
{
    int error = settle_before(rules, PENDING_POLL, path);

    if (error == 0 && (!names_is_member(path) || placeholder_exists(path))) {
        error = FILES_PASS;
    }
    if (error != 0 || names_is_deleted(path)) {
        return error != 0 ? error : ENOENT;
    }

    /* A program that cannot have known of this database does not mean to empty it. */
    if (late_arrivals_has(rules->member, rules->run, path)) {
        return cluster_refuse_unknown(path);
    }
    if (is_file_store(path)) {
        log_notice(STORE_IS_DUSTS, path);
        return EPERM;
    }
    if (size != 0) {
        log_notice(
            "cannot truncate %s to %lld bytes, because it is a replicated database. Use VACUUM", path, (long long)size);
        return EPERM;
    }

    /* The kernel never sees this call, so the caller's right to write is checked here. */
    return faccessat(AT_FDCWD, path, W_OK, AT_EACCESS) == 0 ? content_replace(rules, path, NULL, NULL) : errno;
}

/* A file system without hard links gives the same error, so programs have another way. */
int files_link(const struct file_rules *rules, const char *from, const char *to)
{
    if (!names_rename_matters(rules->patterns, from, to)) {
        return FILES_PASS;
    }
    if (file_exists(to) && !names_is_deleted(to)) {
        return EEXIST;
    }
    log_notice(
        "cannot link %s to %s, because a replicated database has only one name. Copy or rename the file", to, from);
    return EPERM;
}

/* ---- renaming ---- */

static int move(const char *from, const char *to)
{
    return rename(from, to) == 0 ? 0 : errno;
}

/* After its content has gone elsewhere. `copy` is as for files_drop_copied. */
static int give_up(struct content *source, const char *copy)
{
    return is_first(source->path) ? empty_first(source) : files_drop_copied(source, copy);
}

/* A name beside `to` that no pattern makes a database of. */
static const char *spare_name(const char *to, char out[DATA_PATH_SIZE])
{
    snprintf(out, DATA_PATH_SIZE, "%s" FILES_SPARE_SUFFIX, to);
    unlink(out);
    return out;
}

/* Replaces the content of the database `to` by that of a plain file. A plain file at the name of a placeholder would be
 * in the way of the member's file. And a program that has found no file there does not mean to replace what another
 * member has committed meanwhile. */
static int put_back(const struct file_rules *rules, const char *file, const char *to)
{
    char spare[DATA_PATH_SIZE];
    bool is_new = placeholder_exists(to), has_moved = is_new && move(to, spare_name(to, spare)) == 0;
    int error = content_replace(rules, to, file, is_new ? &(uint32_t){0} : NULL);

    if (has_moved && (error == 0 || path_move_to_free_name(spare, to) != 0)) {
        unlink(spare);
    }
    return error;
}

/* Moves a plain file to a replicated name, by replacing the content of the database there or by an import. Without
 * `had_target`, the call was to create `to`, and must not replace a database that arrives there meanwhile. */
static int bring_in(const struct file_rules *rules, const char *file, const char *to, bool had_target)
{
    bool replaces_database = had_target && names_is_member(to);
    char why[CONTENT_FINDING_SIZE];
    int error;

    if (!names_is_member(to) && !content_is_sound(file, why)) {
        return move(file, to);
    }
    if (names_has_lost_file(to)) {
        error = cluster_create_again(to);
        replaces_database = true;
    } else {
        error = replaces_database ? 0 : cluster_confirm_free(rules, to);
    }
    if (error != 0) {
        return error;
    }
    if (replaces_database || (names_is_member(to) && is_first(to))) {
        error = put_back(rules, file, to);
        if (error == 0 && data_scope_is_set() && !is_first(to)) {
            ownership_pass_on(file, to);
        }
        return error == 0 && unlink(file) != 0 ? errno : error;
    }

    /* A file is imported where it lies. If that fails, it gets its old name back. */
    error = move(file, to);
    if (error != 0) {
        return error;
    }
    error = cluster_import(rules, to);
    if (error != 0 && !is_member(to)) {
        move(to, file);
    }
    return error;
}

static bool is_replicated(const struct file_rules *rules, const char *path)
{
    char first[REAL_PATH_SIZE];

    return names_is_member(path) || names_keeps_database(rules->patterns, path) ||
           (rules->patterns == NULL && directory_member_above(path, first));
}

/* Turns a database into the plain file `to`, given its finished copy. The copy gets its name first, so that a crash
 * leaves both names rather than none. It keeps that name if the deletion may still take effect. */
static int take_out(struct content *source, const char *copy, const char *to)
{
    /* An exchange keeps what was at `to`, so that it can be put back if the deletion fails. */
    bool is_exchanged = renameat2(AT_FDCWD, copy, AT_FDCWD, to, RENAME_EXCHANGE) == 0;
    int error = is_exchanged ? 0 : move(copy, to);

    if (error == 0) {
        (void)folder_flush_parent(to, NULL);
        error = give_up(source, to);
        if (error != 0 && error != CLUSTER_UNAVAILABLE &&
            renameat2(AT_FDCWD, to, AT_FDCWD, copy, is_exchanged ? RENAME_EXCHANGE : 0) == 0) {
            log_notice("a copy of %s is left as %s", source->path, copy);
            return error;
        }
    }
    unlink(copy);
    return error;
}

/* Renames a database where one log entry cannot: it copies the content to the new name, and then deletes the old one.
 * The write lock is held throughout. */
static int rename_by_copy(const struct file_rules *rules, const char *from, const char *to, bool had_target)
{
    char spare[DATA_PATH_SIZE];
    struct content source;
    int error = lock_and_copy(&source, rules, from, spare_name(to, spare));

    if (error == 0 && is_replicated(rules, to)) {
        error = bring_in(rules, spare, to, had_target);
        unlink(spare);
        if (error == 0) {
            error = give_up(&source, NULL);
        }
    } else if (error == 0) {
        error = take_out(&source, spare, to);
    }
    content_close(&source);
    return error;
}

/* Renames an added database on all members, with one log entry. */
static int rename_in_cluster(const struct file_rules *rules, const char *from, const char *to)
{
    char first[REAL_PATH_SIZE], spare[DATA_PATH_SIZE];
    bool has_moved;
    int error;

    if (!names_share_device(from, to)) {
        return EXDEV;
    }

    /* A plain file at the new name would be in the way. It is deleted only after a success, and otherwise put back if
     * the name is still free. */
    has_moved = move(to, spare_name(to, spare)) == 0;
    error = cluster_rename(rules, first_database(from, first), from, to);
    if (has_moved && (error == 0 || path_move_to_free_name(spare, to) != 0)) {
        unlink(spare);
    }
    if (error == 0) {
        late_arrivals_note_use(rules->member, rules->run, to);
    }
    return error;
}

/* Chooses how to rename a file, by whether each of its names is a database's. */
static int rename_file(const struct file_rules *rules, const char *from, const char *to, bool had_target)
{
    if (!names_is_member(from) || placeholder_exists(from)) {
        return names_is_member(to) || (names_is_wanted(rules->patterns, to) && names_is_plain_database(from))
                   ? bring_in(rules, from, to, had_target)
                   : FILES_PASS;
    }
    return !is_first(from) && !names_is_member(to) && is_replicated(rules, to)
               ? rename_in_cluster(rules, from, to)
               : rename_by_copy(rules, from, to, had_target);
}

static bool is_gone(const struct file_rules *rules, const char *path)
{
    return names_is_deleted(path) || names_is_deleted_folder(rules->patterns, rules->member, path);
}

/* Returns the error with which the kernel would refuse this rename, or 0. The only flag that is supported is
 * RENAME_NOREPLACE. */
static int check_rename(const struct file_rules *rules, const char *from, const char *to, unsigned flags)
{
    struct stat source, target;
    bool has_target = lstat(to, &target) == 0 && !is_gone(rules, to);
    int error = lstat(from, &source) != 0 || is_gone(rules, from) ? ENOENT : check_directory(from);

    if (error == 0) {
        error = check_directory(to);
    }
    if (error != 0) {
        return error;
    }
    if ((flags & ~(unsigned)RENAME_NOREPLACE) != 0) {
        return EINVAL;
    }
    if (!has_target) {
        return 0;
    }
    if (flags != 0) {
        return EEXIST;
    }
    return S_ISDIR(source.st_mode) == S_ISDIR(target.st_mode) ? 0 : S_ISDIR(source.st_mode) ? ENOTDIR : EISDIR;
}

/* Carries out a rename that concerns a database, and refuses one of dust's own files. */
int files_rename(const struct file_rules *rules, const char *from, const char *to, unsigned flags)
{
    struct stat st;
    bool had_target = file_exists(to) && !names_is_deleted(to);
    int error = settle_before(rules, PENDING_RELEASE, from);

    /* Files that were just written under either name are settled first, because that may turn them into databases. */
    if (error == 0 && lstat(to, &st) == 0 && !S_ISDIR(st.st_mode)) {
        error = settle_before(rules, PENDING_RELEASE, to);
    }
    if (error != 0 || !names_rename_matters(rules->patterns, from, to)) {
        return error != 0 ? error : FILES_PASS;
    }

    /* A member's journal is hidden from the program, so for that it does not exist. */
    if (names_is_journal(from)) {
        return ENOENT;
    }
    if (names_is_journal(to)) {
        log_notice(NO_JOURNAL_BESIDE, to);
        return EPERM;
    }
    if (path_is_in_state(from) || path_is_in_state(to) || is_directory_member(from) || is_directory_member(to) ||
        is_file_store(from) || is_file_store(to)) {
        log_notice("cannot rename %s to %s, because dust is using that. Stop the member first", from, to);
        return EBUSY;
    }
    error = check_rename(rules, from, to, flags);
    if (error != 0 || strcmp(from, to) == 0) {
        return error;
    }
    return lstat(from, &st) == 0 && S_ISDIR(st.st_mode) ? files_rename_directory(rules, from, to)
                                                        : rename_file(rules, from, to, had_target);
}
