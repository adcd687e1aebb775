/* All three scripts offer the same:
 *   - the subcommands, as the first word and after `help`
 *   - the subcommand's flags, for a word that begins with a dash, until a `--`
 *   - after a flag, its choices or paths, or nothing if its value is free text
 *   - paths everywhere else */
#include "tools/dust/cli/completion.h"

#include <stdio.h>
#include <string.h>

#include "tools/dust/cli/command_table.h"
#include "tools/dust/cli/flag_table.h"
#include "vfs/util/text_match.h"

#define SHELLS "bash zsh fish"

static bool takes_path(const struct flag *flag)
{
    static const char *const arguments[] = {"FILE", "DIR", "PATH", "PATTERN"};

    return flag->argument != NULL && IS_AMONG(flag->argument, arguments);
}

static bool has_choices(const struct flag *flag)
{
    return flag->argument != NULL && strchr(flag->argument, '|') != NULL;
}

/* Prints the flag's choices with spaces between them, or nothing if it has none. */
static void print_choices(const struct flag *flag)
{
    if (!has_choices(flag)) {
        return;
    }
    for (const char *at = flag->argument; *at != '\0'; at++) {
        putchar(*at == '|' ? ' ' : *at);
    }
}

/* Prints a text for use between single quotes. The characters in `escaped` get a backslash. */
static void print_quoted(const char *text, const char *escaped)
{
    for (const char *at = text; *at != '\0'; at++) {
        if (*at == '\'') {
            fputs("'\\''", stdout);
        } else {
            printf("%s%c", strchr(escaped, *at) != NULL ? "\\" : "", *at);
        }
    }
}

/* Calls `print` for each flag of the subcommand. */
static void print_flags(const struct command *c, void (*print)(const struct command *c, const struct flag *flag))
{
    const struct flag *flag;

    for (size_t i = 0; (flag = flag_at(i)) != NULL; i++) {
        if (flag_belongs_to(flag, c)) {
            print(c, flag);
        }
    }
}

/* ---- bash ---- */

static void print_bash_flag(const struct command *c, const struct flag *flag)
{
    (void)c;
    printf(" %s", flag->name);
}

/* A flag that takes a path needs no case, because paths are the default. */
static void print_bash_value(const struct command *c, const struct flag *flag)
{
    if (flag->argument != NULL && !takes_path(flag)) {
        printf("    %s/%s) words='", c->name, flag->name);
        print_choices(flag);
        fputs("' ;;\n", stdout);
    }
}

static void print_bash(void)
{
    fputs("# Completion for dust(1) in bash.\n"
          "_dust() {\n"
          "    local word=$2 previous=$3 subcommand=${COMP_WORDS[1]} words= flags=\n"
          "    COMPREPLY=()\n"
          "    ((COMP_CWORD > 1)) || subcommand=help previous=help\n"
          "    [[ \" ${COMP_WORDS[*]:0:COMP_CWORD} \" != *' -- '* ]] || return 0\n"
          "    case $subcommand/$previous in\n"
          "    completion/completion) words='" SHELLS "' ;;\n"
          "    help/help) words='help --version",
        stdout);
    for (const struct command *c = command_table; c < command_table + COMMANDS; c++) {
        printf(" %s", c->name);
    }
    fputs("' ;;\n", stdout);
    for (const struct command *c = command_table; c < command_table + COMMANDS; c++) {
        print_flags(c, print_bash_value);
        printf("    %s/*) flags='--help", c->name);
        print_flags(c, print_bash_flag);
        fputs("' ;;\n", stdout);
    }
    fputs("    esac\n"
          "    # Without an answer, bash offers paths.\n"
          "    [[ -z $flags || $word == -* ]] || return 0\n"
          "    compopt +o default 2>/dev/null\n"
          "    mapfile -t COMPREPLY < <(compgen -W \"$words$flags\" -- \"$word\")\n"
          "}\n"
          "complete -o default -F _dust dust\n",
        stdout);
}

/* ---- zsh ---- */

