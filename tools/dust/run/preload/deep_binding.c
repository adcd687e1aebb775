/* deep_binding - lets libdust-data.so find the system's SQLite behind a module that is loaded with RTLD_DEEPBIND, as PHP's are.
 *
 * Such a module and the libraries that come with it pass every interposer by. But a libsqlite3 that is loaded already has the usual
 * binding, and its own calls of sqlite3_initialize() reach system_sqlite.c. So it is loaded just before the module. libdust-run.so
 * gets the same effect by linking it.
 *
 * The view serves a module that has a search path of its own, because that may lead to another libsqlite3. It also serves a libsqlite3
 * that was linked with -Bsymbolic-functions. */
#include <dlfcn.h>
#include <fcntl.h>
#include <link.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "tools/dust/run/preload/interpose.h"
#include "tools/dust/run/preload/system_sqlite.h"

#define SONAME SYSTEM_SQLITE ".0"
#define NAMES_WITHIN ((size_t)1 << 20) /* the names of the needed libraries are near the start of a file */

/* dlopen() searches by its caller, which it knows from the return address. So it has to be reached by a jump, in any build. */
#if __has_attribute(musttail)
#define JUMPS
#define JUMP __attribute__((musttail)) return
#else
#define JUMPS __attribute__((optimize("O2", "optimize-sibling-calls")))
#define JUMP return
#endif

typedef void *(*dlopen_fn)(const char *path, int flags);

static bool has_search_path_in(int fd, const ElfW(Phdr) * dynamic)
{
    ElfW(Dyn) entry;

    for (size_t at = 0; at < dynamic->p_filesz; at += sizeof entry) {
        if (pread(fd, &entry, sizeof entry, (off_t)(dynamic->p_offset + at)) != sizeof entry ||
            entry.d_tag == DT_RPATH || entry.d_tag == DT_RUNPATH) {
            return true;
        }
    }
    return false;
}

/* True also for a file that is not understood. */
static bool has_search_path(int fd)
{
    ElfW(Ehdr) header = {.e_phnum = 0};
    ElfW(Phdr) segment;

    (void)!pread(fd, &header, sizeof header, 0);
    for (size_t i = 0; i < header.e_phnum; i++) {
        if (pread(fd, &segment, sizeof segment, (off_t)(header.e_phoff + i * sizeof segment)) == sizeof segment &&
            segment.p_type == PT_DYNAMIC) {
            return has_search_path_in(fd, &segment);
        }
    }
    return true;
}

static bool names_system_sqlite(int fd)
{
    struct stat st = {.st_size = 0};
    size_t size;
    void *bytes;
    bool is_found;

    (void)fstat(fd, &st);
    size = (size_t)st.st_size < NAMES_WITHIN ? (size_t)st.st_size : NAMES_WITHIN;
    bytes = mmap(NULL, size, PROT_READ, MAP_PRIVATE, fd, 0);
    if (bytes == MAP_FAILED) {
        return false;
    }
    is_found = memmem(bytes, size, SONAME, sizeof SONAME) != NULL;
    munmap(bytes, size);
    return is_found;
}

/* Returns the C library's dlopen(). */
__attribute__((noinline)) static dlopen_fn prepare(const char *path, int flags)
{
    static void *_Atomic found;
    dlopen_fn next = (dlopen_fn)interpose_find_next(&found, "dlopen");
    bool is_deep = (flags & RTLD_DEEPBIND) != 0 && path != NULL && strchr(path, '/') != NULL;
    int fd = is_deep ? open(path, O_RDONLY | O_CLOEXEC) : -1;

    if (fd >= 0) {
        if (names_system_sqlite(fd) && !has_search_path(fd)) {
            next(SONAME, RTLD_LAZY | RTLD_LOCAL);
        }
        close(fd);
    }
    return next;
}

JUMPS __attribute__((visibility("default"))) void *dlopen(const char *path, int flags)
{
    JUMP prepare(path, flags)(path, flags);
}
