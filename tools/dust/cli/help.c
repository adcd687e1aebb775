#include "tools/dust/cli/help.h"

#include <ctype.h>
#include <string.h>

#include "tools/dust/cli/command_table.h"
#include "tools/dust/cli/completion.h"
#include "tools/dust/cli/flag_table.h"
#include "tools/dust/common/complain.h"
#include "vfs/util/text_match.h"

#define NAME_COLUMNS 22
#define LINE_COLUMNS 80

void help_all(FILE *out)
{
    fputs("usage: dust SUBCOMMAND [ARGUMENT ...] [FLAG ...]\n\n", out);
    fputs("Runs and manages the members of a replicated SQLite database.\n", out);
    for (const struct command *c = command_table; c < command_table + COMMANDS; c++) {
        if (c->heading != NULL) {
            fprintf(out, "\n%s:\n", c->heading);
        }
        fprintf(out, "  %-10s %s\n", c->name, c->summary);
    }
    fputs("\nWhere a member is meant, any of its databases or its directory will do.\n", out);
    fputs("After `dust setup`, it can be left out.\n", out);
    fputs("Run `dust SUBCOMMAND --help` for details, or `man dust` for the manual.\n", out);
    fputs("`dust --version` prints the version.\n", out);
}

static void print_flag(const struct command *c, const struct flag *flag, FILE *out)
{
    char name[128];

    if (snprintf(name, sizeof name, "%s %s", flag->name, flag->argument != NULL ? flag->argument : "") > NAME_COLUMNS) {
        fprintf(out, "  %s\n", name);
        name[0] = '\0';
    }
    fprintf(out, "  %-*s %s%s", NAME_COLUMNS, name, flag->help, flag_adds(flag) ? "; may be repeated" : "");
    if (c->id == COMMAND_RUN && flag->option == option_named("transactions")) {
        fprintf(out, " (default %s; auto with --data)", flag->initial);
    } else if (flag->initial != NULL || flag->unset != NULL) {
        fprintf(out, " (default %s)", flag->unset != NULL ? flag->unset : flag->initial);
    }
    fputc('\n', out);
}

/* The flags that most users of `dust run` need, in the order of a command line. */
static const char *const main_flags[] = {"--data", "--bind", "--join", "--bootstrap-expect", "--keyfile", "--health",
    "--archive", "--restore-if-empty", "--files", "--files-exclude"};
#define MAIN_FLAGS (sizeof main_flags / sizeof main_flags[0])

static bool is_main_flag(const struct command *c, const struct flag *flag)
{
    return c->id == COMMAND_RUN && is_among_texts(flag->name, main_flags, MAIN_FLAGS);
}

static void print_group(const struct command *c, enum flag_group group, FILE *out)
{
    const struct flag *flag;
    bool has_title = false;

    for (size_t i = 0; (flag = flag_at(i)) != NULL; i++) {
        if (flag->group != group || !flag_belongs_to(flag, c) || is_main_flag(c, flag)) {
            continue;
        }
        if (!has_title) {
            fprintf(out, "\n%s:\n", flag_group_title(group));
        }
        has_title = true;
        print_flag(c, flag, out);
    }
}

/* `dust run` ignores DUST_HTTP, which may be meant for a `dust serve` beside it (plan.c). */
static bool reads_variable(const struct command *c, const struct flag *flag)
{
    if (flag->variable == NULL || !flag_belongs_to(flag, c)) {
        return false;
    }
    return c->id != COMMAND_RUN || strcmp(flag->variable, "DUST_HTTP") != 0;
}

static void print_variables(const struct command *c, FILE *out)
{
    const struct flag *flag;
    int column = 0;

    for (size_t i = 0; (flag = flag_at(i)) != NULL; i++) {
        if (!reads_variable(c, flag)) {
            continue;
        }
        if (column == 0) {
            fputs("\nVariables that can take the place of a flag:", out);
        }
        if (column == 0 || column + (int)strlen(flag->variable) >= LINE_COLUMNS) {
            fputs("\n ", out);
            column = 1;
        }
        fprintf(out, " %s", flag->variable);
        column += 1 + (int)strlen(flag->variable);
    }
    if (column != 0) {
        fputc('\n', out);
    }
}

/* Prints the help for one subcommand: its usage, its description, and its flags by group. */
void help_one(const struct command *c, FILE *out)
{
    fprintf(out, "usage: dust %s%s%s\n\n%c%s.\n\n%s\n", c->name, c->synopsis[0] != '\0' ? " " : "", c->synopsis,
        toupper((unsigned char)c->summary[0]), c->summary + 1, c->details);
    if (c->id == COMMAND_RUN) {
        fputs("\nMain flags:\n", out);
        for (size_t i = 0; i < MAIN_FLAGS; i++) {
            print_flag(c, flag_find(c, main_flags[i], strlen(main_flags[i])), out);
        }
        print_group(c, GROUP_COMMAND, out);
    }
    for (enum flag_group group = 0; group < GROUPS; group++) {
        if (c->id != COMMAND_RUN || group != GROUP_COMMAND) {
            print_group(c, group, out);
        }
    }
    print_variables(c, out);
}

int run_completion(struct request *r)
{
    if (!completion_print(r->args[0])) {
        return complain(EXIT_USAGE, "there is no completion for '%s'. Choose bash, zsh or fish", r->args[0]);
    }
    return EXIT_OK;
}
