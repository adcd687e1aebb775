#include "tools/dust/cli/temporary.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "tools/dust/cli/command_table.h"
#include "vfs/util/typed.h"

static const char *chosen = "/var/tmp";

static bool is_usable(const char *dir)
{
    struct stat st;

    return dir != NULL && stat(dir, &st) == 0 && S_ISDIR(st.st_mode) && access(dir, W_OK | X_OK) == 0;
}

/* Takes the nearest directory that exists, at or above a path or the first of some patterns. */
static bool choose_near(const char *path)
{
    static char real[PATH_MAX];
    char dir[PATH_MAX];
    struct stat st;

    if (typed_is_blank(path) || strstr(path, "://") != NULL ||
        snprintf(dir, sizeof dir, "%s%.*s", path[0] == '/' ? "/" : "./", (int)strcspn(path, "*?[:"), path) >=
            PATH_MAX) {
        return false;
    }
    while (strchr(dir, '/') != NULL && (stat(dir, &st) != 0 || !S_ISDIR(st.st_mode))) {
        *strrchr(dir, '/') = '\0';
    }
    if (!is_usable(dir) || realpath(dir, real) == NULL) {
        return false;
    }
    chosen = real;
    return true;
}

/* Chooses a writable directory for temporary files. */
void temporary_choose(const struct request *r)
{
    const char *const usual[] = {getenv("SQLITE_TMPDIR"), getenv("TMPDIR"), "/var/tmp", "/usr/tmp", "/tmp"};
    bool is_found = false;

    if (is_usable(chosen)) {
        return;
    }
    for (size_t i = 0; i < sizeof usual / sizeof usual[0]; i++) { /* SQLite finds these itself */
        if (is_usable(usual[i])) {
            chosen = usual[i];
            return;
        }
    }

    /* None of the usual directories can be written to, so look beside the database, and tell SQLite the result. */
    for (size_t i = 0; !is_found && !command_runs_program(r->command) && r->args[i] != NULL; i++) {
        is_found = choose_near(r->args[i]);
    }
    if (is_found || choose_near(r->data) || choose_near(r->db) || choose_near(getenv("DUST_DB")) || choose_near(".") ||
        choose_near("/dev/shm")) {
        setenv("SQLITE_TMPDIR", chosen, 1);
    }
}

const char *temporary_directory(void)
{
    const char *given = getenv("TMPDIR");

    return given != NULL && given[0] != '\0' ? given : chosen;
}
