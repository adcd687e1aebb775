#include "tools/dust/common/processes.h"

#include <errno.h>
#include <fcntl.h>
#include <glob.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "tools/dust/common/complain.h"
#include "vfs/util/fd.h"
#include "vfs/util/tree.h"

#define STAT_SIZE 512
#define DEPTH_MAX 64U

/* The fields of /proc/PID/stat from the state on, or "". */
static const char *read_stat(pid_t pid, char text[STAT_SIZE])
{
    const char *after_name;
    ssize_t n;

    snprintf(text, STAT_SIZE, "/proc/%d/stat", (int)pid);
    n = fd_read_start(text, 0, text, STAT_SIZE - 1);
    text[n > 0 ? n : 0] = '\0';

    /* The name is in parentheses, and may contain some itself. */
    after_name = strrchr(text, ')');
    return after_name != NULL && strlen(after_name) > strlen(") S ") ? after_name + 2 : "";
}

static pid_t parent_of(pid_t pid)
{
    char text[STAT_SIZE];
    const char *fields = read_stat(pid, text);

    return fields[0] != '\0' ? (pid_t)strtol(fields + 2, NULL, 10) : 0;
}

bool process_descends_from(pid_t pid, pid_t ancestor)
{
    for (unsigned depth = 0; pid > 0 && pid != ancestor && depth < DEPTH_MAX; depth++) {
        pid = parent_of(pid);
    }
    return pid == ancestor;
}

bool process_lacks_library(pid_t pid, const char *name)
{
    char line[PATH_MAX];
    bool has_it = false, is_whole = false;
    FILE *maps;

    snprintf(line, sizeof line, "/proc/%d/maps", (int)pid);
    maps = fopen(line, "re");
    if (maps == NULL) {
        return false;
    }
    while (fgets(line, sizeof line, maps) != NULL) {
        has_it = has_it || strstr(line, name) != NULL || strstr(line, "-dust/pages") != NULL;
        is_whole = is_whole || strstr(line, "[stack]") != NULL; /* the list ends early if the process does */
    }
    fclose(maps);
    return is_whole && !has_it;
}

bool process_lacks_dust(pid_t pid)
{
    char line[PATH_MAX];
    pid_t above = pid;

    for (unsigned depth = 0; above > 0 && depth < DEPTH_MAX; depth++, above = parent_of(above)) {
        read_stat(above, line);
        if (above == getpid() || strstr(line, " (dust)") != NULL || strstr(line, " (dust-") != NULL) {
            return false;
        }
    }
    return process_lacks_library(pid, "/libdust");
}

void process_command(pid_t pid, char out[PROCESS_COMMAND_SIZE])
{
    char words[PATH_MAX] = "", path[256];
    const char *script;
    int fd;

    snprintf(path, sizeof path, "/proc/%d/cmdline", (int)pid);
    fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd >= 0) {
        (void)!read(fd, words, sizeof words - 2);
        close(fd);
    }

    /* Of the arguments only a script's path is shown, because the others may be secret. */
    script = words + strlen(words) + 1;
    while (script[0] == '-') {
        script += strlen(script) + 1;
    }
    snprintf(path, sizeof path, "/proc/%d/cwd/%.200s", (int)pid, script);
    if (access(script[0] == '/' ? script : path, F_OK) != 0) {
        script = "";
    }
    snprintf(out, PROCESS_COMMAND_SIZE, "%.60s%s%.120s", words, script[0] != '\0' ? " " : "", script);
    for (char *c = out; *c != '\0'; c++) {
        *c = (char)(*c >= ' ' && *c <= '~' ? *c : '?');
    }
}

/* Finds the systemd service to which a process belongs. The service is the last part of the control group's path with
 * that ending. A container's path may have its host's before it. */
bool process_unit(pid_t pid, char out[NAME_MAX + 1])
{
    char line[PATH_MAX];
    FILE *groups;

    snprintf(line, sizeof line, "/proc/%d/cgroup", (int)pid);
    groups = fopen(line, "re");
    out[0] = '\0';
    while (groups != NULL && fgets(line, sizeof line, groups) != NULL) {
        char *rest = NULL;

        if (strncmp(line, "0::", strlen("0::")) != 0 && strstr(line, ":name=systemd:") == NULL) {
            continue;
        }
        for (const char *part = strtok_r(line, "/\n", &rest); part != NULL; part = strtok_r(NULL, "/\n", &rest)) {
            const char *ending = strrchr(part, '.');

            if (ending != NULL && strcmp(ending, ".service") == 0) {
                snprintf(out, NAME_MAX + 1, "%s", part);
            }
        }
    }
    stream_close(groups);
    return out[0] != '\0';
}

bool process_is_stopped(pid_t pid)
{
    char text[STAT_SIZE];

    return read_stat(pid, text)[0] == 'T';
}

bool thread_is_active(pid_t thread)
{
    char text[STAT_SIZE];
    char state = read_stat(thread, text)[0];

    return state == 'R' || state == 'D';
}

/* Decides whether the process is in sigtimedwait. The signals that a thread waits for do not show as blocked
 * meanwhile. */
static bool waits_for_signals(pid_t pid)
{
    char path[64], function[128] = "";

    snprintf(path, sizeof path, "/proc/%d/wchan", (int)pid);
    fd_read_start(path, 0, function, sizeof function - 1);
    return strstr(function, "sigtimedwait") != NULL;
}

