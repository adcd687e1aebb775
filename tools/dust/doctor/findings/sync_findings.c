#include "tools/dust/doctor/findings/sync_findings.h"

#include <stdio.h>
#include <sys/stat.h>

#include "tools/dust/common/local_files.h"
#include "tools/dust/common/shell_word.h"
#include "tools/dust/common/sync_status.h"
#include "vfs/paths/sync_names.h"
#include "vfs/util/tree.h"

#define LISTED_MAX 10U
#define SET_ASIDE_FREE_BYTES (1 << 20)
#define SET_ASIDE_DEPTH 128U
#define say sqlite3_mprintf

struct exam {
    const char *path;
    int64_t member, data_bytes;
    struct findings *out;
    char set_aside[PATH_SIZE + sizeof SET_ASIDE_NAME]; /* the directory beside the databases */
};

static char *command(const struct exam *x, const char *name)
{
    return say("dust %s %z", name, shell_word(x->path));
}

/* ---- this machine ---- */

struct listing {
    sqlite3_str *text;
    unsigned n;
    int64_t room; /* until they have outgrown the data */
};

/* Counts a file that was set aside, and adds it to the list, up to LISTED_MAX of them. */
static enum tree_step list_file(void *ctx, const char *path, enum tree_kind kind)
{
    struct listing *files = ctx;
    struct stat st;

    if (strstr(path, "/" SET_ASIDE_NAME "/member-") != NULL) { /* the old member, after `dust recover --in-place` */
        return TREE_NEXT;
    }
    if (kind != TREE_FILE && kind != TREE_LINK) {
        return TREE_ENTER;
    }
    files->room -= lstat(path, &st) == 0 ? st.st_size : 0;
    if (++files->n <= LISTED_MAX) {
        sqlite3_str_appendf(files->text, "%s%s", files->n > 1 ? ", " : "", path);
    } else if (files->n == LISTED_MAX + 1) {
        sqlite3_str_appendall(files->text, " and more");
    }
    return files->n > LISTED_MAX && files->room < 0 ? TREE_STOP : TREE_NEXT;
}

static void check_set_aside(const struct exam *x, const char *directory)
{
    struct listing files = {.text = sqlite3_str_new(NULL),
        .room = x->data_bytes > SET_ASIDE_FREE_BYTES ? x->data_bytes : SET_ASIDE_FREE_BYTES};

    tree_walk(directory, SET_ASIDE_DEPTH, list_file, &files);
    if (files.n != 0) {
        findings_add(x->out,
            (struct finding){files.room < 0 ? FINDING_WARNING : FINDING_ADVICE, CHECK_FILES_SET_ASIDE, x->member,
                say("This member has set aside files that differed from the cluster's%s: %s",
                    files.room < 0 ? ", and now take more space than its data" : "", sqlite3_str_value(files.text)),
                say("Copy those that you need to the machine that runs the program, and then delete them here. If a "
                    "job such as logrotate makes them, run that under `dust exec`, or name them in --files-exclude. To "
                    "list them:"),
                say("find %z ! -type d", shell_word(directory))});
    }
    sqlite3_free(sqlite3_str_finish(files.text));
}

/* Makes a pattern for --files-exclude that matches the costliest file. */
static char *exclusion_of(const struct sync_status *status)
{
    size_t n = strcspn(status->directories, "\n");
    const char *path = status->costliest, *below = path + strnlen(path, n);
    bool has_one_directory = strlen(status->directories) == n + 1;
    char pattern[2 * SYNC_STATUS_PATH_SIZE] = "", *end = pattern;

    /* The path below the directory is the same on every machine, so it is preferred where it can mean nothing else. */
    if (has_one_directory && !local_files_is_covered(status->directories, below)) {
        path = below;
    }
    for (; *path != '\0'; path++) {
        if (strchr("*?[\\", *path) != NULL) {
            *end++ = '\\';
        }
        *end++ = *path;
    }
    return shell_word(pattern);
}

/* Reports that the files keep this member from taking the lock, or the holder from committing. */
static void check_wait(const struct exam *x, const struct sync_status *status)
{
    bool can_choose = status->wait == SYNC_WAIT_SETTINGS || status->wait == SYNC_WAIT_OFFER ||
                      status->wait == SYNC_WAIT_CHOICE || status->wait == SYNC_WAIT_ABSENT_SEEDER;
    const char *cause =
        status->problem[0] != '\0' ? status->problem : "the members do not agree on the files or flags yet";
    struct finding f = {.level = FINDING_WARNING, .check = CHECK_FILES_BLOCKED, .member = x->member};

    /* Any other wait without a problem may still pass by itself. */
    if (status->problem[0] == '\0' && !can_choose) {
        return;
    }
    if (status->is_holder || status->wait == SYNC_WAIT_CHOICE) {
        f.level = FINDING_CRITICAL;
    }
    if (status->is_holder) {
        f.problem = say("The files of the program %s cannot be stored, so its commits fail", status->lock);
    } else {
        f.problem = say("This member does not take the lock %s because of its files", status->lock);
    }
    if (can_choose) {
        f.advice = say("The cause: %s. Only if this machine's files and flags are the right ones, because they replace "
                       "the other machines':",
            cause);
        f.command = command(x, "files use");
    } else {
        f.advice = say("The cause: %s. It keeps trying. To see how far the files are behind:", cause);
        f.command = command(x, "status");
    }
    findings_add(x->out, f);
}

