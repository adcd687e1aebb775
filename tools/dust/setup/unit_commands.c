#include "tools/dust/setup/unit_commands.h"

#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "tools/dust/run/database_file/names.h"
#include "tools/dust/run/program.h"
#include "tools/dust/setup/dialog.h"
#include "vfs/paths/patterns.h"
#include "vfs/paths/run_variables.h"

#define SEARCH_PATH "/usr/local/sbin /usr/local/bin /usr/sbin /usr/bin /sbin /bin"
#define FILE_HEADING "\n# /" /* `systemctl cat` begins each file with its path */
#define CHECKSUM_LINE "# The unit's own commands had the checksum "

/* These prepare the machine, which dust may need too, and open no database. */
#define SYSTEM_TOOLS "mkdir chown chgrp chmod install ln test sleep mount mountpoint systemctl systemd-tmpfiles"

/* ---- reading ---- */

/* Returns the next setting, with its continuation lines joined, and moves *text past it. */
static const char *next_setting(const char **text)
{
    const char *joined = "";

    while (**text != '\0') {
        const char *line = *text + strspn(*text, " \t");
        int n = (int)strcspn(line, "\r\n");
        bool is_comment = n == 0 || line[0] == '#' || line[0] == ';';

        /* A comment does not end a setting that is being continued. */
        bool goes_on = is_comment || line[n - 1] == '\\';

        *text = line + n + strspn(line + n, "\r\n");
        if (!is_comment) {
            joined = formatted("%s%.*s%s", joined, goes_on ? n - 1 : n, line, goes_on ? " " : "");
        }
        if (!goes_on) {
            break;
        }
    }
    return joined;
}

/* NULL: the setting has another name. */
static const char *value_of(const char *setting, const char *name)
{
    const char *rest = strncmp(setting, name, strlen(name)) == 0 ? setting + strlen(name) : "";

    rest += strspn(rest, " \t");
    return *rest == '=' ? rest + 1 + strspn(rest + 1, " \t") : NULL;
}

const char *unit_present_drop_in(const struct unit *u)
{
    const char *text = u->name != NULL ? strstr(u->files, "/" DROP_IN_NAME "\n") : NULL;
    const char *end = text != NULL ? strstr(text, FILE_HEADING) : NULL;

    return end != NULL ? formatted("%.*s", (int)(end - text), text) : formatted("%s", text);
}

static const char *own_files(const struct unit *u)
{
    const char *all = u->name != NULL ? u->files : "", *drop_in = unit_present_drop_in(u);
    const char *at = strstr(all, drop_in);

    return formatted("%.*s\n%s", (int)(at - all), all, at + strlen(drop_in));
}

/* Returns a line for each value of a setting. An empty value clears the earlier ones. */
static const char *own_values(const struct unit *u, const char *name)
{
    const char *all = "";

    for (const char *text = own_files(u); *text != '\0';) {
        const char *value = value_of(next_setting(&text), name);

        if (value != NULL) {
            all = value[0] != '\0' ? formatted("%s%s\n", all, value) : "";
        }
    }
    return all;
}

/* Returns NULL at the end of the list. */
static const char *next_item(const char **list, const char *separators)
{
    const char *item = *list + strspn(*list, separators);
    size_t n = strcspn(item, separators);

    *list = item + n;
    return n != 0 ? formatted("%.*s", (int)n, item) : NULL;
}

const char *unit_own_setting(const struct unit *u, const char *name)
{
    const char *last = "";

    for (const char *list = own_values(u, name), *value; (value = next_item(&list, "\n")) != NULL;) {
        last = value;
    }
    return last;
}

static int count_prefixes(const char *command)
{
    return (int)strspn(command, COMMAND_PREFIXES);
}

static bool has_prefix(const char *command, const char *signs)
{
    return (int)strcspn(command, signs) < count_prefixes(command);
}

const char *unit_program_of(const struct unit *u, const char *command)
{
    const char *word = command + count_prefixes(command), *list = unit_property(u, "ExecSearchPath");
    const char *name = formatted("%.*s", (int)strcspn(word, " \t"), word);

    if (list[0] == '\0') {
        list = SEARCH_PATH;
    }
    for (const char *directory; strchr(name, '/') == NULL && (directory = next_item(&list, " :")) != NULL;) {
        if (name[0] != '\0' && access(formatted("%s/%s", directory, name), X_OK) == 0) {
            return formatted("%s/%s", directory, name);
        }
    }
    return name;
}

/* Returns the command without its prefixes, as an argument of another. That would search the unit's PATH, which systemd does not. */
static const char *as_argument(const struct unit *u, const char *command)
{
    return formatted("%s%s", unit_program_of(u, command), command + strcspn(command, " \t"));
}

static int signal_setting(const struct unit *u, const char *name, int usual)
{
    static const char *const names[] = {[SIGHUP] = "HUP",
        [SIGINT] = "INT",
        [SIGQUIT] = "QUIT",
        [SIGABRT] = "ABRT",
        [SIGKILL] = "KILL",
        [SIGUSR1] = "USR1",
        [SIGUSR2] = "USR2",
        [SIGTERM] = "TERM",
        [SIGCONT] = "CONT",
        [SIGWINCH] = "WINCH"};
    const char *text = unit_own_setting(u, name), *value = next_item(&text, " \t");

    if (value == NULL) {
        return usual;
    }
    for (int number = 1; number < (int)(sizeof names / sizeof names[0]); number++) {
        if (names[number] != NULL && is_among(value, formatted("%s SIG%s", names[number], names[number]))) {
            return number;
        }
    }
    return (int)strtol(value, NULL, 10);
}

