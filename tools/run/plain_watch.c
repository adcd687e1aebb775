#include "tools/run/plain_watch.h"

#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "raft/identity/database_name.h"
#include "tools/common/complain.h"
#include "tools/common/first_database.h"
#include "tools/common/importable.h"
#include "tools/common/plain_files.h"
#include "tools/common/shell_word.h"
#include "tools/database_file/names.h"
#include "tools/database_file/pending.h"
#include "tools/dust/connect.h"
#include "tools/dust/query.h"
#include "tools/run/sweep.h"
#include "vfs/format/mark.h"
#include "vfs/util/clock.h"
#include "vfs/util/patterns.h"
#include "vfs/util/placeholder.h"
#include "vfs/util/timespec.h"
#include "vfs/util/wildcard.h"

#define START_DELAY_MS 400U /* a short command does without the watch */
#define GRACE_MS 3000U
#define IMPORTS_MAX_MS 60000U
#define DEPTH_MAX (2 * DATABASE_DEPTH_MAX) /* as far as the import at the start looks */
#define NEAR_DEPTH 4U                      /* below the current directory, for a pattern that matches anywhere */
#define LINES_MAX 10U                      /* in one round */

struct directory {
    struct sweep_entry entry;
    unsigned depth; /* 1: those in it are not watched */
};

struct file {
    struct sweep_entry entry;
    enum { OTHER, PLAIN, REPORTED } state;
    uint64_t plain_since_ms;
};

static struct {
    const struct launch_plan *plan;
    struct sweep directories, files;
    char first[REAL_PATH_SIZE]; /* of the member that the files are for; empty if there is none */
    struct timespec started;    /* when `dust run` did */
    uint64_t began_ms, imported_ms;
    bool has_met_link;
    bool has_cleared_list;
} watch;

/* ---- the directories ---- */

/* Watches a directory, to this depth. Returns false without memory. */
static bool add_directory(const char *path, unsigned depth)
{
    struct directory *d = (struct directory *)sweep_add(&watch.directories, path);

    /* A greater depth makes more of its content count, so the directory has to be read again. */
    if (d != NULL && d->depth < depth) {
        d->depth = depth;
        sweep_forget(&d->entry);
    }
    return d != NULL;
}

static bool is_to_enter(const char *path)
{
    return !has_reserved_name(path) && strcmp(path, "/proc") != 0 && strcmp(path, "/sys") != 0;
}

/* Returns whether the file is a database of a member, and not in a placeholder's place. Only a first database can be a
 * placeholder. */
static bool is_replicated(const char *path)
{
    bool may_be_first = watch.plan->member == NULL || strcmp(path, watch.first) == 0;

    return names_is_member(path) && !(may_be_first && placeholder_exists(path));
}

static bool is_to_watch(const char *path)
{
    return !has_reserved_name(path) && patterns_match_name(watch.plan->patterns, patterns_file_name(path)) &&
           !is_replicated(path);
}

/* Adds one entry of a directory to the sweep of directories or of files, if it is to be watched. */
static enum tree_step visit_name(void *ctx, const char *path, enum tree_kind kind)
{
    struct directory *d = ctx;
    bool is_done = kind != TREE_UNREADABLE;

    if (kind == TREE_DIRECTORY && d->depth > 1 && is_to_enter(path)) {
        is_done = add_directory(path, d->depth - 1);
    } else if (kind == TREE_FILE && is_to_watch(path)) {
        is_done = sweep_add(&watch.files, path) != NULL;
    } else if (kind == TREE_LINK) {
        /* Links are not followed here. add_roots() watches those that a pattern leads through. */
        watch.has_met_link = true;
    }

    /* After a failure, have the directory read again in the next round. */
    if (!is_done) {
        sweep_forget(&d->entry);
    }
    return TREE_NEXT;
}

static bool add_stem(void *unused, const char *stem, bool is_file)
{
    (void)unused;
    if (!is_file) {
        add_directory(stem, DEPTH_MAX);
    } else if (!is_replicated(stem)) {
        sweep_add(&watch.files, stem);
    }
    return false;
}