/* Makes the findings for one lock's status: a wait, a file that keeps changing, and files that were set aside
 * elsewhere. */
static void check_status(void *ctx, const struct sync_status *status)
{
    const struct exam *x = ctx;
    const char *name = strstr(status->set_aside, "/" SET_ASIDE_NAME "/");
    char directory[sizeof x->set_aside];

    check_wait(x, status);
    if (status->costliest[0] != '\0') {
        findings_add(
            x->out, (struct finding){FINDING_ADVICE, CHECK_FILES_BUSY, x->member,
                        say("%s changes all the time, and is the costliest file to replicate", status->costliest),
                        say("Commits wait for it. An excluded file is lost in a failover, and is in no backup. Only if "
                            "it is a log or a cache, add this to `dust run` on every member:"),
                        say("--files-exclude %z", exclusion_of(status))});
    }
    if (name != NULL && strncmp(status->set_aside, x->set_aside, strlen(x->set_aside)) != 0) { /* another file system */
        snprintf(
            directory, sizeof directory, "%.*s/" SET_ASIDE_NAME, (int)(name - status->set_aside), status->set_aside);
        check_set_aside(x, directory);
    }
}

void sync_findings_of_machine(
    const char *path, const char *first, int64_t member, int64_t database_bytes, struct findings *out)
{
    struct exam x = {
        .path = path, .member = member, .data_bytes = database_bytes + sync_status_sum(first).bytes, .out = out};

    snprintf(x.set_aside, sizeof x.set_aside, "%.*s" SET_ASIDE_NAME, (int)(patterns_file_name(first) - first), first);
    check_set_aside(&x, x.set_aside);
    sync_status_visit(first, check_status, &x);
}

/* ---- the cluster ---- */

/* Only a member that runs this lock's program keeps its row current. The parameter is the name of the store's file. */
#define OTHERS                                                                                                         \
    "member JOIN temp.dust_members USING (id) WHERE NOT is_self AND id IN (SELECT member FROM temp.dust_starts "       \
    "WHERE state != 'stopped' AND '" FILE_STORE_PREFIX "' || name || '" FILE_STORE_SUFFIX "' = ?1)"
#define UNSTORED(relation)                                                                                             \
    "(SELECT *, row_number() OVER (PARTITION BY member) AS n FROM unstored WHERE token " relation                      \
    " (SELECT token FROM state)) GROUP BY member"
#define FIRST_PATHS                                                                                                    \
    "group_concat(full_path, ', ') FILTER (WHERE n <= 10) || CASE WHEN max(n) > 10 THEN ' and more' ELSE '' END"

/* The paths of the table `skipped` that meet a condition, by member. The kinds are those of `enum skip_kind`. */
#define SKIPPED(condition)                                                                                             \
    "group_concat(reason, '; ') FILTER (WHERE n <= 10) || CASE WHEN max(n) > 10 THEN '; and more' ELSE '' END) FROM "  \
    "(SELECT *, row_number() OVER (PARTITION BY member) AS n FROM skipped WHERE " condition ") GROUP BY member"
#define OF_HOLDER "token = (SELECT token FROM state) AND token != 0"
#define OF_MEMBER "(token = 0 OR " OF_HOLDER ") AND member IN (SELECT id FROM temp.dust_members)"

