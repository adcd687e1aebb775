#include "tools/dust/cli/config_flags.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tools/dust/cli/command_table.h"
#include "tools/dust/cli/config_file.h"
#include "tools/dust/cli/pasted.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/first_database.h"
#include "vfs/util/typed.h"

#define NEVER_GUESS "run serve leave" /* a released command line would change its meaning, or data is at stake */
#define TAKE_LOCK "pause resume rehearse"
#define READ_ARCHIVE "history diff verify"

static struct config config; /* the request points into it */
static char path[PATH_MAX];

static const struct flag *flag_of(const struct command *c, const char *name)
{
    return flag_find(c, name, strlen(name));
}

static bool is_set_by_variable(const struct flag *flag)
{
    return flag->variable != NULL && !typed_is_blank(getenv(flag->variable));
}

static bool is_given(const struct request *r, const struct flag *flag)
{
    return !typed_is_blank(r->given[flag_number(flag)]) || is_set_by_variable(flag);
}

/* ---- the lines ---- */

static bool is_relative_path(const struct flag *flag, const char *value)
{
    size_t n;
    bool is_path = strcmp(flag->argument, "FILE") == 0 || strcmp(flag->argument, "DIR") == 0 ||
                   strcmp(flag->argument, "PATH") == 0 || strcmp(flag->name, "--db") == 0;

    return is_path && pasted_trim(value, flag->syntax, &n)[0] != '/';
}

/* Refuses a line that is not one well-formed flag of `dust run`, with an absolute path if it takes one. Returns an exit
 * code. */
static int check_line(const struct config_line *line, unsigned number)
{
    const struct flag *flag = flag_of(command_named("run"), line->name);
    const char *fault = NULL;

    if (flag == NULL || strcmp(line->name, "--config") == 0) {
        fault = "is not a flag for this file. `dust run --help` lists them";
    } else if (flag->argument == NULL) {
        fault = line->value != NULL && flag->group == GROUP_COMMAND ? "takes no value" : NULL;
    } else if (line->value == NULL) {
        fault = "needs a value on the same line";
    } else if (flag->syntax == SYNTAX_PLAIN && strstr(line->value, " --") != NULL) {
        fault = "is followed by another flag. Give each a line of its own";
    } else if (is_relative_path(flag, line->value)) {
        fault = "needs a path that begins with a slash. Nothing is expanded here";
    }
    return fault != NULL ? complain(EXIT_USAGE, "%s, line %u: %s %s", path, number, line->name, fault) : EXIT_OK;
}

static bool is_wanted(const struct request *r, const char *name)
{
    return command_is_among(r->command, "run serve") ||
           (r->command->id == COMMAND_ADDRESS && strcmp(name, "--address") == 0) ||
           (command_is_among(r->command, TAKE_LOCK) && strcmp(name, "--lock") == 0);
}

/* Checks all lines, and takes the flags that this subcommand wants and that neither the command line nor a variable has
 * set. Returns an exit code. */
static int take_lines(struct request *r, take_value_fn take)
{
    const char *on_command_line[FLAGS_MAX];
    int rv = EXIT_OK;

    /* Taking a flag marks it as given. Work from a copy, so that the file can repeat a flag. */
    memcpy((void *)on_command_line, (void *)r->given, sizeof on_command_line);
    for (unsigned i = 0; rv == EXIT_OK && i < config.n; i++) {
        const struct config_line *line = &config.lines[i];
        const struct flag *flag;

        if (line->name == NULL) {
            continue;
        }
        rv = check_line(line, i + 1);
        flag = is_wanted(r, line->name) ? flag_of(r->command, line->name) : NULL;
        if (rv == EXIT_OK && flag != NULL && on_command_line[flag_number(flag)] == NULL && !is_set_by_variable(flag)) {
            r->join_is_from_config = r->join_is_from_config || strcmp(line->name, "--join") == 0;
            rv = take(r, flag, line->value != NULL ? line->value : "1");
        }
    }
    return rv;
}

/* A full disk or a template can leave a file without flags. Refuses it if the program would then run without a member.
 * Returns an exit code. */
static int check_has_flags(const struct request *r)
{
    const struct flag *db = flag_of(r->command, "--db"), *data = flag_of(r->command, "--data");

    for (unsigned i = 0; i < config.n; i++) {
        if (config.lines[i].name != NULL) {
            return EXIT_OK;
        }
    }
    if (r->command->id == COMMAND_RUN && !is_given(r, db) && !is_given(r, data)) {
        return complain(EXIT_USAGE, "%s has no flags, so nothing would be replicated. Put them back", path);
    }
    if (command_is_among(r->command, "run serve")) {
        log_warning("%s has no flags. Put them back, or leave out --config", path);
    }
    return EXIT_OK;
}

