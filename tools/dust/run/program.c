#include "tools/dust/run/program.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "tools/dust/common/complain.h"
#include "tools/dust/run/own_sqlite.h"
#include "tools/dust/run/preloading.h"
#include "tools/dust/run/view/status_page.h"
#include "vfs/file/stuck_sign.h"
#include "vfs/paths/run_variables.h"
#include "vfs/util/clock.h"

#define LINK_INSTEAD                                                                                                   \
    "Make the program load the extension libdust, or use a build of it that links the system's libsqlite3"

/* Joins the first directory of *list and `name`, and moves *list past that directory. An empty entry means the current
 * directory. Returns false if the result is too long. */
static bool next_candidate(const char **list, const char *name, char out[PATH_MAX])
{
    int n = (int)strcspn(*list, ":");
    int length;

    if (n == 0) {
        length = snprintf(out, PATH_MAX, "./%s", name);
    } else {
        length = snprintf(out, PATH_MAX, "%.*s/%s", n, *list, name);
    }
    *list += n;
    if (**list == ':') {
        (*list)++;
    }
    return length < PATH_MAX;
}

static bool is_file(const char *path)
{
    struct stat st;

    return stat(path, &st) == 0 && !S_ISDIR(st.st_mode);
}

/* Finds the first executable file of this name in PATH. Returns an exit code, which is a shell's for a failure. */
static int search_path(const char *name, char out[PATH_MAX])
{
    const char *list = getenv("PATH");
    bool has_found_file = false;

    if (list == NULL) {
        list = "/usr/bin:/bin";
    }
    while (*list != '\0') {
        bool fits = next_candidate(&list, name, out);

        if (!fits || !is_file(out)) {
            continue;
        }
        if (access(out, X_OK) == 0) {
            return EXIT_OK;
        }
        has_found_file = true;
    }
    if (has_found_file) {
        return complain(EXIT_NOT_EXECUTABLE, "%s cannot be executed: the file in PATH lacks execute permission", name);
    }
    return complain(EXIT_NOT_FOUND, "there is no program %s in PATH", name);
}

/* It looks for the program as execvp does. */
static int find_program(const char *name, char out[PATH_MAX])
{
    if (strchr(name, '/') == NULL) {
        return search_path(name, out);
    }
    snprintf(out, PATH_MAX, "%s", name);
    if (access(out, F_OK) != 0) {
        return complain(EXIT_NOT_FOUND, "there is no program %s. Check the path", name);
    }
    if (access(out, X_OK) != 0) {
        return complain(EXIT_NOT_EXECUTABLE, "%s cannot be executed: %s", name, strerror(errno));
    }
    return EXIT_OK;
}

/* Returns whether running the file gains rights, in which case the dynamic linker ignores LD_PRELOAD. */
static bool is_privileged(const char *path)
{
    struct stat st;

    return stat(path, &st) == 0 && (((st.st_mode & S_ISUID) != 0 && st.st_uid != geteuid()) ||
                                       ((st.st_mode & S_ISGID) != 0 && st.st_gid != getegid()) ||
                                       (geteuid() != 0 && getxattr(path, "security.capability", NULL, 0) > 0));
}

/* Finds a library with `find`, and sets how the program is to preload it. The dynamic linker splits LD_PRELOAD at
 * spaces and colons, and LD_LIBRARY_PATH at colons and semicolons. It skips what it then cannot find, and the program
 * would run without dust. */
static int choose_library(struct program *program, int (*find)(char path[PATH_MAX]))
{
    static char folder[PATH_MAX], path[PATH_MAX];
    int rv = find(path);
    const char *library = strrchr(path, '/');

    if (rv != EXIT_OK || library == NULL) {
        return rv;
    }
    snprintf(folder, sizeof folder, "%.*s", (int)(library - path), path);
    if (strpbrk(folder, ":;") != NULL && strpbrk(folder, " :") != NULL) {
        return complain(EXIT_FAILED,
            "cannot preload %s, because its path contains a colon or a semicolon. Move dust to another folder", path);
    }

    /* With a space in the path, preload the bare name, and let LD_LIBRARY_PATH lead to it. */
    program->library_folder = strchr(folder, ' ') != NULL ? folder : NULL;
    program->library = program->library_folder != NULL ? library + 1 : path;
    return EXIT_OK;
}

static int refuse_privileged(const struct program *program)
{
    return complain(EXIT_FAILED,
        "cannot load dust into %s: it is set-user-ID, set-group-ID or has file capabilities, so LD_PRELOAD is "
        "ignored. Make the program load the extension itself",
        program->path);
}

/* Builds the view's filter, and gives it to the program if it works on this machine. Returns a DUST_ code. */
static int prepare_view(struct program *program, enum filter_scope scope, struct err *e)
{
    static struct filter filter;
    char first[16];
    int rv = filter_make(&filter, scope, program->has_files, e);

    if (rv != DUST_OK) {
        return rv;
    }
    rv = filter_try(&filter, e);
    if (rv != DUST_OK) {
        return rv;
    }
    snprintf(first, sizeof first, "%d", filter.first);
    setenv(FIRST_DESCRIPTOR_VARIABLE, first, 1); /* without it, reads are only slower */
    program->filter = &filter;
    return DUST_OK;
}

/* Gives the program only the preloaded library, because there is no filter, for the reason `why`. A dynamically linked
 * program with its own SQLite still runs, because it may load dust itself. Returns an exit code. */