int unit_stop_signal(const struct unit *u)
{
    int number = signal_setting(u, "KillSignal", SIGTERM);

    /* Such a unit leaves the stop to its ExecStop, which does not run when the lock moves. */
    return number == SIGCONT ? SIGTERM : number;
}

/* ---- ExecStartPre ---- */

static bool writes_environment(const struct unit *u, const char *command)
{
    for (const char *list = own_values(u, "EnvironmentFile"), *file; (file = next_item(&list, "\n")) != NULL;) {
        if (strstr(command, file + (file[0] == '-')) != NULL) {
            return true;
        }
    }
    return false;
}

/* A command can run just before the program if it has the same rights, and systemd needs nothing from it. */
static bool moves_under_dust(const struct unit *u, const char *command)
{
    if (has_prefix(command, ":+!@|") || has_prefix(unit_own_setting(u, "ExecStart"), ":+!|") || unit_is_job(u) ||
        is_among(unit_own_setting(u, "PermissionsStartOnly"), "yes true on 1")) {
        return false;
    }
    return !is_among(patterns_file_name(unit_program_of(u, command)), SYSTEM_TOOLS) && !is_among(";", command) &&
           !writes_environment(u, command);
}

const char *unit_other_commands(const struct unit *u)
{
    const char *names = "ExecCondition ExecStartPre ExecStartPost ExecStop ExecStopPost", *all = "";

    for (const char *name; (name = next_item(&names, " ")) != NULL;) {
        for (const char *list = own_values(u, name), *command; (command = next_item(&list, "\n")) != NULL;) {
            if (strcmp(name, "ExecStartPre") != 0 || !moves_under_dust(u, command)) {
                all = formatted("%s%s=%s\n", all, name, command);
            }
        }
    }
    return all;
}

/* ---- the drop-in ---- */

static const char *start_settings(const struct unit *u, const char *launcher)
{
    const char *staying = "ExecStartPre=\n", *steps = "", *settings = "ExecStart=\n";

    for (const char *list = own_values(u, "ExecStartPre"), *command; (command = next_item(&list, "\n")) != NULL;) {
        if (moves_under_dust(u, command)) {
            steps = formatted(
                "%s%s %s ", steps, has_prefix(command, "-") ? STEP_FIRST_TRY : STEP_FIRST, as_argument(u, command));
        } else {
            staying = formatted("%sExecStartPre=%s\n", staying, command);
        }
    }
    if (steps[0] != '\0') {
        steps = formatted("%s" STEP_THEN " ", steps);
        settings = formatted("%s%s", staying, settings);
    }

    /* Only a job has several. */
    for (const char *list = own_values(u, "ExecStart"), *command; (command = next_item(&list, "\n")) != NULL;) {
        settings = formatted("%sExecStart=%.*s%s -- %s%s\n", settings, count_prefixes(command), command, launcher,
            steps, as_argument(u, command));
    }
    return settings;
}

/* A command such as `apachectl graceful` would start a second copy where the program does not run. dust passes a signal on. */
static const char *reload_settings(const struct unit *u, const char *is_running)
{
    const char *settings = "";

    if (strcmp(unit_own_setting(u, "Type"), "notify-reload") == 0) {
        settings = formatted("ExecReload=/bin/sh -c 'kill -%d $$MAINPID'\n", signal_setting(u, "ReloadSignal", SIGHUP));
    }
    for (const char *list = own_values(u, "ExecReload"), *command; (command = next_item(&list, "\n")) != NULL;) {
        if (has_prefix(command, ":@|") || strcmp(patterns_file_name(unit_program_of(u, command)), "kill") == 0) {
            settings = formatted("%sExecReload=%s\n", settings, command);
        } else {
            settings = formatted("%sExecReload=%.*s/bin/sh -c '%s >/dev/null 2>&1 || exit 0; exec \"$$@\"' sh %s\n",
                settings, count_prefixes(command), command, is_running, as_argument(u, command));
        }
    }
    return settings[0] != '\0' ? formatted("ExecReload=\n%s", settings) : "";
}

/* dust itself stops at SIGTERM. With another signal for the program, only dust may get that one. */
static const char *stop_settings(const struct unit *u)
{
    if (unit_stop_signal(u) == SIGTERM) {
        return "KillSignal=SIGTERM\n";
    }
    return formatted(
        "KillSignal=SIGTERM\nKillMode=mixed\nEnvironment=" STOP_SIGNAL_VARIABLE "=%d\n", unit_stop_signal(u));
}

static const char *checksum_line(const struct unit *u)
{
    const char *all = formatted("%s\n%s\n%s\n%s", own_values(u, "ExecStart"), own_values(u, "ExecStartPre"),
        own_values(u, "ExecReload"), own_values(u, "KillSignal"));

    return formatted(CHECKSUM_LINE "%016llx.\n", (unsigned long long)names_hash(all));
}

const char *unit_commands_under_dust(const struct unit *u, const char *launcher, const char *is_running)
{
    return formatted(
        "%s%s%s%s", checksum_line(u), stop_settings(u), reload_settings(u, is_running), start_settings(u, launcher));
}

bool unit_drop_in_is_outdated(const struct unit *u)
{
    const char *drop_in = unit_present_drop_in(u), *command = unit_own_setting(u, "ExecStart");

    if (strstr(drop_in, CHECKSUM_LINE) != NULL) {
        return strstr(drop_in, checksum_line(u)) == NULL;
    }

    /* Version 0.6.0 wrote no checksum. */
    return drop_in[0] != '\0' && strstr(drop_in, formatted(" -- %s\n", command + count_prefixes(command))) == NULL;
}
