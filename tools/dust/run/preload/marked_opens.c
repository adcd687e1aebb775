#include "tools/dust/run/preload/marked_opens.h"

#include <dlfcn.h>
#include <errno.h>
#include <link.h>
#include <paths.h>
#include <pthread.h>
#include <stdint.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "raft/identity/database_name.h"
#include "tools/dust/common/local_files.h"
#include "tools/dust/run/database_file/deferred_files.h"
#include "tools/dust/run/database_file/names.h"
#include "tools/dust/run/database_file/pending.h"
#include "tools/dust/run/database_file/sqlite_opens.h"
#include "tools/dust/run/preload/program.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/data_scope.h"
#include "vfs/paths/path_kind.h"
#include "vfs/paths/sync_names.h"
#include "vfs/paths/untrapped.h"

/* A direct system call would bypass a library that comes between this one and the C library, such as fakechroot. */
static bool is_next_to_libc, unlinks_directly;

struct library_search {
    uintptr_t address;
    const void *library; /* its program headers, which serve to tell it from others */
};

/* Ends the search if one of this library's segments has the address. */
static int search_library(struct dl_phdr_info *library, size_t size, void *ctx)
{
    struct library_search *search = ctx;

    (void)size;
    for (int i = 0; i < library->dlpi_phnum; i++) {
        const ElfW(Phdr) *segment = &library->dlpi_phdr[i];
        uintptr_t offset = search->address - library->dlpi_addr - segment->p_vaddr;

        if (segment->p_type == PT_LOAD && offset < segment->p_memsz) {
            search->library = library->dlpi_phdr;
            return 1;
        }
    }
    return 0;
}

/* Returns NULL if no library has the address. dladdr() would also search all of the library's symbols, which for the C
 * library adds a tenth to the start of a short command. */
static const void *library_at(const void *address)
{
    struct library_search search = {.address = (uintptr_t)address};

    dl_iterate_phdr(search_library, &search);
    return search.library;
}

static const void *library_with(const char *name)
{
    return library_at(dlsym(RTLD_NEXT, name));
}

__attribute__((constructor)) static void look_for_wrappers(void)
{
    const void *libc = program.has_view ? library_with("getdtablesize") : NULL;
    const void *opener = libc != NULL ? library_with("open") : NULL;

    if (libc != NULL) { /* before glibc 2.34, libpthread has open() too */
        is_next_to_libc = (opener == libc || opener == library_with("pthread_barrierattr_init")) &&
                          library_with("openat") == libc && library_with("fopen") == libc &&
                          library_with("opendir") == libc;
        unlinks_directly = is_next_to_libc && library_with("unlink") == libc && library_with("unlinkat") == libc;
        dlerror();
    }
}

/* Returns whether an open for reading may be SQLite's, and so has to be trapped. The view also serves members outside
 * the patterns, and has to see a super-journal. */
static bool may_be_sqlites(const char *path, int flags)
{
    int saved = errno;
    bool is_member;

    if ((flags & (O_NOFOLLOW | NOT_SQLITE_FLAGS)) != O_NOFOLLOW || path[0] != '/') {
        return false;
    }
    if ((flags & O_CLOEXEC) != 0) {
        return true;
    }
    is_member = access(DATA_DIR(path), F_OK) == 0;
    errno = saved;
    return is_member;
}

/* git and shells open /dev/null for writing at each start. If it is missing, the usual open deals with that. */
static bool open_null_device(int flags, int *fd)
{
    int saved = errno;

    if (!is_next_to_libc || (flags & O_EXCL) != 0) {
        return false;
    }
    *fd = (int)syscall(SYS_openat, untrapped_directory(AT_FDCWD), _PATH_DEVNULL, (long)(flags & ~O_CREAT), 0L);
    errno = saved;
    return *fd >= 0;
}

