#include "tools/dust/doctor/findings/remedy.h"

#include <stdio.h>
#include <unistd.h>

#include "raft/identity/key.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/relative_path.h"
#include "tools/dust/common/shell_word.h"
#include "vfs/paths/data_dir.h"

/* ---- the records ---- */

static unsigned rank_of(const struct exam *x, size_t row)
{
    if (is(started(x, row, START_KIND), START_LOCK)) {
        return 2;
    }
    return is(started(x, row, START_KIND), START_SERVICE);
}

static bool comes_first(const struct exam *x, size_t row, size_t other)
{
    if (rank_of(x, row) != rank_of(x, other)) {
        return rank_of(x, row) > rank_of(x, other);
    }
    return strcmp(started(x, row, START_TIME), started(x, other, START_TIME)) >= 0;
}

size_t remedy_main_start(const struct exam *x, long long member)
{
    size_t best = NO_ROW;

    for (size_t i = 0; i < x->n_starts; i++) {
        if (started_on(x, i) == member && !is(started(x, i, START_KIND), START_JOB) && comes_first(x, i, best)) {
            best = i;
        }
    }
    return best;
}

/* ---- paths ---- */

static bool needs_cd(const struct exam *x, const char *directory)
{
    char here[REAL_PATH_SIZE];

    return directory[0] != '\0' && (x->facts->is_public || !is(getcwd(here, sizeof here), directory));
}

static const char *path_on(const struct exam *x, long long member, char out[REAL_PATH_SIZE])
{
    size_t row = member != x->self ? remedy_main_start(x, member) : NO_ROW;
    const char *path = started(x, row, START_PATH), *directory = started(x, row, START_DIRECTORY);

    if (row == NO_ROW) {
        return x->facts->path;
    }
    return path[0] != '/' && needs_cd(x, directory) ? joined_path(directory, path, out) : path;
}

char *remedy_path(const struct exam *x, long long member)
{
    return shell_word(path_on(x, member, (char[REAL_PATH_SIZE]){0}));
}

/* The directory of the first database, as the record's own command would name it. */
static const char *home_in(const struct exam *x, size_t row, char out[REAL_PATH_SIZE])
{
    if (started(x, row, START_PATH)[0] == '/') {
        return started(x, row, START_HOME);
    }
    return relative_path(started(x, row, START_DIRECTORY), started(x, row, START_HOME), out);
}

/* The same as the user has named it, if that leads there. */
static const char *own_home(const struct exam *x, char out[REAL_PATH_SIZE])
{
    char real[REAL_PATH_SIZE], home[REAL_PATH_SIZE];
    const char *given = names_directory(x->facts->path) ? x->facts->path : parent_path(x->facts->path, out);

    return is(real_path(given, real), parent_path(x->facts->first, home)) ? given : parent_path(x->facts->first, out);
}

static const char *home_on(const struct exam *x, long long member, char out[REAL_PATH_SIZE])
{
    size_t row = member != x->self ? remedy_main_start(x, member) : NO_ROW;

    if (row == NO_ROW) {
        return own_home(x, out);
    }
    return needs_cd(x, started(x, row, START_DIRECTORY)) ? started(x, row, START_HOME) : home_in(x, row, out);
}

char *remedy_directory(const struct exam *x, long long member)
{
    return shell_word(home_on(x, member, (char[REAL_PATH_SIZE]){0}));
}

char *remedy_file(const struct exam *x, long long member, const char *path)
{
    char home[REAL_PATH_SIZE], name[REAL_PATH_SIZE], joined[REAL_PATH_SIZE];

    relative_path(parent_path(x->facts->first, home), path, name);
    return shell_word(joined_path(home_on(x, member, home), name, joined));
}

char *remedy_doctor(const struct exam *x, long long member)
{
    return say("dust doctor %z", remedy_path(x, member));
}

char *remedy_place(const struct exam *x, long long member)
{
    size_t row = remedy_main_start(x, member);
    const char *directory = started(x, row, START_DIRECTORY), *user = started(x, row, START_USER);
    bool is_other_user = user[0] != '\0' && (x->facts->is_public || strtoul(user, NULL, 10) != geteuid());
    char *place = say("%s", member != x->self ? ", on its machine" : "");

    /* A systemd unit has its own directory and user. */
    if (started(x, row, START_UNIT)[0] != '\0') {
        return place;
    }
    if (member != x->self && directory[0] != '\0' && !needs_cd(x, directory)) {
        place = say("%z, in %s", place, directory);
    }
    return is_other_user ? say("%z, as the user with the id %s", place, user) : place;
}

char *remedy_restart_place(const struct exam *x, long long member)
{
    if (remedy_main_start(x, member) != NO_ROW) {
        return remedy_place(x, member);
    }
    return say("%z (the command is this member's; `dust doctor` there prints its own)", remedy_place(x, member));
}