/* ---- the member ---- */

/* Returns whether the command line has left out the argument that names the member. */
static bool lacks_member(const struct request *r)
{
    if (r->command->id == COMMAND_RUN) {
        return false;
    }
    if (r->command->id == COMMAND_EXEC) {
        return r->n != 0 && r->n_before_end_of_flags == 0 && !names_directory(r->args[0]);
    }
    if (command_is_among(r->command, READ_ARCHIVE) &&
        (r->n_urls != 0 || is_set_by_variable(flag_of(r->command, "--archive")))) {
        return false;
    }
    return r->n == r->command->min - 1;
}

/* Supplies the missing argument from the file's --data, --member or --db. Returns an exit code. */
static int add_member(struct request *r)
{
    static char member[PATH_MAX + 1];
    const char *data = config_get(&config, "--data"), *named = config_get(&config, "--member");
    const char *text = data != NULL ? data : named != NULL ? named : config_get(&config, "--db");
    char *wildcard;
    size_t n;

    if (text == NULL) {
        return complain(EXIT_USAGE, "%s has neither --data nor --db. Add one, or give the member's path", path);
    }
    text = pasted_trim(text, SYNTAX_PLAIN, &n);

    /* A directory gets a slash, because it may not exist yet. */
    snprintf(member, sizeof member, "%.*s%s", (int)n, text, data != NULL && r->command->id == COMMAND_SERVE ? "/" : "");

    /* Patterns stand for the directory before their first wildcard or separator. */
    wildcard = strpbrk(member, "*?[:");
    if (wildcard != NULL) {
        *wildcard = '\0';
        strrchr(member, '/')[1] = '\0';
    }
    if (r->command->id == COMMAND_EXEC) {
        memmove((void *)(r->args + 1), (void *)r->args, (size_t)r->n * sizeof *r->args);
        r->args[0] = member;
    } else {
        r->args[r->n] = member;
    }
    r->n++;
    return EXIT_OK;
}

/* ---- choosing the file ---- */

/* Chooses the machine's only file of flags, if the subcommand needs one. *name stays NULL if there is no file, and the
 * missing argument is reported as ever. */
static int guess_name(const struct request *r, const char **name)
{
    static char names[PATH_MAX];
    bool needs_file = lacks_member(r) || r->command->id == COMMAND_INVITE;
    unsigned count = needs_file && !command_is_among(r->command, NEVER_GUESS) ? config_list(names) : 0;

    if (count > 1) {
        return complain(EXIT_USAGE, "this machine has several set-ups: %s. Choose one with --config NAME", names);
    }
    *name = count == 1 ? names : NULL;
    return EXIT_OK;
}

/* Sets `path` to the file of this name. It accepts NAME.service too, because `dust setup` takes the name of a unit. */
static bool find_file(const char *name)
{
    const char *suffix = strrchr(name, '.');
    char shorter[NAME_MAX + 1];

    if (config_find(name, path)) {
        return true;
    }
    if (suffix == NULL || strcmp(suffix, ".service") != 0) {
        return false;
    }
    snprintf(shorter, sizeof shorter, "%.*s", (int)(suffix - name), name);
    return config_find(shorter, path);
}

/* Finds and loads the file of --config, and adds what it has to the request. */
int config_flags_apply(struct request *r, take_value_fn take)
{
    const struct flag *flag = flag_of(r->command, "--config");
    const char *name = flag != NULL ? r->given[flag_number(flag)] : NULL;
    int rv = flag != NULL && name == NULL ? guess_name(r, &name) : EXIT_OK;
    struct err e;

    if (rv != EXIT_OK || name == NULL) {
        return rv;
    }
    if (!find_file(name)) {
        return complain(
            EXIT_USAGE, "--config: there is no %s. `dust setup` writes such files to %s", name, config_directory(path));
    }
    if (config_load(path, &config, &e) != DUST_OK) {
        return complain(EXIT_USAGE, "%s", e.text);
    }
    r->config_path = path;
    rv = check_has_flags(r);
    rv = rv == EXIT_OK ? take_lines(r, take) : rv;
    return rv == EXIT_OK && lacks_member(r) ? add_member(r) : rv;
}
