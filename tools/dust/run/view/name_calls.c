#include "tools/dust/run/view/name_calls.h"

#include <errno.h>
#include <string.h>

#include "raft/identity/database_name.h"
#include "tools/dust/run/database_file/deferred_files.h"
#include "tools/dust/run/database_file/names.h"
#include "tools/dust/run/database_file/operations.h"
#include "tools/dust/run/database_file/pending.h"
#include "tools/dust/run/view/path_calls.h"
#include "tools/dust/run/view/rights.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/patterns.h"

/* Reads and resolves a path of the caller's. Returns 0, or the answer to the call. A caller that cannot be inspected is
 * left to the kernel. */
static int64_t read_path(struct view_table *list, const struct caller *c, struct given_path given, char out[PATH_MAX])
{
    const char *name;
    int64_t answer;

    if (!caller_read_text(c, given.address, out)) {
        return ANSWER_PASS;
    }
    for (size_t n = strlen(out); n > 1 && out[n - 1] == '/'; n--) {
        out[n - 1] = '\0';
    }
    name = patterns_file_name(out);
    if (name[0] == '\0' || strcmp(name, ".") == 0 || strcmp(name, "..") == 0) {
        return ANSWER_PASS;
    }
    answer = path_resolve_for(list, c, given.dirfd, out);
    return answer == 0 && strlen(out) > DATABASE_PATH_MAX ? ANSWER_PASS : answer;
}

/* The libraries in the program remove these themselves. */
static bool is_note(const char *path)
{
    const char *name = patterns_file_name(path);

    return strcmp(name, DATA_DELETED) == 0 || strcmp(name, DATA_FOLDER_DELETED) == 0 ||
           strstr(path, DATA_SUFFIX "/" DATA_WRITES) != NULL;
}

/* A program that has loaded dust makes the library's calls too. Only as the host does that touch a database's own name.
 * Where `dust run` has loaded it, those calls are marked, and do not come here. */
static bool is_dusts_own(const struct view_table *list, const struct caller *c, const char *path)
{
    if (!caller_has_extension(c)) {
        return false;
    }
    if (path_is_in_state(path) || names_is_journal(path) || caller_is_command(c)) {
        return true;
    }
    return caller_has_dust(c) && list->settings.host_of(path) == caller_process(c);
}

/* It may become a database at any moment. */
static bool is_being_written(const struct view_table *list, const char *path)
{
    return pending_has_note(list->settings.rules.member, path);
}

static int64_t answer_of(int error)
{
    return error == FILES_PASS ? ANSWER_PASS : -error;
}

/* dust reads and writes the file for the caller, so the caller has to be allowed that too. */
static bool may_change(const struct caller *c, const char *path)
{
    struct stat st;

    return caller_may_change_directory(c, path) && (lstat(path, &st) != 0 || caller_may_write(c, path, false));
}

/* Most files are told by their name alone. */
static bool is_surely_other(
    struct view_table *list, const struct caller *c, struct given_path path, char text[PATH_MAX])
{
    return !names_may_be_any(list->settings.rules.patterns) && path.dirfd == AT_FDCWD &&
           caller_read_text(c, path.address, text) && !path_has_known_name(list, text) && !is_directory_member(text) &&
           strstr(text, DATA_SUFFIX) == NULL;
}

/* Answers an unlink according to what the path names: a database, one of dust's files, or any other file. */
static int64_t unlink_by_name(struct view_table *list, const struct caller *c, struct given_path path)
{
    char text[PATH_MAX];
    int64_t answer = read_path(list, c, path, text);

    if (answer != 0) {
        return answer;
    }
    deferred_files_await_for(list->settings.rules.member, text);

    /* Of the other files, only a database's journal, WAL and index concern the view. */
    if (!names_is_member(text) && !is_being_written(list, text) && !is_directory_member(text) &&
        (!path_is_in_state(text) || is_note(text))) {
        return path_unlink_part(list, c, text);
    }
    if (is_dusts_own(list, c, text)) {
        return ANSWER_PASS;
    }
    if (!path_is_in_state(text) && !is_directory_member(text) && !may_change(c, text)) {
        return -EACCES;
    }

    /* An unused view would keep the database open. */
    view_table_forget(list, text);
    return answer_of(files_unlink(&list->settings.rules, text));
}