/* ---- commands ---- */

/* That of `dust serve` for NO_ROW. */
static struct start_record record_at(const struct exam *x, size_t row)
{
    struct start_record record;

    for (enum start_field i = 0; i < START_FIELDS; i++) {
        record.field[i] = started(x, row, i);
    }
    if (row == NO_ROW) {
        record.field[START_KIND] = START_SERVE;
        record.field[START_PATH] = x->facts->path;
    }
    return record;
}

/* Puts a start record together as a command line. */
static char *format_command(const struct exam *x, struct start_record record)
{
    bool is_serve = start_record_has(&record, START_KIND, START_SERVE);
    sqlite3_str *command = sqlite3_str_new(NULL);

    /* A reader on another machine must not see the program's arguments or the private flags. */
    if (x->facts->is_public) {
        record.field[START_PRIVATE_FLAGS] = start_record_has(&record, START_PRIVATE_FLAGS, "") ? "" : " FLAGS";
        record.field[START_PROGRAM] = is_serve ? "" : " -- PROGRAM";
    }
    if (needs_cd(x, record.field[START_DIRECTORY])) {
        sqlite3_str_appendf(command, "cd %z && ", shell_word(record.field[START_DIRECTORY]));
    }
    if (is_serve) {
        sqlite3_str_appendf(command, "dust serve %z", shell_word(record.field[START_PATH]));
    } else {
        sqlite3_str_appendall(command, "dust run");
    }
    for (enum start_field part = START_SELECTION; part <= START_PROGRAM; part++) {
        sqlite3_str_appendall(command, record.field[part]);
    }
    return sqlite3_str_finish(command);
}

/* A member keeps its address, so `dust serve` needs none once it has joined. */
static struct start_record record_to_repeat(const struct exam *x, size_t row)
{
    struct start_record record = record_at(x, row);

    if (start_record_has(&record, START_KIND, START_SERVE) && start_record_has(&record, START_WAITING, "")) {
        record.field[START_ADDRESS_FLAGS] = record.field[START_JOIN_FLAGS] = "";
    }
    return record;
}

/* Without the flags that differ between machines. */
static struct start_record record_to_copy(const struct exam *x, size_t row)
{
    struct start_record record = record_at(x, row);

    record.field[START_ADDRESS_FLAGS] = record.field[START_JOIN_FLAGS] = record.field[START_HTTP_FLAGS] = "";
    return record;
}

static struct start_record record_of_member(const struct exam *x, long long member)
{
    size_t row = remedy_main_start(x, member);

    return row != NO_ROW ? record_to_repeat(x, row) : record_to_copy(x, remedy_main_start(x, x->self));
}

static void require_key(struct start_record *record)
{
    if (start_record_has(record, START_KEY_FLAG, "")) {
        record->field[START_KEY_FLAG] = " --keyfile FILE";
    }
}

char *remedy_start(const struct exam *x, size_t row)
{
    if (started(x, row, START_UNIT)[0] != '\0') {
        return say("sudo systemctl restart %z", shell_word(started(x, row, START_UNIT)));
    }
    return format_command(x, record_to_repeat(x, row));
}

char *remedy_restart(const struct exam *x, long long member)
{
    size_t row = remedy_main_start(x, member);

    return row != NO_ROW ? remedy_start(x, row) : format_command(x, record_of_member(x, member));
}

char *remedy_start_with_join(const struct exam *x, size_t row, const char *addresses)
{
    struct start_record record = record_at(x, row);
    char *join = say(" --join %z", shell_word(addresses)), *command;

    record.field[START_JOIN_FLAGS] = join;
    command = join != NULL ? format_command(x, record) : NULL;
    sqlite3_free(join);
    return command;
}

/* `dust run` ignores a key file that has none of the member's keys, so `dust serve` has to store it first. */
char *remedy_restart_with_key(const struct exam *x, long long member)
{
    struct start_record record = record_of_member(x, member);
    const char *directory = record.field[START_DIRECTORY];
    char *both;

    require_key(&record);
    if (start_record_has(&record, START_KIND, START_SERVE)) {
        return format_command(x, record);
    }
    record.field[START_DIRECTORY] = "";
    both = say("timeout 5 dust serve %z%s; %z", shell_word(record.field[START_PATH]), record.field[START_KEY_FLAG],
        format_command(x, record));
    return needs_cd(x, directory) ? say("cd %z && { %z; }", shell_word(directory), both) : both;
}

/* Joins the first line of *list to `home`, and moves on. False at the end. */
static bool next_path(const char **list, const char *home, char out[REAL_PATH_SIZE])
{
    const char *line = strncmp(*list, "./", 2) == 0 ? *list + 2 : *list, *end = strchr(line, '\n');
    char name[REAL_PATH_SIZE];

    if (end == NULL) {
        return false;
    }
    snprintf(name, sizeof name, "%.*s", (int)(end - line), line);
    joined_path(is(home, ".") && name[0] == '*' ? "./" : home, name, out); /* a leading * would match anywhere */
    *list = end + 1;
    return true;
}