/* Prints a specification for _arguments: '*--name[help]:argument:action'. The star lets the flag be repeated. */
static void print_zsh_flag(const struct command *c, const struct flag *flag)
{
    (void)c;
    printf(" \\\n        '*%s[", flag->name);
    print_quoted(flag->help, "\\[]:");
    putchar(']');
    if (flag->argument != NULL) {
        putchar(':');
        print_quoted(flag->argument, "\\:");
        if (has_choices(flag)) {
            fputs(":(", stdout);
            print_choices(flag);
            putchar(')');
        } else {
            fputs(takes_path(flag) ? ":_files" : ": ", stdout);
        }
    }
    putchar('\'');
}

static void print_zsh(void)
{
    fputs("#compdef dust\n"
          "# Completion for dust(1) in zsh.\n"
          "_dust() {\n"
          "    local -a subcommands=(\n"
          "        'help:print usage'\n",
        stdout);
    for (const struct command *c = command_table; c < command_table + COMMANDS; c++) {
        printf("        '%s:", c->name);
        print_quoted(c->summary, "\\");
        fputs("'\n", stdout);
    }
    fputs("    )\n"
          "    if ((CURRENT == 2)) || [[ $words[2] == help ]]; then\n"
          "        _describe subcommand subcommands\n"
          "        return\n"
          "    fi\n"
          "    shift words\n"
          "    ((CURRENT--))\n"
          "    case $words[1] in\n",
        stdout);
    for (const struct command *c = command_table; c < command_table + COMMANDS; c++) {
        printf("    %s) _arguments -S '--help[print usage]' '%s'", c->name,
            c->id == COMMAND_COMPLETION ? ":shell:(" SHELLS ")" : "*:path:_files");
        print_flags(c, print_zsh_flag);
        fputs(" ;;\n", stdout);
    }
    fputs("    esac\n"
          "}\n"
          "# zsh either loads this file from $fpath to complete a word, or sources it.\n"
          "if [[ $funcstack[1] == _dust ]]; then\n"
          "    _dust \"$@\"\n"
          "else\n"
          "    compdef _dust dust\n"
          "fi\n",
        stdout);
}

/* ---- fish ---- */

/* With -r the flag takes a path, and with -x any other value. */
static void print_fish_flag(const struct command *c, const struct flag *flag)
{
    printf("complete -c dust -n '__dust_in %s' -l %s", c->name, flag->name + strlen("--"));
    if (flag->argument != NULL) {
        fputs(takes_path(flag) ? " -r" : " -x", stdout);
    }
    if (has_choices(flag)) {
        fputs(" -a '", stdout);
        print_choices(flag);
        putchar('\'');
    }
    fputs(" -d '", stdout);
    print_quoted(flag->help, "\\");
    fputs("'\n", stdout);
}

static void print_fish(void)
{
    fputs("# Completion for dust(1) in fish.\n"
          "function __dust_in --argument-names subcommand\n"
          "    set -l words (commandline -opc)\n"
          "    test \"$words[2]\" = \"$subcommand\"; and not contains -- -- $words\n"
          "end\n"
          "function __dust_needs_subcommand\n"
          "    __dust_in ''; or __dust_in help\n"
          "end\n"
          "complete -c dust -e\n"
          "complete -c dust -n '__dust_in completion' -f -a '" SHELLS "'\n"
          "complete -c dust -n __dust_needs_subcommand -f -a help -d 'print usage'\n",
        stdout);
    for (const struct command *c = command_table; c < command_table + COMMANDS; c++) {
        printf("complete -c dust -n __dust_needs_subcommand -f -a %s -d '", c->name);
        print_quoted(c->summary, "\\");
        printf("'\ncomplete -c dust -n '__dust_in %s' -l help -d 'print usage'\n", c->name);
        print_flags(c, print_fish_flag);
    }
}

bool completion_print(const char *shell)
{
    if (strcmp(shell, "bash") == 0) {
        print_bash();
    } else if (strcmp(shell, "zsh") == 0) {
        print_zsh();
    } else if (strcmp(shell, "fish") == 0) {
        print_fish();
    } else {
        return false;
    }
    return true;
}
