#include "tools/dust/host/command_line.h"

#include <sqlite3.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "tools/dust/cli/flags.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/member_path.h"
#include "tools/dust/common/relative_path.h"
#include "tools/dust/common/shell_word.h"
#include "vfs/paths/patterns.h"
#include "vfs/util/quantity.h"
#include "vfs/util/typed.h"

#define LEFT_OUT START_FIELDS

static char directory[REAL_PATH_SIZE];

/* Stores the text as a field of the record, and frees the builder. The copy is not in SQLite's memory, because SQLite
 * is shut down once more. */
static bool finish(sqlite3_str *text, enum start_field field, struct start_record *out)
{
    static char *texts[START_FIELDS];

    free(texts[field]);
    texts[field] = NULL;
    if (sqlite3_str_errcode(text) == SQLITE_OK) {
        texts[field] = strdup(sqlite3_str_length(text) != 0 ? sqlite3_str_value(text) : "");
    }
    sqlite3_free(sqlite3_str_finish(text));
    out->field[field] = texts[field];
    return texts[field] != NULL;
}

/* ---- the flags ---- */

/* Returns the field of the start record that shows this flag, or LEFT_OUT. */
static enum start_field part_of(const struct flag *flag)
{
    static const struct {
        const char *name;
        enum start_field part;
    } parts[] = {{"--data", START_SELECTION}, {"--db", START_SELECTION}, {"--lock", START_SELECTION},
        {"--files", START_SELECTION}, {"--files-exclude", START_EXCLUSION_FLAGS},
        {"--files-max", START_EXCLUSION_FLAGS}, {"--bind", START_ADDRESS_FLAGS}, {"--advertise", START_ADDRESS_FLAGS},
        {"--join", START_JOIN_FLAGS}, {"--bootstrap-expect", START_JOIN_FLAGS}, {"--health", START_PRIVATE_FLAGS},
        {"--webhook", START_PRIVATE_FLAGS}, {"--keyfile", START_KEY_FLAG}, {"--refetch", LEFT_OUT},
        {"--config", LEFT_OUT}, {"--probe", START_HTTP_FLAGS}};

    for (size_t i = 0; i < sizeof parts / sizeof parts[0]; i++) {
        if (strcmp(flag->name, parts[i].name) == 0) {
            return parts[i].part;
        }
    }
    return flag->group == GROUP_HTTP ? START_HTTP_FLAGS : START_OTHER_FLAGS;
}

/* Decides whether the flag's variable belongs in the recorded command line. A variable may be meant for another
 * command, while the same flag would be refused. */
static bool takes_variable(const struct plan *plan, const struct flag *flag)
{
    const struct request *r = plan->request;

    if (strncmp(flag->name, "--files", strlen("--files")) == 0) {
        return r->lock != NULL && (r->files.n != 0 || r->data != NULL);
    }
    if (strcmp(flag->name, "--changes-keep") == 0) {
        return plan->has_feed;
    }
    if (strcmp(flag->name, "--join") == 0) {
        return r->bind != NULL;
    }
    if (flag->group == GROUP_HTTP) {
        return plan->http.listen != NULL;
    }
    if (flag->group == GROUP_ARCHIVE) {
        return plan->archives;
    }
    return flag->variable != NULL && flag->group != GROUP_TUNING && strcmp(flag->name, "--join-timeout") != 0;
}

static const char *value_of(const struct request *r, const struct flag *flag)
{
    if (flag->option != NULL && r->values[flag->option - option_table] != NULL) {
        return r->values[flag->option - option_table];
    }
    if (strcmp(flag->name, "--db") == 0) {
        return r->db;
    }
    if (strcmp(flag->name, "--data") == 0) {
        return r->data;
    }
    if (r->given[flag_number(flag)] != NULL) {
        return r->given[flag_number(flag)];
    }
    return flag->variable != NULL ? getenv(flag->variable) : NULL;
}

static void append_each(sqlite3_str *words, const struct flag *flag, const char *const *values, unsigned n)
{
    for (unsigned i = 0; i < n && values[i] != NULL; i++) {
        sqlite3_str_appendf(words, " %s%c%z", flag->name, values[i][0] == '-' ? '=' : ' ', shell_word(values[i]));
    }
}

/* Appends the flag with its value or values, quoted for a shell. It appends nothing if the flag has no value or is
 * off. */
static void append_flag(sqlite3_str *words, const struct request *r, const struct flag *flag)
{
    const char *value = value_of(r, flag);
    bool is_on = false;

    if (flag->kind == FLAG_LIST) {
        const struct selection *list = (const void *)((const char *)r + flag->offset);

        append_each(words, flag, list->items, list->n);
    } else if (flag->kind == FLAG_URL) {
        append_each(words, flag, r->urls, r->n_urls);
    } else if (typed_is_blank(value)) {
        return;
    } else if (part_of(flag) == START_PRIVATE_FLAGS && r->given[flag_number(flag)] == NULL) {
        /* The value came from a variable and may be a secret, so the command only refers to that variable. */
        sqlite3_str_appendf(words, " %s \"${%s:?}\"", flag->name, flag->variable);
    } else if (flag->argument != NULL) {
        append_each(words, flag, &value, 1);
    } else if (quantity_switch(value, &is_on) && is_on) {
        sqlite3_str_appendf(words, " %s", flag->name);
    }
}