/* Returns the flag with which the model names the first directory of `list`, a part of its START_FILES. */
static const char *flag_of_directory(const struct exam *x, size_t model, const char *list)
{
    char path[REAL_PATH_SIZE], *words;
    bool is_data;

    if (!next_path(&list, started(x, model, START_HOME), path)) {
        return "--files";
    }
    words = say(" --data %z", shell_word(path));
    is_data = words != NULL && has_flag(started(x, model, START_SELECTION), words);
    sqlite3_free(words);
    return is_data ? "--data" : "--files";
}

/* The model's --db, --lock, --data and --files, for a member in this directory. */
static char *selection_at(const struct exam *x, size_t model, const char *home)
{
    char path[REAL_PATH_SIZE], *patterns = NULL, *flags;

    for (const char *list = started(x, model, START_DB); next_path(&list, home, path);) {
        patterns = say("%z%s%s", patterns, patterns != NULL ? ":" : "", path);
    }
    flags = patterns != NULL ? say(" --db %z", shell_word(patterns)) : NULL;
    sqlite3_free(patterns);
    if (is(started(x, model, START_KIND), START_LOCK)) {
        flags = say("%z --lock %z", flags, shell_word(started(x, model, START_NAME)));
    }
    for (const char *list = started(x, model, START_FILES), *entry = list; next_path(&list, home, path); entry = list) {
        flags = say("%z %s %z", flags, flag_of_directory(x, model, entry), shell_word(path));
    }
    return flags;
}

static char *format_like(const struct exam *x, struct start_record record, size_t model, const char *home)
{
    char *selection = selection_at(x, model, home), *command;

    record.field[START_SELECTION] = selection;
    record.field[START_EXCLUSION_FLAGS] = started(x, model, START_EXCLUSION_FLAGS);
    command = selection != NULL ? format_command(x, record) : NULL;
    sqlite3_free(selection);
    return command;
}

char *remedy_start_like(const struct exam *x, size_t row, size_t model)
{
    return format_like(x, record_at(x, row), model, home_in(x, row, (char[REAL_PATH_SIZE]){0}));
}

char *remedy_start_beside(const struct exam *x, long long member, size_t model)
{
    size_t row = remedy_main_start(x, member);

    if (row == NO_ROW || is(started(x, row, START_HOME), started(x, model, START_HOME))) {
        return format_command(x, record_to_copy(x, model));
    }
    return format_like(x, record_to_copy(x, model), model, started(x, row, START_HOME));
}

bool remedy_awaits_third_machine(const struct exam *x)
{
    return x->n_members == 2 && x->voters == 1 && started(x, remedy_main_start(x, x->self), START_UNIT)[0] != '\0';
}

/* Builds the command that adds a member, modelled on the one with which an existing member was started. */
char *remedy_add_member(const struct exam *x, size_t model)
{
    const char *key = text(x, FACTS_STATUS, 0, "key"), *address = text(x, FACTS_STATUS, 0, "address");
    struct start_record record = record_to_copy(x, model);
    char join[REAL_PATH_SIZE], path[REAL_PATH_SIZE];
    const char *given = record.field[START_PATH];

    /* A cluster whose members run as systemd units is extended with `dust setup`. */
    if (record.field[START_UNIT][0] != '\0') {
        bool only_votes = is(record.field[START_KIND], "serve"); /* its unit is not the application's */

        return say("sudo dust setup %z --invitation -  # from `sudo dust invite`",
            shell_word(record.field[only_votes ? START_CONFIG : START_UNIT]));
    }

    /* A directory that does not exist yet needs its slash. */
    if (is_directory_member(x->facts->first) && !is_directory_member(given) && !is(strrchr(given, '/'), "/")) {
        snprintf(path, sizeof path, "%s/", given);
        record.field[START_PATH] = path;
    }

    /* Only a member on this machine could reach one on loopback, and the two cannot share a directory. */
    if (address != NULL && strncmp(address, "127.", strlen("127.")) == 0 &&
        has_flag(record.field[START_SELECTION], " --data")) {
        record.field[START_SELECTION] = " --data NEW_DIR";
    }

    /* The new member needs an address of its own, and joins through this one. */
    record.field[START_ADDRESS_FLAGS] = " --bind HOST:PORT";
    record.field[START_JOIN_FLAGS] = started(x, model, START_JOIN_FLAGS);
    if (address != NULL) {
        snprintf(join, sizeof join, " --join %s", address);
        record.field[START_JOIN_FLAGS] = join;
    }
    if (key != NULL && !is(key, "none") && !keys_are_local(DATA_DIR(x->facts->first))) {
        require_key(&record);
    }
    return format_command(x, record);
}