/* Answers an unlink: by what its path names, or else as the end of the journal of the caller's transaction. */
int64_t name_call_unlink(struct view_table *list, const struct caller *c, struct given_path path)
{
    char text[PATH_MAX];
    int64_t answer, journal_answer;

    if (is_surely_other(list, c, path, text)) {
        return ANSWER_PASS;
    }
    answer = unlink_by_name(list, c, path);
    if (answer == 0 || !caller_read_text(c, path.address, text)) {
        return answer;
    }

    /* The path may have lost its meaning because the database was renamed or deleted during the caller's
     * transaction. */
    journal_answer = path_unlink_own_journal(list, c, text);
    return journal_answer != ANSWER_PASS ? journal_answer : answer;
}

int64_t name_call_rmdir(struct view_table *list, const struct caller *c, struct given_path path)
{
    char text[PATH_MAX];
    int64_t answer = read_path(list, c, path, text);

    if (answer != 0) {
        return answer;
    }
    if ((path_is_in_state(text) ? is_note(text) : !names_has_only_hidden(list->settings.rules.patterns, text)) ||
        (caller_has_extension(c) && (path_is_in_state(text) || caller_is_command(c))) || !may_change(c, text)) {
        return ANSWER_PASS;
    }
    return answer_of(files_rmdir(&list->settings.rules, text));
}

int64_t name_call_truncate(struct view_table *list, const struct caller *c, struct given_path path, int64_t size)
{
    char text[PATH_MAX];
    int64_t answer = read_path(list, c, path, text);

    if (answer == 0) {
        deferred_files_await_for(list->settings.rules.member, text);
    }
    if (answer != 0 || !names_is_member(text) || is_dusts_own(list, c, text)) {
        return answer != 0 ? answer : ANSWER_PASS;
    }
    return caller_may_write(c, text, false) ? answer_of(files_truncate(&list->settings.rules, text, size)) : -EACCES;
}

/* Resolves both paths of a rename or a link, and checks the caller's rights. Returns 0 if the call is about a database,
 * and otherwise its answer. */
static int64_t read_both(struct view_table *list, const struct caller *c, struct given_path given_from,
    struct given_path given_to, char from[PATH_MAX], char to[PATH_MAX])
{
    int64_t answer = read_path(list, c, given_to, to);

    if (answer == 0) {
        path_note_if_local(list, to);
        answer = read_path(list, c, given_from, from);
    }
    if (answer != 0) {
        return answer;
    }
    deferred_files_await_for(list->settings.rules.member, from);
    deferred_files_await_for(list->settings.rules.member, to);
    if (!(names_rename_matters(list->settings.rules.patterns, from, to) || is_being_written(list, from) ||
            is_being_written(list, to)) ||
        is_dusts_own(list, c, from) || is_dusts_own(list, c, to)) {
        return ANSWER_PASS;
    }
    return may_change(c, from) && may_change(c, to) ? 0 : -EACCES;
}

int64_t name_call_link(struct view_table *list, const struct caller *c, struct given_path from, struct given_path to)
{
    char old[PATH_MAX], new[PATH_MAX];
    int64_t answer = read_both(list, c, from, to, old, new);

    return answer != 0 ? answer : answer_of(files_link(&list->settings.rules, old, new));
}

int64_t name_call_rename(
    struct view_table *list, const struct caller *c, struct given_path from, struct given_path to, unsigned flags)
{
    char old[PATH_MAX], new[PATH_MAX];
    int64_t answer = read_both(list, c, from, to, old, new);

    if (answer != 0) {
        return answer;
    }
    view_table_forget(list, old);
    view_table_forget(list, new);
    return answer_of(files_rename(&list->settings.rules, old, new, flags));
}