/* Decides from /proc whether a signal would have its default effect on a process. */
bool process_has_default_action(pid_t pid, int number)
{
    enum { BLOCKED_FIELD = 29, CAUGHT_FIELD = 31 }; /* counted from the state; the ignored signals are between them */
    char text[STAT_SIZE];
    const char *field = read_stat(pid, text);

    /* Each of the three fields is a mask with one bit for each signal. */
    for (int i = 1; i <= CAUGHT_FIELD; i++) {
        field = strchr(field, ' ');
        if (field == NULL) {
            return false;
        }
        field++;
        if (i >= BLOCKED_FIELD && (strtoull(field, NULL, 10) >> (number - 1) & 1) != 0) {
            return false;
        }
    }
    return !waits_for_signals(pid);
}

/* Reads the real user id of a process. Returns false if /proc does not say. */
static bool read_user(pid_t pid, uid_t *out)
{
    char path[64], line[256];
    bool is_read = false;
    FILE *status;

    snprintf(path, sizeof path, "/proc/%d/status", (int)pid);
    status = fopen(path, "re");
    while (status != NULL && !is_read && fgets(line, sizeof line, status) != NULL) {
        is_read = strncmp(line, "Uid:", strlen("Uid:")) == 0;
    }
    stream_close(status);
    *out = is_read ? (uid_t)strtoul(line + strlen("Uid:"), NULL, 10) : 0;
    return is_read;
}

/* Sends a signal, if necessary as the user of the process. Root without CAP_KILL, as in a container, may signal a
 * program that has changed its user only as that user. The system call changes the user of this thread alone. */
bool process_signal(pid_t pid, int number)
{
    static bool has_complained;
    uid_t own = geteuid(), user;
    bool is_sent = kill(pid, number) == 0;

    if (is_sent || errno != EPERM) {
        return is_sent;
    }
    if (read_user(pid, &user) && syscall(SYS_setresuid, -1, user, -1) == 0) {
        is_sent = kill(pid, number) == 0;
        syscall(SYS_setresuid, -1, own, -1);
    }
    if (!is_sent && !has_complained) {
        has_complained = true;
        complain(EXIT_FAILED,
            "cannot stop process %d, which runs as another user. Start `dust run` as that user, or give it CAP_KILL",
            (int)pid);
    }
    return is_sent;
}

/* False: it was there already, or there is no room. */
static bool add_pid(struct pids *set, pid_t pid)
{
    for (unsigned i = 0; i < set->n; i++) {
        if (set->at[i] == pid) {
            return false;
        }
    }
    if (set->n == PIDS_MAX) {
        return false;
    }
    set->at[set->n++] = pid;
    return true;
}

/* Sends a signal to each child of this process that is not in `told` yet, and returns one of them, or 0. A child keeps
 * its pid until it is reaped, so no other process is hit. */
pid_t signal_children(int number, struct pids *told)
{
    pid_t found = 0;

    for (struct dir_reader d = {.stream = opendir("/proc")}; dir_read(&d, true);) {
        pid_t pid = (pid_t)strtol(d.name, NULL, 10);

        if (pid > 0 && parent_of(pid) == getpid() && (told == NULL || add_pid(told, pid)) &&
            process_signal(pid, number)) {
            found = pid;
        }
    }
    return found;
}

bool any_process_has_variable(const char *variable)
{
    glob_t files = {.gl_pathc = 0};
    bool is_found = glob("/proc/[0-9]*/environ", GLOB_NOSORT, NULL, &files) != 0;
    char *entry = NULL;
    size_t size = 0;

    for (size_t i = 0; !is_found && i < files.gl_pathc; i++) {
        FILE *file = fopen(files.gl_pathv[i], "re");

        while (file != NULL && !is_found && getdelim(&entry, &size, '\0', file) > 0) {
            is_found = strcmp(entry, variable) == 0;
        }
        stream_close(file);
    }
    free(entry);
    globfree(&files);
    return is_found;
}

static bool is_named(pid_t pid, const char *name)
{
    char text[STAT_SIZE];
    const char *own = read_stat(pid, text)[0] != '\0' ? strchr(text, '(') : NULL;

    return own != NULL && strncmp(own + 1, name, strlen(name)) == 0 && own[1 + strlen(name)] == ')';
}

bool has_child_other_than(const char *name)
{
    struct pids children = {.n = 0};

    signal_children(0, &children);
    for (unsigned i = 0; i < children.n; i++) {
        if (!is_named(children.at[i], name)) {
            return true;
        }
    }
    return false;
}

/* The children of a process that is killed become this one's. */
void kill_descendants(void)
{
    pid_t child;

    do {
        child = signal_children(SIGKILL, NULL);
    } while (child != 0 && (waitpid(child, NULL, 0) == child || errno == EINTR));
}

/* Puts a status from waitpid into words for the log, with the names of the common signals. */
const char *describe_ending(int status, char out[ENDING_SIZE])
{
    static const char *const names[] = {[SIGHUP] = "SIGHUP",
        [SIGINT] = "SIGINT",
        [SIGILL] = "SIGILL",
        [SIGABRT] = "SIGABRT",
        [SIGBUS] = "SIGBUS",
        [SIGFPE] = "SIGFPE",
        [SIGKILL] = "SIGKILL",
        [SIGSEGV] = "SIGSEGV",
        [SIGTERM] = "SIGTERM"};

    if (!WIFSIGNALED(status)) {
        snprintf(out, ENDING_SIZE, "exited with %d", WEXITSTATUS(status));
    } else if (WTERMSIG(status) <= SIGTERM && names[WTERMSIG(status)] != NULL) {
        snprintf(out, ENDING_SIZE, "was killed by %s", names[WTERMSIG(status)]);
    } else {
        snprintf(out, ENDING_SIZE, "was killed by signal %d", WTERMSIG(status));
    }
    return out;
}
