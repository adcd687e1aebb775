#include "tools/dust/setup/unit.h"

#include <glob.h>
#include <sqlite3.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "tools/dust/cli/config_file.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/outside_record.h"
#include "tools/dust/common/text.h"
#include "tools/dust/host/service_manager.h"
#include "tools/dust/setup/child.h"
#include "tools/dust/setup/dialog.h"
#include "tools/dust/setup/unit_commands.h"
#include "vfs/paths/patterns.h"

#define HEADING "# Written by `dust setup`. Run that again if the unit's own commands change.\n"

/* A machine that waits would never report that it is ready. */
#define WAITS "Type=simple\nWatchdogSec=0\nPIDFile=\n"
#define SHOWS_STATUS "NotifyAccess=main\nEnvironment=" OWN_NOTIFY_VARIABLE "=1\n"
#define RESTART_SETTINGS "Restart=on-failure\nRestartSec=1\nRestartPreventExitStatus=\nRestartPreventExitStatus=2\n"
#define START_ORDER "[Unit]\nAfter=network-online.target\nWants=network-online.target\nStartLimitIntervalSec=0\n"

/* What dust needs beyond a minimal service. A call that is still refused then fails, instead of killing the process. */
#define SYSTEM_CALLS                                                                                                   \
    "SystemCallFilter=@basic-io @file-system @io-event @ipc @network-io @process @signal @sync @timer\n"               \
    "SystemCallFilter=seccomp pidfd_getfd copy_file_range fadvise64 flock ioctl madvise mremap umask uname\n"          \
    "SystemCallErrorNumber=EPERM\n"

bool systemd_is_running(void)
{
    return access("/run/systemd/system", F_OK) == 0;
}

static bool run_systemctl(const char *verb, const char *name, const char **output)
{
    return child_run(geteuid(), WORDS("systemctl", "--quiet", verb, "--", name), output);
}

void unit_look(struct unit *u)
{
    run_systemctl("show", u->name, &u->properties);

    /* With a line break before the first property too, unit_property() can match whole names. */
    u->properties = formatted("\n%s", u->properties);
}

/* If a file was deleted since systemd has read it, as by an undo that was killed, `systemctl cat` fails until a reload. */
static bool read_files(struct unit *u)
{
    if (run_systemctl("cat", u->name, &u->files)) {
        return true;
    }
    if (geteuid() != 0 || !unit_reload_files(u)) {
        return false;
    }
    unit_look(u);
    return run_systemctl("cat", u->name, &u->files);
}

bool unit_find(const char *name, struct unit *out)
{
    struct unit u = {.name = name};

    unit_look(&u);
    if (strcmp(unit_property(&u, "LoadState"), "loaded") != 0 || !read_files(&u)) {
        return false;
    }
    u.name = unit_property(&u, "Id");
    *out = u;
    return true;
}

const char *unit_property(const struct unit *u, const char *name)
{
    const char *line = u->name != NULL ? strstr(u->properties, formatted("\n%s=", name)) : NULL;
    const char *value = line != NULL ? strchr(line, '=') + 1 : "";

    return formatted("%.*s", (int)strcspn(value, "\n"), value);
}

static bool has_property(const struct unit *u, const char *name, const char *value)
{
    return strcmp(unit_property(u, name), value) == 0;
}

pid_t unit_main_process(const struct unit *u)
{
    return (pid_t)strtol(unit_property(u, "MainPID"), NULL, 10);
}

bool unit_do(const struct unit *u, const char *verb)
{
    return u->name == NULL || run_systemctl(verb, u->name, NULL);
}

bool unit_reload_files(const struct unit *u)
{
    return u->name == NULL || child_run(geteuid(), WORDS("systemctl", "daemon-reload"), NULL);
}

/* ---- what it may have ---- */

bool is_among(const char *word, const char *list)
{
    return strstr(formatted(" %s ", list), formatted(" %s ", word)) != NULL;
}

