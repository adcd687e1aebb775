/* The static command's answers to tools/dust/run/preloading.h. It may be alone in an image, or beside libraries of another version
 * or for another C library. So it reads their version, and asks the program's own loader whether it can load them. */
#include "tools/dust/run/preloading.h"

#include <fcntl.h>
#include <spawn.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "tools/dust/common/complain.h"
#include "tools/dust/run/own_sqlite.h"
#include "tools/dust/run/preload/version_mark.h"
#include "vfs/paths/patterns.h"
#include "vfs/util/fd.h"
#include "vfs/util/text_match.h"

#define CORE_LIBRARY "libdust.so"
#define FIRST_LINE_SIZE 256

/* Returns whether the library has this command's version, without loading it. */
static bool has_this_version(const char *path)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    struct stat st;
    size_t size = fd >= 0 && fstat(fd, &st) == 0 ? (size_t)st.st_size : 0;
    void *file = size != 0 ? mmap(NULL, size, PROT_READ, MAP_PRIVATE, fd, 0) : MAP_FAILED;
    bool has_mark = file != MAP_FAILED && memmem(file, size, VERSION_MARK, sizeof VERSION_MARK) != NULL;

    if (file != MAP_FAILED) {
        munmap(file, size);
    }
    fd_close(fd);
    return has_mark;
}

/* Finds libdust-run.so and libdust.so of this version, together beside the command or in ../lib. */
static bool find_libraries(char run[PATH_MAX], char core[PATH_MAX])
{
    static const char *const places[] = {"", "/../lib"};
    char own[PATH_MAX], place[PATH_MAX], folder[PATH_MAX];

    if (realpath("/proc/self/exe", own) == NULL) {
        return false;
    }
    *strrchr(own, '/') = '\0';
    for (size_t i = 0; i < sizeof places / sizeof places[0]; i++) {
        if (snprintf(place, sizeof place, "%s%s/", own, places[i]) < PATH_MAX && realpath(place, folder) != NULL &&
            snprintf(run, PATH_MAX, "%s/" RUN_LIBRARY, folder) < PATH_MAX &&
            snprintf(core, PATH_MAX, "%s/" CORE_LIBRARY, folder) < PATH_MAX && has_this_version(run) &&
            has_this_version(core)) {
            return true;
        }
    }
    return false;
}

/* Asks the program's dynamic linker whether it can load the library. With --list, a loader fails if something that the
 * library needs is missing. For a missing symbol version, glibc's may only print a line, so any complaint counts.
 * Nothing of the library is run. */
static bool can_load(const char *loader, const char *library)
{
    char *const args[] = {(char *)loader, (char *)"--list", (char *)library, NULL};
    int complaints = memfd_create("complaints", MFD_CLOEXEC), list = memfd_create("list", MFD_CLOEXEC), status = 0;
    posix_spawn_file_actions_t actions;
    bool has_run = false;
    pid_t child;

    if (posix_spawn_file_actions_init(&actions) == 0) {
        has_run = posix_spawn_file_actions_adddup2(&actions, list, STDOUT_FILENO) == 0 &&
                  posix_spawn_file_actions_adddup2(&actions, complaints, STDERR_FILENO) == 0 &&
                  posix_spawn(&child, loader, &actions, NULL, args, environ) == 0;
        posix_spawn_file_actions_destroy(&actions);
    }
    if (has_run) {
        waitpid(child, &status, 0); /* if SIGCHLD is ignored, there is no status, and the output decides */
    }
    has_run = has_run && status == 0 && lseek(complaints, 0, SEEK_END) == 0 && lseek(list, 0, SEEK_END) > 0;
    close(complaints);
    close(list);
    return has_run;
}

/* Returns whether both libraries can be preloaded into this program. Its loader must be glibc's, because musl's accepts
 * some libraries that were built for glibc, although they do not work with it. */
static bool fits_binary(const char *program)
{
    char run[PATH_MAX], core[PATH_MAX], loader[PATH_MAX];

    return find_libraries(run, core) && program_loader_of(program, loader) &&
           strncmp(patterns_file_name(loader), "ld-linux", strlen("ld-linux")) == 0 && can_load(loader, run) &&
           can_load(loader, core);
}

static bool read_interpreter(const char *script, char out[FIRST_LINE_SIZE])
{
    FILE *file = fopen(script, "re");
    bool is_script = file != NULL && fscanf(file, "#!%255s", out) == 1;

    stream_close(file);
    return is_script;
}

/* Returns whether this is a shell or a wrapper. Those only start the real program, which may be static or have its own
 * SQLite. */
static bool is_launcher(const char *program)
{
    static const char *const names[] = {"sh", "ash", "bash", "dash", "zsh", "busybox", "env", "tini", "dumb-init",
        "catatonit", "su-exec", "setpriv", "runuser", "chroot", "nice", "timeout"};

    return IS_AMONG(patterns_file_name(program), names);
}

enum fit preloading_fit(const char *program)
{
    char interpreter[FIRST_LINE_SIZE];
    const char *binary = read_interpreter(program, interpreter) ? interpreter : program;

    if (!fits_binary(binary)) {
        return FIT_NONE;
    }
    return is_launcher(binary) ? FIT_UNCERTAIN : FIT_GOOD;
}

int preloading_find_run(char path[PATH_MAX])
{
    char core[PATH_MAX];

    return find_libraries(path, core)
               ? EXIT_OK
               : complain(EXIT_FAILED, "cannot find " RUN_LIBRARY " of dust " DUST_VERSION_TEXT ". Install dust again");
}

int preloading_find_data(char path[PATH_MAX])
{
    char run[PATH_MAX];
    int rv = preloading_find_run(run);

    if (rv != EXIT_OK) {
        return rv;
    }
    snprintf(path, PATH_MAX, "%.*s" DATA_LIBRARY, (int)(strlen(run) - strlen(RUN_LIBRARY)), run);
    return has_this_version(path) ? EXIT_OK : preloading_find_retry(path);
}
