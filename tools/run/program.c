#include "tools/run/program.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "tools/common/complain.h"
#include "tools/run/own_sqlite.h"
#include "tools/run/preloading.h"
#include "tools/view/status_page.h"
#include "vfs/file/stuck_sign.h"
#include "vfs/util/clock.h"

#define PID_BITS 22
#define LINK_INSTEAD                                                                                                   \
    "Make the program load the extension libdust, or use a build of it that links the system's libsqlite3"

/* As execvp looks for it. */
static int find_program(const char *name, char out[PATH_MAX])
{
    const char *path = getenv("PATH");
    bool there = false;
    struct stat st;

    if (strchr(name, '/') != NULL) {
        snprintf(out, PATH_MAX, "%s", name);
        return access(out, F_OK) != 0 ? complain(EXIT_NOT_FOUND, "there is no program %s. Check the path", name)
               : access(out, X_OK) != 0
                   ? complain(EXIT_NOT_EXECUTABLE, "%s cannot be executed: %s", name, strerror(errno))
                   : EXIT_OK;
    }
    path = path != NULL ? path : "/usr/bin:/bin";
    for (; *path != '\0'; path += strcspn(path, ":"), path += *path == ':') {
        int n = (int)strcspn(path, ":");

        if (snprintf(out, PATH_MAX, "%.*s/%s", n == 0 ? 1 : n, n == 0 ? "." : path, name) >= PATH_MAX) {
            continue;
        }
        if (stat(out, &st) != 0 || S_ISDIR(st.st_mode)) {
            continue;
        }
        if (access(out, X_OK) == 0) {
            return EXIT_OK;
        }
        there = true;
    }
    return there
               ? complain(EXIT_NOT_EXECUTABLE, "%s cannot be executed: the file in PATH lacks execute permission", name)
               : complain(EXIT_NOT_FOUND, "there is no program %s in PATH", name);
}

static bool is_privileged(const char *path)
{
    struct stat st;

    return stat(path, &st) == 0 && (((st.st_mode & S_ISUID) != 0 && st.st_uid != geteuid()) ||
                                       ((st.st_mode & S_ISGID) != 0 && st.st_gid != getegid()) ||
                                       (geteuid() != 0 && getxattr(path, "security.capability", NULL, 0) > 0));
}

/* The dynamic linker splits LD_PRELOAD at spaces and colons, and LD_LIBRARY_PATH at colons and semicolons. It skips what it then
 * cannot find, and the program would run without dust. */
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
    program->library_folder = strchr(folder, ' ') != NULL ? folder : NULL;
    program->library = program->library_folder != NULL ? library + 1 : path;
    return EXIT_OK;
}

static int choose_preload(struct program *program, struct program_traits traits)
{
    if (is_privileged(program->path)) {
        return complain(EXIT_FAILED,
            "cannot load dust into %s: it is set-user-ID, set-group-ID or has file capabilities, so LD_PRELOAD is "
            "ignored. "
            "Make the program load the extension itself",
            program->path);
    }
    if (traits.is_static) {
        return complain(EXIT_FAILED,
            "cannot load dust into %s: it is statically linked. If it or a program that it starts has SQLite, add "
            "--builtin-sqlite",
            program->path);
    }
    return choose_library(program, preloading_find_run);
}

/* A program that was not said to need the view may also load dust itself, so it still runs where there is none. */
static int choose_way(struct program *program, bool has_own_sqlite, enum filter_scope scope)
{
    static struct filter filter;
    struct program_traits traits = has_own_sqlite ? (struct program_traits){0} : program_traits_of(program->path);
    enum fit fit = has_own_sqlite ? FIT_NONE : preloading_fit(program->path);
    struct err e;

    if ((fit != FIT_GOOD || traits.has_own_sqlite) && !is_privileged(program->path)) {
        if (filter_make(&filter, scope, &e) == DUST_OK && filter_try(&filter, &e) == DUST_OK) {
            char first[16];

            snprintf(first, sizeof first, "%d", filter.first);
            setenv(FIRST_DESCRIPTOR_VARIABLE, first, 1); /* without it, reads are only slower */
            program->filter = &filter;
            return choose_library(program, preloading_find_retry);
        }
        if (has_own_sqlite || (traits.has_own_sqlite && (traits.is_static || fit == FIT_NONE))) {
            return complain(EXIT_FAILED, "cannot run a program with its own SQLite here: %s. " LINK_INSTEAD, e.text);
        }
        if (fit == FIT_NONE) {
            return complain(EXIT_FAILED,
                "cannot run %s here, because the static command needs the view: %s. For a program that uses glibc and "
                "the "
                "system's libsqlite3, install dust from its deb or tarball, which need no view",
                program->path, e.text);
        }
        if (traits.has_own_sqlite) {
            log_warning(
                "%s has its own SQLite, which dust cannot reach here: %s. " LINK_INSTEAD, program->path, e.text);
        } else {
            log_warning(
                "dust replicates only those programs that %s starts which use the system's libsqlite3, because the "
                "view "
                "is not available: %s",
                program->path, e.text);
        }
    }
    return choose_preload(program, traits);
}

int program_find(struct program *program, char **args, bool has_own_sqlite, enum filter_scope scope)
{
    int rv = find_program(args[0], program->path);

    program->args = args;
    program->stuck_byte = (int64_t)(uint32_t)clock_us() << PID_BITS | getpid(); /* containers repeat pids */
    return rv == EXIT_OK ? choose_way(program, has_own_sqlite, scope) : rv;
}

int program_execute(const struct program *program)
{
    if (program->is_supervised) {
        char byte[24];

        snprintf(byte, sizeof byte, "%lld", (long long)program->stuck_byte);
        setenv(STUCK_SIGN_VARIABLE, byte, 1);
    }
    execv(program->path, program->args);
    return complain(
        errno == ENOENT ? EXIT_NOT_FOUND : EXIT_NOT_EXECUTABLE, "cannot run %s: %s", program->path, strerror(errno));
}