static bool allows_only_loopback(const struct unit *u)
{
    const char *allowed = unit_property(u, "IPAddressAllow");

    if (strstr(unit_property(u, "IPAddressDeny"), "0.0.0.0/0") == NULL) {
        return false;
    }
    for (size_t n; (n = strcspn(allowed, " ")) != 0; allowed += n + (allowed[n] == ' ')) {
        if (!is_among(formatted("%.*s", (int)n, allowed), "127.0.0.0/8 127.0.0.1/32 ::1/128")) {
            return false;
        }
    }
    return true;
}

static bool gains_rights(const char *program)
{
    struct stat st;

    return getxattr(program, "security.capability", NULL, 0) > 0 ||
           (stat(program, &st) == 0 && (st.st_mode & (S_ISUID | S_ISGID)) != 0);
}

bool unit_is_job(const struct unit *u)
{
    return has_property(u, "Type", "oneshot");
}

/* Says why the unit cannot run under dust, or returns NULL. `program` is the first word of its command. */
static const char *find_obstacle(const struct unit *u, const char *program, bool is_companion)
{
    const char *command = unit_own_setting(u, "ExecStart"), *type = unit_property(u, "Type");

    if (!is_among(type, "simple exec notify notify-reload idle") && !(is_companion && unit_is_job(u))) {
        return formatted("it has Type=%s. Make it run in the foreground, with Type=simple", type);
    }
    if (command[0] == '\0' || strcmp(patterns_file_name(program), "dust") == 0) {
        return "its command runs dust already";
    }
    if (is_among(
            patterns_file_name(program), "docker docker-compose podman podman-compose nerdctl systemd-nspawn snap")) {
        return "it starts a container, into which dust cannot see. docs/containers.md says how to add dust to the "
               "image";
    }
    if (memchr(command, '@', strspn(command, COMMAND_PREFIXES)) != NULL) {
        return "its ExecStart begins with @. Leave that out, and the name after the program's path";
    }
    if (strstr(unit_property(u, "TriggeredBy"), ".socket") != NULL) {
        return "a socket unit starts it. Let the application open its port itself, and remove that unit";
    }
    if (has_property(u, "DynamicUser", "yes")) {
        return "it has DynamicUser=yes. Stop it, and create a user with `useradd --system NAME`. Give the unit "
               "User=NAME and "
               "DynamicUser=no. Run `chown -R NAME: DIR/` on its data, start it, and run `dust setup` again";
    }
    if (gains_rights(program) && !is_among(unit_property(u, "User"), " root 0")) {
        return formatted(
            "%s has file capabilities, or is set-user-ID or set-group-ID. Give the unit those rights instead, as with "
            "AmbientCapabilities=CAP_NET_BIND_SERVICE, and remove the file's with `setcap -r` or `chmod ug-s`",
            program);
    }
    if (unit_stop_signal(u) == 0) {
        return "dust does not know its KillSignal. Write that as a number";
    }
    if (!has_property(u, "RootDirectory", "") || !has_property(u, "RootImage", "")) {
        return "it has a root directory of its own, in which dust is missing. Remove that setting";
    }
    if (!is_companion && (has_property(u, "PrivateNetwork", "yes") || allows_only_loopback(u))) {
        return "it may not use the network. Remove PrivateNetwork=, or add the other machines to IPAddressAllow=";
    }
    return NULL;
}

/* Refuses a unit whose settings keep it from running under dust, or whose program is missing on this machine. */
int unit_check(const struct unit *u, bool is_companion)
{
    const char *program = unit_program_of(u, unit_own_setting(u, "ExecStart"));
    const char *obstacle = find_obstacle(u, program, is_companion);

    if (obstacle != NULL) {
        return complain(EXIT_FAILED, "%s cannot run under dust, because %s", u->name, obstacle);
    }

    /* A path with a specifier or an escape cannot be checked, because only systemd can expand it. */
    if (program[0] == '/' && strpbrk(program, "%\\") == NULL && access(program, X_OK) != 0) {
        return complain(EXIT_FAILED, "%s runs %s, which is missing on this machine. Install the application first",
            u->name, program);
    }
    return EXIT_OK;
}