static bool add_expansion(void *unused, const char *path)
{
    char real[PATH_SIZE];

    (void)unused;
    if (path_resolve(path, real) && is_to_enter(real)) {
        add_directory(real, 1);
    }
    return false;
}

/* Watches the directories that a pattern expands to. A wildcard may stand for a symbolic link to a directory. */
static bool add_expansions(void *unused, const char *pattern)
{
    char directories[PATH_SIZE];

    (void)unused;
    snprintf(directories, sizeof directories, "%.*s.", (int)(patterns_file_name(pattern) - pattern), pattern);
    return wildcard_expand(directories, add_expansion, NULL);
}

/* Watches the directories and files at which the patterns begin. */
static void add_roots(void)
{
    const char *patterns = watch.plan->patterns;
    char here[PATH_SIZE];

    patterns_visit_stems(patterns, add_stem, NULL);
    if (patterns_match_anywhere(patterns) && path_resolve(".", here)) {
        add_directory(here, watch.plan->host.reach == REACH_CURRENT_DIRECTORY ? DEPTH_MAX : NEAR_DEPTH);
    }
    if (watch.has_met_link) {
        watch.has_met_link = false;
        patterns_visit(patterns, add_expansions, NULL);
    }
}

/* Reads a watched directory again if it has changed. Returns false if it is gone. */
static bool visit_directory(struct sweep_entry *entry)
{
    struct stat st;

    /* The first entry has an empty path and stands for the patterns, whose directories may come and go. */
    if (entry->path[0] == '\0') {
        add_roots();
        return true;
    }
    if (lstat(entry->path, &st) != 0 || !S_ISDIR(st.st_mode)) {
        return false;
    }
    if (sweep_has_changed(entry, &st)) {
        tree_walk(entry->path, 1, visit_name, entry);
    }
    return true;
}

/* ---- the files ---- */

enum content { NO_DATABASE, PART_OF_DATABASE, WHOLE_DATABASE };