/* Opens a file for reading by a direct system call, with the mark that lets it pass the view's filter. */
bool marked_open(int dirfd, const char *path, int flags, int *fd)
{
    bool only_reads = (flags & (O_ACCMODE | O_CREAT | O_TRUNC | O_PATH)) == O_RDONLY;
    int type;

    if (!program.has_view || path == NULL) {
        return false;
    }
    if (!only_reads) {
        return strcmp(path, _PATH_DEVNULL) == 0 && open_null_device(flags, fd);
    }

    /* The program's own open goes the usual way if another library has to see it, or the view does. A name with "-mj"
     * may be that of SQLite's super-journal. */
    if (!program_is_inside() && (!is_next_to_libc || may_be_sqlites(path, flags) || strstr(path, "-mj") != NULL)) {
        return false;
    }
    /* NOLINTNEXTLINE(cert-pos47-c): as in the C library, a thread that waits for a pipe here can be cancelled */
    pthread_setcanceltype(PTHREAD_CANCEL_ASYNCHRONOUS, &type);
    *fd = (int)syscall(SYS_openat, untrapped_directory(dirfd), path, (long)flags, 0L);
    pthread_setcanceltype(type, NULL);
    return true;
}

/* Could the name be that of a journal, of a super-journal or of one of dust's own files, or is it in a state directory? */
static bool has_special_name(const char *file)
{
    return path_suffix(file, strlen(file), NULL) != SUFFIX_NONE || strstr(file, DATA_SUFFIX) != NULL ||
           is_directory_member(file) || is_file_store(file);
}

/* Is it a database, or is it meant or about to become one? */
static bool may_become_database(const char *file)
{
    if (names_is_member(file) || names_is_wanted(program.patterns, file)) {
        return true;
    }
    return program_has_pending() && pending_has_note(program.member, file);
}

/* Returns whether the view has nothing to do for this path. Outside the replicated directories, it has to note that the program
 * writes there. */
__attribute__((noinline)) static bool is_ordinary_file(int dirfd, const char *path)
{
    char file[PATH_SIZE];
    int saved = errno;
    bool is_ordinary;

    if (!program.has_view || !data_scope_is_set() || path == NULL || !program_enter(NULL)) {
        return false;
    }
    is_ordinary = program_resolve(dirfd, path, false, file) && local_files_is_covered(program.covered, file) &&
                  !has_special_name(file) && !may_become_database(file) && !deferred_files_may_exist(program.member);
    return program_leave(is_ordinary, saved);
}

/* SQLite never opens a file only for writing. A new file has no content that the holder would have to be told about, but the
 * view has to trap the writes to a synchronous one. */
bool marked_create(int dirfd, const char *path, int flags, int mode, int *fd)
{
    const int creates = O_WRONLY | O_CREAT | O_EXCL;

    if ((flags & (O_ACCMODE | O_CREAT | O_EXCL | O_DSYNC | O_PATH | O_DIRECTORY)) != creates) {
        return false;
    }
    if (!is_next_to_libc || !is_ordinary_file(dirfd, path)) {
        return false;
    }
    *fd = (int)syscall(SYS_openat, untrapped_directory(dirfd), path, (long)flags, (long)mode);
    return true;
}

bool marked_unlink(int dirfd, const char *path, int flags, int *result)
{
    if (flags != 0 || !unlinks_directly || !is_ordinary_file(dirfd, path)) {
        return false;
    }
    *result = (int)syscall(SYS_unlinkat, untrapped_directory(dirfd), path, 0L);
    return true;
}

/* Behind a library that comes before this one, every open seems to be that library's. */
static bool is_first_to_open(void)
{
    return library_at(dlsym(RTLD_DEFAULT, "open")) == library_at(&is_next_to_libc);
}

bool marked_opens_announce(void)
{
    static bool is_announced;
    int fd;

    if (is_announced || !is_next_to_libc || !is_first_to_open()) {
        return is_announced;
    }
    fd = (int)syscall(SYS_memfd_create, MARKS_OPENS_NAME, (long)MFD_CLOEXEC);
    if (fd < 0) {
        return false;
    }
    is_announced = mmap(NULL, 1, PROT_NONE, MAP_SHARED, fd, 0) != MAP_FAILED;
    syscall(SYS_close, (long)fd);
    return is_announced;
}

int marked_open_for_extension(int dirfd, const char *path, int flags, int mode)
{
    return (int)syscall(SYS_openat, untrapped_directory(dirfd), path, (long)flags, (long)mode);
}