/* Returns the time that systemd gives the unit to stop, which it prints in a form such as "1min 30s". */
uint64_t unit_stop_timeout_ms(const struct unit *u)
{
    static const struct {
        const char *name;
        double ms;
    } units[] = {{"ms", 1}, {"min", 60000}, {"s", 1000}, {"h", 3600000}};
    const char *text = unit_property(u, "TimeoutStopUSec");
    double sum = 0;
    char *end = NULL;

    for (; *text >= '0' && *text <= '9'; text = end + strspn(end, " ")) {
        double number = strtod(text, &end);
        size_t n = strcspn(end, " ");

        for (size_t i = 0; i < sizeof units / sizeof units[0]; i++) {
            sum += strlen(units[i].name) == n && strncmp(end, units[i].name, n) == 0 ? number * units[i].ms : 0;
        }
        end += n;
    }
    return (uint64_t)sum;
}

/* ---- dust's files ---- */

/* Returns the word, quoted and escaped for a command in a unit. */
static const char *escaped(const char *word)
{
    sqlite3_str *text = sqlite3_str_new(NULL);

    for (const char *c = word; *c != '\0'; c++) {
        if (strchr("\\\"", *c) != NULL) {
            sqlite3_str_appendchar(text, 1, '\\');
        }
        sqlite3_str_appendchar(text, strchr("%$", *c) != NULL ? 2 : 1, *c);
    }
    return formatted(strpbrk(word, " \t'\"\\") != NULL ? "\"%z\"" : "%z", sqlite3_str_finish(text));
}

/* Returns the settings that widen the unit's sandbox for dust. Each would begin a restriction in a unit that has none,
 * so it is added only to one that exists. */
static const char *sandbox_settings(const struct unit *u)
{
    const char *families = unit_property(u, "RestrictAddressFamilies"), *settings = "";
    bool is_root = is_among(unit_property(u, "User"), " root 0");

    if (!is_among(unit_property(u, "SystemCallFilter"), " ~")) {
        settings = SYSTEM_CALLS;
    }
    if (families[0] != '\0' && families[0] != '~') {
        settings = formatted("%sRestrictAddressFamilies=AF_UNIX AF_INET AF_INET6 AF_NETLINK\n", settings);
    }
    if (has_property(u, "ProtectSystem", "strict") || unit_property(u, "ReadOnlyPaths")[0] != '\0') {
        settings = formatted("%sReadWritePaths=-" SYSTEM_STATE_DIRECTORY "\n", settings);
    }
    if (has_property(u, "ProcSubset", "pid")) {
        settings = formatted("%sProcSubset=all\n", settings);
    }
    if (is_root && !is_among("cap_sys_ptrace", unit_property(u, "CapabilityBoundingSet"))) {
        settings = formatted("%sCapabilityBoundingSet=CAP_SYS_PTRACE\n", settings);
    }
    return settings;
}

static const char *holds_lock(const char *data, const char *lock)
{
    return formatted("%s ready --lock %s %s", escaped(own_program()), lock, escaped(data));
}

const char *unit_drop_in(const struct unit *u, const char *config, const char *data, const char *lock)
{
    const char *launcher = formatted("%s run --config %s", escaped(own_program()), escaped(config));

    return formatted(HEADING START_ORDER "\n[Service]\n" WAITS SHOWS_STATUS RESTART_SETTINGS "OOMPolicy=continue\n%s%s",
        sandbox_settings(u), unit_commands_under_dust(u, launcher, holds_lock(data, lock)));
}

/* On a machine that waits, `dust exec` exits with 3 unless it has --wait. */
const char *unit_companion_drop_in(const struct unit *u, const char *data, const char *lock, bool stays_root)
{
    const char *launcher = formatted("%s exec %s%s%s", escaped(own_program()), unit_is_job(u) ? "" : "--wait ",
        stays_root ? "--as-root " : "", escaped(data));

    return formatted(HEADING COMPANION_LINE "%s\n[Service]\n%s%s%s", data,
        unit_is_job(u) ? "SuccessExitStatus=3\n" : WAITS, sandbox_settings(u),
        unit_commands_under_dust(u, launcher, holds_lock(data, lock)));
}