static bool is_in_effect(const struct plan *plan, const struct flag *flag)
{
    const struct request *r = plan->request;

    return flag_belongs_to(flag, r->command) && (r->given[flag_number(flag)] != NULL || takes_variable(plan, flag));
}

/* Returns whether the command depends on the current directory, because it has a program or a relative path. */
static bool needs_directory(const struct plan *plan)
{
    const struct flag *flag;

    for (size_t i = 0; (flag = flag_at(i)) != NULL; i++) {
        bool is_path =
            flag->argument != NULL && (strcmp(flag->argument, "FILE") == 0 || strcmp(flag->argument, "PATH") == 0);
        const char *path = is_path && is_in_effect(plan, flag) ? value_of(plan->request, flag) : NULL;

        if (path != NULL && path[0] != '/') {
            return true;
        }
    }
    return plan->has_program || plan->request->args[0][0] != '/';
}

static sqlite3_str *words_of(const struct plan *plan, enum start_field part)
{
    const struct request *r = plan->request;
    sqlite3_str *words = sqlite3_str_new(NULL);
    const struct flag *flag;

    for (size_t i = 0; (flag = flag_at(i)) != NULL; i++) {
        if (part_of(flag) == part && is_in_effect(plan, flag)) {
            append_flag(words, r, flag);
        }
    }
    for (int i = 0; part == START_PROGRAM && plan->has_program && i < r->n; i++) {
        sqlite3_str_appendf(words, "%s %z", i == 0 ? " --" : "", shell_word(r->args[i]));
    }
    return words;
}

bool command_line_describe(const struct plan *plan, struct start_record *out)
{
    if (needs_directory(plan) && getcwd(directory, sizeof directory) == NULL) {
        return false;
    }
    out->field[START_DIRECTORY] = directory;
    for (enum start_field part = START_SELECTION; part <= START_PROGRAM; part++) {
        if (!finish(words_of(plan, part), part, out)) {
            return false;
        }
    }
    return true;
}

/* ---- the paths ---- */

/* For the patterns in sorted order, each once. */
struct pattern_search {
    const char *home;
    char last[REAL_PATH_SIZE], next[REAL_PATH_SIZE];
};

/* Keeps the pattern, relative to `home`, in `next` if it is the smallest one so far after `last`. */
static bool consider_pattern(void *ctx, const char *pattern)
{
    char absolute[2 * REAL_PATH_SIZE], real[REAL_PATH_SIZE], relative[REAL_PATH_SIZE];
    struct pattern_search *s = ctx;

    snprintf(absolute, sizeof absolute, "%s/%s", pattern[0] == '/' ? "" : directory, pattern);
    relative_path(s->home, real_path(absolute, real), relative);
    if (strcmp(relative, s->last) > 0 && (s->next[0] == '\0' || strcmp(relative, s->next) < 0)) {
        memcpy(s->next, relative, sizeof relative);
    }
    return false;
}

/* Returns the patterns relative to `home`, one on each line. They are sorted, so that members can compare them. */
static sqlite3_str *patterns_from(const char *home, const char *list)
{
    struct pattern_search s = {.home = home};
    sqlite3_str *lines = sqlite3_str_new(NULL);

    for (;;) {
        patterns_visit(list, consider_pattern, &s);
        if (s.next[0] == '\0') {
            return lines;
        }
        sqlite3_str_appendf(lines, "%s\n", s.next);
        memcpy(s.last, s.next, sizeof s.last);
        s.next[0] = '\0';
    }
}

/* Adds the member's directory and path to a start record, and for `dust run` the patterns of --db. */
bool command_line_locate(const struct request *r, const char *first, struct start_record *out)
{
    static char home[REAL_PATH_SIZE], path[REAL_PATH_SIZE];

    out->field[START_HOME] = parent_path(first, home);
    out->field[START_PATH] = path;
    if (r->command->id != COMMAND_RUN) {
        snprintf(path, sizeof path, "%s", r->args[0]);
        return true;
    }

    /* The path is absolute or relative, as the user's own was. */
    if (r->data != NULL || r->db[0] == '/') {
        snprintf(path, sizeof path, "%s", is_directory_member(first) ? home : first);
    } else {
        relative_path(directory, is_directory_member(first) ? home : first, path);
    }
    return finish(patterns_from(home, r->db != NULL ? r->db : ""), START_DB, out);
}
