/* dust run -- PROGRAM …: a program that cannot be told to load an extension, with its databases going through dust.
 *
 * A small library (preload.c) is put before the program's own (LD_PRELOAD, ld.so(8)), and told by the environment which
 * databases are meant. The dynamic linker ignores that for programs with more rights than who starts them, and programs
 * without a dynamic linker have nobody to do it: both are refused, rather than run without being replicated. */
#include <elf.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "tools/common/complain.h"
#include "tools/dust/archiving.h"
#include "tools/dust/holder.h"
#include "tools/dust/run_archive.h"
#include "tools/dust/subcommands.h"
#include "tools/run/databases.h"
#include "tools/run/keeper.h"
#include "tools/run/preload_path.h"
#include "vfs/util/patterns.h"
#include "vfs/util/typed.h"

#define EXIT_NOT_EXECUTABLE 126
#define EXIT_NOT_FOUND 127

/* As execvp looks for it. */
static int find_program(const char *name, char out[PATH_MAX])
{
    const char *path = getenv("PATH");
    bool there = false;

    if (strchr(name, '/') != NULL) {
        snprintf(out, PATH_MAX, "%s", name);
        return access(out, F_OK) != 0   ? complain(EXIT_NOT_FOUND, "there is no program %s. Check the path", name)
               : access(out, X_OK) != 0 ? complain(EXIT_NOT_EXECUTABLE, "%s cannot be executed: %s", name, strerror(errno))
                                        : EXIT_OK;
    }
    for (path = path != NULL ? path : "/usr/bin:/bin"; *path != '\0'; path += strcspn(path, ":"), path += *path == ':') {
        int n = (int)strcspn(path, ":");

        if (snprintf(out, PATH_MAX, "%.*s/%s", n == 0 ? 1 : n, n == 0 ? "." : path, name) >= PATH_MAX) {
            continue;
        }
        if (access(out, X_OK) == 0) {
            return EXIT_OK;
        }
        there = there || access(out, F_OK) == 0;
    }
    return there ? complain(EXIT_NOT_EXECUTABLE, "%s cannot be executed: the file in PATH lacks execute permission", name)
                 : complain(EXIT_NOT_FOUND, "there is no program %s in PATH", name);
}

/* A 64-bit program without PT_INTERP has no dynamic linker. What is no such file (a script) is not judged. */
static bool is_static(int fd)
{
    Elf64_Ehdr h;
    Elf64_Phdr p;

    if (pread(fd, &h, sizeof h, 0) != sizeof h || memcmp(h.e_ident, ELFMAG, SELFMAG) != 0 ||
        h.e_ident[EI_CLASS] != ELFCLASS64 || h.e_phentsize != sizeof p) {
        return false;
    }
    for (unsigned i = 0; i < h.e_phnum; i++) {
        if (pread(fd, &p, sizeof p, (off_t)(h.e_phoff + i * sizeof p)) != sizeof p || p.p_type == PT_INTERP) {
            return false;
        }
    }
    return true;
}

static int check_program(const char *path)
{
    struct stat st;
    int fd = open(path, O_RDONLY | O_CLOEXEC), rv = EXIT_OK;

    if (stat(path, &st) == 0 && (((st.st_mode & S_ISUID) != 0 && st.st_uid != geteuid()) ||
                                    ((st.st_mode & S_ISGID) != 0 && st.st_gid != getegid()) ||
                                    (geteuid() != 0 && getxattr(path, "security.capability", NULL, 0) > 0))) {
        rv = complain(EXIT_FAILED,
            "cannot load dust into %s: it is set-user-ID, set-group-ID or has file capabilities, so LD_PRELOAD is ignored. "
            "Make the program load the extension itself",
            path);
    } else if (fd >= 0 && is_static(fd)) {
        rv = complain(EXIT_FAILED,
            "cannot load dust into %s: it is statically linked. Use a build that links libsqlite3 dynamically", path);
    }
    if (fd >= 0) {
        close(fd);
    }
    return rv;
}

/* These set-ups still run, because databases that are already members need no options. */
static void warn_of_mistakes(void)
{
    bool db = !typed_is_blank(getenv("DUST_DB")), bind = !typed_is_blank(getenv("DUST_BIND"));

    if (!db && (bind || !typed_is_blank(getenv("DUST_JOIN")))) {
        complain(EXIT_OK, "warning: no database will become a member, because --db (DUST_DB) is missing. Add --db PATH");
    } else if (db && !bind && !databases_are_members(getenv("DUST_DB"))) {
        complain(EXIT_OK,
            "warning: no database will become a member, because --bind (DUST_BIND) is missing. Add --bind HOST:PORT");
    }
}

/* A relative pattern starts at the directory in which `dust run` was called, even if the program leaves it. */
static void anchor_patterns(void)
{
    char list[4 * PATH_MAX];
    const char *given = getenv("DUST_DB");

    if (given != NULL && patterns_add_absolute(given, list, sizeof list)) {
        setenv("DUST_DB", list, 1);
    }
}

int run_run(struct request *r)
{
    char library[PATH_MAX], program[PATH_MAX], preload[2 * PATH_MAX];
    const char *before = getenv("LD_PRELOAD");
    int rv;

    if (r->join_is_flag && r->bind == NULL) {
        return complain(EXIT_USAGE, "--join also needs --bind HOST:PORT, the address for the new member to listen on");
    }
    rv = preload_path_prepare(library);
    if (rv == EXIT_OK) {
        rv = find_program(r->args[0], program);
    }
    if (rv == EXIT_OK) {
        rv = check_program(program);
    }
    if (rv != EXIT_OK) {
        return rv;
    }
    snprintf(preload, sizeof preload, "%s%s%s", library, before != NULL && *before != '\0' ? ":" : "",
        before != NULL ? before : "");
    if (setenv("LD_PRELOAD", preload, 1) != 0 || (r->db != NULL && setenv("DUST_DB", r->db, 1) != 0)) {
        return complain(EXIT_FAILED, "out of memory");
    }
    if ((rv = run_archive_configure(r)) != EXIT_OK) {
        return rv;
    }
    warn_of_mistakes();
    anchor_patterns();
    if ((rv = keeper_start((struct keeper_options){holder_run, archiving_is_on(), archiving_restores()})) != EXIT_OK) {
        return rv;
    }
    execv(program, r->args);
    return complain(errno == ENOENT ? EXIT_NOT_FOUND : EXIT_NOT_EXECUTABLE, "cannot run %s: %s", program, strerror(errno));
}