/* Each row of a query is a finding, with its member and its problem. */
static const struct store_check {
    enum finding_level level;
    enum finding_check name;
    const char *query, *advice, *command;
} store_checks[] = {
    {FINDING_WARNING, CHECK_FILES_BLOCKED,
        "SELECT id, printf('Member %d at %s is held up by its files: %s', id, address, problem) FROM " OTHERS
        " AND problem != ''",
        "To see the remedy, on that machine:", "doctor"},
    {FINDING_WARNING, CHECK_FILES_LOST,
        "SELECT member, printf('Member %d lost the lock first, so these large files were never stored: %s', "
        "member, " FIRST_PATHS ") FROM " UNSTORED("!="),
        "They are missing or out of date. Copy them from that machine, which sets them aside, to the one that runs the "
        "program. To do without them:",
        "files forget"},
    {FINDING_WARNING, CHECK_FILES_UNSTORED,
        "SELECT member, printf('Member %d has large files that are not stored yet: %s', member, " FIRST_PATHS
        ") FROM " UNSTORED("=") " HAVING member NOT IN " DEFERRING_MEMBERS,
        "Commits do not wait for a new file over --files-max, so a failover now would lose it. One over 32 GiB is "
        "never "
        "stored: leave it out with --files-exclude, which also keeps that data out of failovers and backups. To see "
        "the lag, on that machine:",
        "status"},
    {FINDING_WARNING, CHECK_FILES_SKIPPED,
        "SELECT member, printf('Member %d runs the program, and does not replicate these paths: %s', member, " SKIPPED(
            "kind = 0 AND " OF_HOLDER),
        "A failover would lose their changes, and flushing them fails. If stored files were moved there, the other "
        "members "
        "have set their copies aside. Remove the cause, or move the paths. If the program can do without them, leave "
        "them out with --files-exclude, which also keeps that data out of failovers and backups. To check, on that "
        "machine:",
        "doctor"},
    {FINDING_WARNING, CHECK_FILES_SKIPPED,
        "SELECT member, printf('Member %d does not replicate these paths, because their names are reserved: %s', "
        "member, " SKIPPED("kind = 5 AND " OF_HOLDER),
        "A failover would lose them. Rename them, or leave them out with --files-exclude, which also keeps that data "
        "out of failovers and backups. To check, on that machine:",
        "doctor"},
    {FINDING_WARNING, CHECK_FILES_SKIPPED,
        "SELECT member, printf('Member %d lacks stored files: %s', member, " SKIPPED("kind = 1 AND " OF_MEMBER),
        "It takes the lock only if no other member does. Remove what is in their place. If they are to differ between "
        "the machines, leave them out with --files-exclude, which also keeps that data out of failovers and backups. "
        "To check, on that machine:",
        "doctor"},
    {FINDING_ADVICE, CHECK_FILES_SKIPPED,
        "SELECT member, printf('Member %d has paths that dust leaves as they are: %s', member, " SKIPPED(
            "kind IN (0, 2) AND token = 0 AND " OF_MEMBER),
        "The program would find them there. Remove them, or leave them out with --files-exclude, which also keeps that "
        "data out of failovers and backups. To check, on that "
        "machine:",
        "doctor"},
    {FINDING_WARNING, CHECK_FILES_LOST,
        "SELECT member, printf('Member %d had to skip these paths while it ran the program: %s', member, " SKIPPED(
            "kind = 0 AND token NOT IN (0, (SELECT token FROM state))"),
        "They are missing or out of date. Copy them from that machine, which may have set them aside, to the one that "
        "runs the program. To do without them:",
        "files forget"},
    {FINDING_ADVICE, CHECK_FILES_EXCLUDED,
        "SELECT member, printf('The program flushes files that --files-exclude leaves out: %s', " SKIPPED(
            "kind = 3 AND " OF_HOLDER),
        "A program flushes what it needs after a crash, and the next copy will not find these. If it needs them, "
        "remove the exclusion on the waiting members first, and on the holder last. To see the members:",
        "members"},
    {FINDING_ADVICE, CHECK_FILES_UNFLUSHED,
        "SELECT member, printf('These files have changed in a way that commits do not wait for: %s', " SKIPPED(
            "kind = 4 AND " OF_HOLDER),
        "That is a mapping without msync, or a write from outside `dust run`, through a hard link or with O_TMPFILE. "
        "dust has stored them since, but a failover can lose their last changes, as a power cut can. Let the program "
        "flush them. To see the lag:",
        "status"},
    {FINDING_ADVICE, CHECK_FILES_SET_ASIDE,
        "SELECT id, printf('Member %d at %s has set aside files, such as %s', id, address, set_aside) FROM " OTHERS
        " AND set_aside != '' AND set_aside NOT GLOB '*/" SET_ASIDE_NAME "/member-*'", /* that is no stray file */
        "They differed from the cluster's. To see them, on that machine:", "doctor"},
};

/* Runs each query of store_checks on a store of files, and adds a finding for each row. */
void sync_findings_of_store(const char *path, sqlite3 *store, struct findings *out)
{
    const struct exam x = {.path = path};

    for (size_t i = 0; i < sizeof store_checks / sizeof store_checks[0]; i++) {
        const struct store_check *check = &store_checks[i];
        sqlite3_stmt *row = NULL;

        if (sqlite3_prepare_v2(store, check->query, -1, &row, NULL) != SQLITE_OK) {
            continue; /* a new store has no tables yet */
        }
        if (sqlite3_bind_parameter_count(row) != 0) {
            sqlite3_bind_text(row, 1, patterns_file_name(sqlite3_db_filename(store, "main")), -1, SQLITE_STATIC);
        }
        while (sqlite3_step(row) == SQLITE_ROW) {
            findings_add(out,
                (struct finding){check->level, check->name, sqlite3_column_int64(row, 0),
                    say("%s", sqlite3_column_text(row, 1)), say("%s", check->advice), command(&x, check->command)});
        }
        sqlite3_finalize(row);
    }
}