/* Visits the units with a drop-in, or those without, whose names lie between `before` and `after` in a file's path. */
static void visit_named(
    const char *before, const char *after, bool has_drop_in, void (*visit)(void *ctx, const struct unit *u), void *ctx)
{
    glob_t paths;
    struct unit u;

    if (glob(formatted("%s*%s", before, after), 0, NULL, &paths) != 0) {
        return;
    }
    for (size_t i = 0; i < paths.gl_pathc; i++) {
        const char *name = paths.gl_pathv[i] + strlen(before);

        if (unit_find(formatted("%.*s", (int)(strlen(name) - strlen(after)), name), &u) &&
            (unit_present_drop_in(&u)[0] != '\0') == has_drop_in) {
            visit(ctx, &u);
        }
    }
    globfree(&paths);
}

void units_visit_set_up(void (*visit)(void *ctx, const struct unit *u), void *ctx)
{
    char directory[PATH_MAX];

    if (systemd_is_running()) {
        visit_named(UNIT_DIRECTORY "/", ".d/" DROP_IN_NAME, true, visit, ctx);
        visit_named(formatted("%s/", config_directory(directory)), ".key", false, visit, ctx);
    }
}

const char *unit_for_voter(const char *config)
{
    return formatted("# Written by `dust setup`.\n" START_ORDER "Description=dust member that only votes\n"
                     "\n[Service]\n" RESTART_SETTINGS "ExecStart=%s serve --config %s\n"
                     "\n[Install]\nWantedBy=multi-user.target\n",
        escaped(own_program()), escaped(config));
}

/* It starts before the service, and so also stops after it. It writes no file, and keeps only the rights to change
 * addresses, to announce them, and to reach the socket in the application's directory. */
const char *unit_for_address(const struct unit *service, const char *config)
{
    return formatted("# Written by `dust setup`.\n[Unit]\nDescription=The address that follows %s\n"
                     "After=network.target\nBefore=%s\nStartLimitIntervalSec=0\n"
                     "\n[Service]\nExecStart=%s address --config "
                     "%s\nRestart=always\nRestartSec=100ms\nRestartPreventExitStatus=2\nNice=-10\n"
                     "CapabilityBoundingSet=CAP_NET_ADMIN CAP_NET_RAW CAP_DAC_OVERRIDE\nNoNewPrivileges=yes\n"
                     "ProtectSystem=strict\nProtectHome=read-only\nOOMScoreAdjust=-900\n"
                     "\n[Install]\nWantedBy=multi-user.target %s\n",
        service->name, service->name, escaped(own_program()), escaped(config), service->name);
}

static const char *setting_like(const struct unit *u, const char *name)
{
    return unit_property(u, name)[0] != '\0' ? formatted("%s=%s\n", name, unit_property(u, name)) : "";
}

/* It starts after the service, and so stops before it, which keeps a shutdown from looking like a failure. */
const char *unit_for_alerts(const struct unit *service, const char *config, const char *alert_path)
{
    return formatted(
        "# Written by `dust setup`.\n" START_ORDER "Description=The alerts about %s\nAfter=%s\n"
        "\n[Service]\nEnvironmentFile=%s\nExecStart=%s doctor --config %s\nRestart=always\nRestartSec=5\n%s%s%s"
        "\n[Install]\nWantedBy=multi-user.target\n",
        service->name, service->name, alert_path, escaped(own_program()), escaped(config),
        setting_like(service, "User"), setting_like(service, "Group"), setting_like(service, "SupplementaryGroups"));
}

void unit_print_log(const struct unit *u)
{
    const char *log = "";

    child_run(geteuid(), WORDS("journalctl", "--quiet", "--lines", "20", "--output", "cat", "--unit", u->name), &log);
    print_line("The end of the log of %s:", u->name);
    print_indented(log);
}
