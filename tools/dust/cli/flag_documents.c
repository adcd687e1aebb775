/* flag-documents - writes what is generated from the table of flags. The build runs it; it is not installed.
 *
 *     flag-documents man PAGE            the man page, with its line .\" FLAGS replaced
 *     flag-documents markdown            the tables in docs/reference.md
 *     flag-documents completion SHELL    what `dust completion` prints, without the libraries that the command needs
 */
#include <ctype.h>
#include <stdio.h>
#include <string.h>

#include "tools/dust/cli/command_table.h"
#include "tools/dust/cli/completion.h"
#include "tools/dust/cli/flag_table.h"

#define MEANING_MAX 1024

/* What the flag does, as sentences in Markdown. */
static const char *meaning_of(const struct flag *flag, char out[MEANING_MAX])
{
    const char *bare = flag->bare_ms == 1000 ? " A number without a unit is in seconds." : "";

    if (flag->kind == FLAG_DURATION && flag->bare_ms == 0) {
        bare = " The duration needs a unit.";
    }
    snprintf(out, MEANING_MAX, "%s%s.%s%s%s", flag->help, flag_adds(flag) ? "; may be repeated" : "",
        flag->more != NULL ? " " : "", flag->more != NULL ? flag->more : "", bare);
    if (out[strcspn(out, " :")] != ':' || out[strcspn(out, ":") + 1] != '/') { /* a URL keeps its case */
        out[0] = (char)toupper((unsigned char)out[0]);
    }
    return out;
}

/* Prints the names of the subcommands that have the flag, or of those that lack it if they are fewer. */
static void print_subcommands(const struct flag *flag, const char *quote)
{
    const char *separator = "";
    unsigned n = 0;

    for (size_t i = 0; i < COMMANDS; i++) {
        n += flag_belongs_to(flag, &command_table[i]);
    }
    fputs(n > COMMANDS / 2 ? "all but " : "", stdout);
    for (size_t i = 0; i < COMMANDS; i++) {
        if (flag_belongs_to(flag, &command_table[i]) != (n > COMMANDS / 2)) {
            printf("%s%s%s%s", separator, quote, command_table[i].name, quote);
            separator = ", ";
        }
    }
}

/* ---- the man page ---- */

/* Prints Markdown as roff. Code becomes bold, and a link becomes its text. */
static void print_roff(const char *markdown)
{
    bool is_code = false;

    for (const char *at = markdown; *at != '\0'; at++) {
        if (*at == '`') {
            is_code = !is_code;
            fputs(is_code ? "\\fB" : "\\fR", stdout);
        } else if (*at == '-' || *at == '\'') {
            fputs(*at == '-' ? "\\-" : "\\(aq", stdout);
        } else if (!is_code && *at == ']') {
            at += strcspn(at, ")");
        } else if (is_code || *at != '[') {
            putchar(*at);
        }
    }
}

/* Prints one flag's paragraph of the man page, in roff. */
static void print_man_entry(const struct flag *flag)
{
    char meaning[MEANING_MAX];

    fputs(".TP\n\\fB", stdout);
    print_roff(flag->name);
    printf("\\fR \\fI%s\\fR\n", flag->argument != NULL ? flag->argument : "");
    print_roff(meaning_of(flag, meaning));
    fputs("\n.br\nSubcommands: ", stdout);
    print_subcommands(flag, "");
    if (flag->initial != NULL || flag->unset != NULL) {
        fputs(".\nDefault: ", stdout);
        print_roff(flag->unset != NULL ? flag->unset : flag->initial);
    }
    if (flag->variable != NULL) {
        printf(".\nVariable: %s", flag->variable);
    }
    fputs(".\n", stdout);
}

static void print_man_flags(void)
{
    const struct flag *flag;

    for (enum flag_group group = 0; group < GROUPS; group++) {
        printf(".SS %s\n", flag_group_title(group));
        for (size_t i = 0; (flag = flag_at(i)) != NULL; i++) {
            if (flag->group == group) {
                print_man_entry(flag);
            }
        }
    }
}

/* Copies the man page to stdout, with the flags in place of their marker line. */
static bool print_man_page(const char *path)
{
    FILE *page = fopen(path, "r");
    char line[1024];

    if (page == NULL) {
        perror(path);
        return false;
    }
    while (fgets(line, sizeof line, page) != NULL) {
        if (strcmp(line, ".\\\" FLAGS\n") == 0) {
            print_man_flags();
        } else {
            fputs(line, stdout);
        }
    }
    return fclose(page) == 0;
}

/* ---- the reference ---- */

static void print_table_row(const struct flag *flag)
{
    char meaning[MEANING_MAX];

    printf("| `%s%s%s`", flag->name, flag->argument != NULL ? " " : "", flag->argument != NULL ? flag->argument : "");
    if (flag->variable != NULL) {
        printf(", `%s`", flag->variable);
    }
    printf(" | %s | ", flag->unset != NULL ? flag->unset : flag->initial != NULL ? flag->initial : "");
    print_subcommands(flag, "`");
    printf(" | %s |\n", meaning_of(flag, meaning));
}

/* Prints the table row that lists the library's options which a subcommand takes. A subcommand that takes none of the
 * library's options gets no row. */
static void print_options_row(const struct command *c)
{
    bool has_begun = false;

    for (size_t i = 0; i < option_count; i++) {
        if (!command_is_among(c, option_table[i].subcommands)) {
            continue;
        }
        if (has_begun) {
            fputs(", ", stdout);
        } else {
            printf("| `%s` | ", c->name);
        }
        printf("`%s`", flag_at(i)->name);
        has_begun = true;
    }
    if (has_begun) {
        fputs(" |\n", stdout);
    }
}

static void print_group_table(enum flag_group group)
{
    printf("\n#### %s\n\n", flag_group_title(group));
    fputs("| Flag, variable | Default | Subcommands | Meaning |\n|---|---|---|---|\n", stdout);
    for (size_t i = 0; flag_at(i) != NULL; i++) {
        const struct flag *flag = flag_at(i);

        if (flag->group == group) {
            print_table_row(flag);
        }
    }
}

/* The library's options have their own table, so this only says which subcommands take them. */
static void print_markdown(void)
{
    fputs("| Subcommand | Options |\n|---|---|\n", stdout);
    for (const struct command *c = command_table; c < command_table + COMMANDS; c++) {
        if (!command_is_among(c, "serve run")) {
            print_options_row(c);
        }
    }
    for (enum flag_group group = GROUP_ARCHIVE; group < GROUPS; group++) {
        print_group_table(group);
    }
}

int main(int argc, char **argv)
{
    bool is_done = true;

    if (argc == 3 && strcmp(argv[1], "man") == 0) {
        is_done = print_man_page(argv[2]);
    } else if (argc == 2 && strcmp(argv[1], "markdown") == 0) {
        print_markdown();
    } else if (argc == 3 && strcmp(argv[1], "completion") == 0) {
        is_done = completion_print(argv[2]);
    } else {
        fputs("usage: flag-documents man PAGE | markdown | completion SHELL\n", stderr);
        is_done = false;
    }
    return is_done && fflush(stdout) == 0 ? 0 : 1;
}
