/* Preloaded into `dust run`: kills it just before the KILL_AT-th step that changes a name for a pause. The steps count
 * from when the file `armed` exists. It also stops the process, once, before it renames a file whose path matches the
 * pattern in the file `stop-before`. */
#include <fcntl.h>
#include <fnmatch.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

static void count_step(const char *path)
{
    static atomic_long n_steps;
    const char *limit = getenv("KILL_AT");
    int is_step = strstr(path, "/files-paused.") != NULL || fnmatch("*/databases/*[0-9t]", path, 0) == 0 ||
                  fnmatch("*.db", path, 0) == 0 || fnmatch("*.db-dust", path, 0) == 0;

    if (limit == NULL || !is_step || access("armed", F_OK) != 0 || lstat(path, &(struct stat){0}) != 0) {
        return;
    }
    if (++n_steps == strtol(limit, NULL, 10)) {
        fprintf(stderr, "killed before %s\n", path);
        kill(getpid(), SIGKILL);
    }
}

static void stop_if_asked(const char *path)
{
    char pattern[256] = "";
    int fd = open("stop-before", O_RDONLY | O_CLOEXEC);

    if (fd < 0) {
        return;
    }
    if (read(fd, pattern, sizeof pattern - 1) > 0 && fnmatch(pattern, path, 0) == 0) {
        unlinkat(AT_FDCWD, "stop-before", 0);
        fprintf(stderr, "stopped before %s\n", path);
        raise(SIGSTOP);
    }
    close(fd);
}

int rename(const char *from, const char *to)
{
    stop_if_asked(from);
    count_step(from);
    return renameat(AT_FDCWD, from, AT_FDCWD, to);
}

int unlink(const char *path)
{
    count_step(path);
    return unlinkat(AT_FDCWD, path, 0);
}