/* Tells from the header whether the file is a SQLite database, and whether all of its pages are there. */
static enum content content_of(const char *path)
{
    int fd = open(path, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    uint8_t header[HEADER_SIZE];
    struct stat st;
    bool is_read, is_short;

    if (fd < 0) {
        return NO_DATABASE;
    }
    is_read = read(fd, header, sizeof header) == sizeof header && fstat(fd, &st) == 0;
    close(fd);
    if (!is_read || !header_valid(header)) {
        return NO_DATABASE;
    }

    /* The header's page count is valid only if these two counters agree. */
    is_short = header_change_counter(header) == header_valid_for(header) &&
               st.st_size < (off_t)header_n_pages(header) * header_page_size(header);
    return is_short ? PART_OF_DATABASE : WHOLE_DATABASE;
}

static bool has_changed_since_start(const char *path)
{
    struct stat st;

    return lstat(path, &st) == 0 && !is_earlier_time(st.st_mtim, watch.started);
}

static bool was_written_since_start(const char *path)
{
    char wal[PATH_MAX + sizeof "-wal"];

    snprintf(wal, sizeof wal, "%s-wal", path);
    return has_changed_since_start(path) || has_changed_since_start(wal);
}

static bool awaits_first_open(const char *path)
{
    return watch.plan->member == NULL && !was_written_since_start(path);
}

static bool is_being_put_there(const char *path)
{
    return pending_has_note(watch.first[0] != '\0' ? watch.first : path, path);
}

/* Updates the state of a file that has changed. */
static void examine(struct file *f)
{
    const char *path = f->entry.path;
    enum content content;

    /* Such a file may yet be imported. Look at it again in the next round. */
    if (awaits_first_open(path) || is_being_put_there(path)) {
        f->state = OTHER;
        sweep_forget(&f->entry);
        return;
    }

    /* A database is short for a moment in each commit that lengthens it, so that changes nothing. */
    content = content_of(path);
    if (content == NO_DATABASE) {
        f->state = OTHER;
    } else if (content == WHOLE_DATABASE && f->state == OTHER && names_is_wanted(watch.plan->patterns, path)) {
        f->state = PLAIN;
        f->plain_since_ms = clock_ms();
    }
}

/* Looks at one watched file. Returns false to forget it, because it is gone or replicated. */
static bool visit_file(struct sweep_entry *entry)
{
    struct file *f = (struct file *)entry;
    struct stat st;
    bool has_changed;

    if (lstat(entry->path, &st) != 0 || !S_ISREG(st.st_mode)) {
        return false;
    }
    has_changed = sweep_has_changed(entry, &st);
    if (!has_changed && f->state == OTHER) {
        return true;
    }
    if (is_replicated(entry->path)) {
        /* It has just been imported, so the other plain files may be next. is_due() allows for that. */
        if (f->state == PLAIN) {
            watch.imported_ms = clock_ms();
        }
        return false;
    }
    if (has_changed) {
        examine(f);
    }
    return true;
}

/* ---- reporting ---- */

static bool is_due(const struct file *f)
{
    uint64_t now_ms = clock_ms(), age_ms = now_ms - f->plain_since_ms;
    bool may_be_next_import = now_ms - watch.imported_ms < GRACE_MS && age_ms < IMPORTS_MAX_MS;

    return f->state == PLAIN && age_ms >= GRACE_MS && !may_be_next_import;
}

/* Notes the time if the member is importing a database, which delays the reports. */
static void look_for_import(void)
{
    sqlite3 *db = NULL;

    if (watch.plan->host.patterns != NULL && open_to_hold(watch.first, false, &db) == SQLITE_OK &&
        sqlite3_exec(db, STALE, NULL, NULL, NULL) == SQLITE_OK &&
        one_int(db, "SELECT count(*) FROM temp.dust_all_databases WHERE state = 'importing'", 0) != 0) {
        watch.imported_ms = clock_ms();
    }
    sqlite3_close(db);
}

/* Returns the shell command that makes a plain file the content of its database. A file in the place of a placeholder
 * cannot be imported, so it is put back, once SQLite has merged its WAL or journal. */
static char *command_to_put_back(const char *path)
{
    char *word = shell_word(path), *command;

    command = sqlite3_mprintf(
        "sqlite3 %s 'PRAGMA journal_mode=DELETE' && mv %s %s.plain && dust run --db %s -- mv %s.plain %s", word, word,
        word, word, word, word);
    sqlite3_free(word);
    return command;
}

/* Returns the shell command that makes dust replicate the file. The caller frees it with sqlite3_free. */
static char *command_for(const char *path)
{
    char here[PATH_SIZE], *member = NULL;

    if (placeholder_exists(path)) {
        return command_to_put_back(path);
    }
    if (!is_directory_member(watch.first)) {
        member = sqlite3_mprintf(" --member %z", shell_word(watch.first));
    }
    return sqlite3_mprintf("cd %z && dust run --db %z%z -- true", shell_word(path_resolve(".", here) ? here : "/"),
        shell_word(watch.plan->host.request->db), member);
}

static void log_file(const char *path)
{
    char *command;

    if (watch.first[0] == '\0' && !placeholder_exists(path)) {
        log_warning(PLAIN_FILE_PROBLEM ". " PLAIN_FILE_CAUSE, path);
        return;
    }
    command = command_for(path);
    if (command != NULL) {
        log_warning(PLAIN_FILE_PROBLEM ". " PLAIN_FILE_CAUSE ". %s %s", path, plain_files_remedy(path), command);
    }
    sqlite3_free(command);
}

/* `count` is that of the different members so far. */
static void note_member(void *count, const char *path, bool may_create)
{
    (void)may_create;
    if (is_member(path) && strcmp(path, watch.first) != 0) {
        snprintf(watch.first, sizeof watch.first, "%s", path);
        ++*(unsigned *)count;
    }
}

/* Sets watch.first for a plan without a member, because the program may have created one. Of several, each is a cluster
 * of its own, and the file is for none of them. */
static void look_for_member(void)
{
    unsigned count = 0;

    if (watch.plan->member != NULL) {
        return;
    }
    watch.first[0] = '\0';
    launch_plan_visit_members(watch.plan, REACH_EXPANSION, note_member, &count);
    if (count != 1) {
        watch.first[0] = '\0';
    }
}

/* Logs the files that have been plain for long enough, up to LINES_MAX of them. */
static void report_due_files(void)
{
    struct sweep_entry *entry = watch.files.first;
    unsigned count = 0;

    while (entry != NULL && !is_due((struct file *)entry)) {
        entry = entry->next;
    }
    if (entry == NULL) {
        return;
    }

    /* These two are costly, so they run only if a file is due. The second can postpone it again. */
    look_for_member();
    look_for_import();
    for (; entry != NULL; entry = entry->next) {
        struct file *f = (struct file *)entry;

        if (!is_due(f) || !plain_files_is_plain(entry->path)) {
            continue;
        }
        f->state = REPORTED;
        if (++count <= LINES_MAX) {
            log_file(entry->path);
        }
    }
    if (count > LINES_MAX) {
        log_warning("the same holds for %u more", count - LINES_MAX);
    }
}

/* Writes the list of reported files for `dust doctor`. An empty list is written only once, for what an earlier run has
 * left. Another `dust run` may have wider patterns. */
static void tell_doctor(void)
{
    struct plain_file list[PLAIN_FILES_MAX];
    unsigned n = 0;

    for (struct sweep_entry *entry = watch.files.first; entry != NULL && n < PLAIN_FILES_MAX; entry = entry->next) {
        if (((struct file *)entry)->state == REPORTED) {
            list[n++] = (struct plain_file){entry->path, command_for(entry->path)};
        }
    }
    if (n != 0 || !watch.has_cleared_list) {
        plain_files_write(watch.first, list, n);
    }
    watch.has_cleared_list = n == 0;
    for (unsigned i = 0; i < n; i++) {
        sqlite3_free(list[i].command);
    }
}

/* ---- the watch ---- */

void plain_watch_init(const struct launch_plan *plan)
{
    watch.plan = plan;
    watch.directories = (struct sweep){.entry_bytes = sizeof(struct directory), .visit = visit_directory};
    watch.files = (struct sweep){.entry_bytes = sizeof(struct file), .visit = visit_file};
    clock_gettime(CLOCK_REALTIME_COARSE, &watch.started); /* the clock by which the kernel stamps files */
}

/* Advances both sweeps by a step, and reports when a round over the files has ended. */
static void tick(void)
{
    if (watch.began_ms == 0) {
        watch.began_ms = clock_ms();
    }
    if (clock_ms() - watch.began_ms < START_DELAY_MS) {
        return;
    }

    /* The empty path stands for the patterns (see visit_directory). Adding it again does nothing. */
    sweep_add(&watch.directories, "");
    sweep_step(&watch.directories);
    if (!sweep_step(&watch.files)) {
        return;
    }
    report_due_files();
    if (watch.first[0] != '\0' && clock_ms() - watch.began_ms >= GRACE_MS) {
        tell_doctor();
    }
}

void plain_watch_tick_in_host(const struct launch_plan *plan, const char *path)
{
    char own[REAL_PATH_SIZE];

    if (plan->member != NULL && strcmp(first_database(plan->member, watch.first), first_database(path, own)) == 0) {
        tick();
    }
}

void plain_watch_tick_without_member(const struct launch_plan *plan)
{
    if (plan->member == NULL && plan->patterns != NULL && plan->host.request->bind != NULL) {
        tick();
    }
}

/* Makes one last sweep when the program has ended, and logs the plain databases that were written during its run. */
void plain_watch_finish(void)
{
    const struct launch_plan *plan = watch.plan;
    bool has_member = plan->member != NULL && is_member(first_database(plan->member, watch.first));
    unsigned count = 0;

    if (plan->patterns == NULL || !(has_member || plan->host.request->bind != NULL)) {
        return;
    }
    sweep_add(&watch.directories, "");
    sweep_step_now(&watch.directories);
    sweep_step_now(&watch.files);

    /* A program can end before GRACE_MS is over, so report what it has written without that wait. */
    for (struct sweep_entry *entry = watch.files.first; entry != NULL && count < LINES_MAX; entry = entry->next) {
        struct file *f = (struct file *)entry;

        if (f->state == PLAIN && was_written_since_start(entry->path) && plain_files_is_plain(entry->path)) {
            look_for_member();
            log_file(entry->path);
            count++;
        }
    }
}