static int choose_without_view(struct program *program, enum program_way way, const char *why)
{
    struct program_traits traits = program_traits_of(program->path);
    bool can_preload = !traits.is_static && preloading_fit(program->path) != FIT_NONE;

    if (way == WAY_LIBRARY && (!can_preload || traits.has_own_sqlite)) {
        return complain(
            EXIT_USAGE, "%s needs the view, so it cannot run with --trap none. Leave that out", program->path);
    }
    if (way == WAY_VIEW || (traits.has_own_sqlite && !can_preload)) {
        return complain(EXIT_FAILED, "cannot run a program with its own SQLite here: %s. " LINK_INSTEAD, why);
    }
    if (traits.is_static) {
        return complain(EXIT_FAILED, "cannot run %s here, because a statically linked program needs the view: %s",
            program->path, why);
    }
    if (!can_preload) {
        return complain(EXIT_FAILED,
            "cannot run %s here, because the static command needs the view: %s. For a program that uses glibc and "
            "the system's libsqlite3, install dust from its deb or tarball, which need no view",
            program->path, why);
    }
    if (traits.has_own_sqlite) {
        log_warning("%s has its own SQLite, which cannot write here: %s. " LINK_INSTEAD, program->path, why);
    } else if (traits.is_go && program->has_files) {
        log_warning("dust cannot see the flushes of %s, because it is a Go program, so only its commits wait for its "
                    "files. It needs the view: %s",
            program->path, why);
    } else if (way == WAY_BOTH && program->has_files) {
        log_warning("only the system's libsqlite3 can write, and dust does not see the flushes of Go and static "
                    "programs, because the view is not available: %s",
            why);
    }
    program->has_extension = true;
    return choose_library(program, preloading_find_run);
}

/* Gives the program the filter and a library, as far as the flags and the machine allow. Returns an exit code. */
static int choose_way(struct program *program, enum program_way way, enum filter_scope scope)
{
    struct err e;

    if (is_privileged(program->path)) {
        return refuse_privileged(program);
    }
    if (way == WAY_LIBRARY) {
        return choose_without_view(program, way, "leave out --trap none");
    }
    if (prepare_view(program, scope, &e) != DUST_OK) {
        return choose_without_view(program, way, e.text);
    }
    program->has_extension = way == WAY_BOTH && preloading_fit(program->path) == FIT_GOOD;
    return choose_library(program, program->has_extension ? preloading_find_data : preloading_find_retry);
}

static bool begins_step(const char *word)
{
    return word != NULL && (strcmp(word, STEP_FIRST) == 0 || strcmp(word, STEP_FIRST_TRY) == 0);
}

static char **after_steps(char **words)
{
    for (char **word = words; begins_step(words[0]) && word[1] != NULL; word++) {
        if (strcmp(*word, STEP_THEN) == 0) {
            return word + 1;
        }
    }
    return words;
}

/* Runs the words from `command` up to `end`. Returns an exit code. */
static int run_step(char **command, char **end)
{
    pid_t child = fork();
    int status = W_EXITCODE(EXIT_FAILED, 0);

    if (child == 0) {
        const char *name = command[0];

        *end = NULL;
        execvp(name, command);
        _exit(complain(EXIT_NOT_FOUND, "cannot run %s: %s", name, strerror(errno)));
    }
    while (child > 0 && waitpid(child, &status, 0) < 0 && errno == EINTR) {
    }
    return WIFEXITED(status) ? WEXITSTATUS(status) : EXIT_FAILED;
}

static int run_steps(const struct program *program)
{
    for (char **step = program->words, **end; step + 1 < program->args; step = end) {
        int rv;

        for (end = step + 1; end + 1 < program->args && !begins_step(*end); end++) {
        }
        rv = run_step(step + 1, end);
        if (rv != EXIT_OK && strcmp(*step, STEP_FIRST) == 0) {
            return complain(rv, "the program does not start, because %s has failed", step[1]);
        }
    }
    return EXIT_OK;
}

int program_find(struct program *program, char **args, enum program_way way, enum filter_scope scope)
{
    int rv;

    program->words = args;
    program->args = after_steps(args);
    rv = find_program(program->args[0], program->path);
    program->stuck_byte = (int64_t)(uint32_t)clock_us() << PID_BITS | getpid(); /* containers repeat pids */
    return rv == EXIT_OK ? choose_way(program, way, scope) : rv;
}

/* systemd names the process for which its sockets and its watchdog are meant. That was `dust run`, and is now this one. */
static void take_over_variable(const char *name)
{
    const char *meant = getenv(name), *run = getenv(RUN_VARIABLE);
    char own[16];

    if (meant != NULL && run != NULL && strcmp(meant, run) == 0) {
        snprintf(own, sizeof own, "%d", getpid());
        setenv(name, own, 1);
    }
}

int program_execute(const struct program *program)
{
    int rv = run_steps(program);

    if (rv != EXIT_OK) {
        return rv;
    }
    if (program->is_supervised) {
        char byte[24];

        snprintf(byte, sizeof byte, "%lld", (long long)program->stuck_byte);
        setenv(STUCK_SIGN_VARIABLE, byte, 1);
    }
    take_over_variable("LISTEN_PID");
    take_over_variable("WATCHDOG_PID");
    execv(program->path, program->args);
    return complain(
        errno == ENOENT ? EXIT_NOT_FOUND : EXIT_NOT_EXECUTABLE, "cannot run %s: %s", program->path, strerror(errno));
}
