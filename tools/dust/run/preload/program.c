#include "tools/dust/run/preload/program.h"

#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "raft/identity/database_name.h"
#include "tools/dust/common/local_files.h"
#include "tools/dust/run/database_file/flush_request.h"
#include "tools/dust/run/database_file/helper.h"
#include "tools/dust/run/database_file/late_arrivals.h"
#include "tools/dust/run/database_file/names.h"
#include "tools/dust/run/preload/command_mark.h"
#include "vfs/file/fencing.h"
#include "vfs/paths/patterns.h"
#include "vfs/paths/sync_names.h"
#include "vfs/util/fd.h"
#include "vfs/util/text_match.h"

#define CALLERS 128U
#define FIRST_CONSTRUCTOR 101

struct program_facts program;

/* Defined by the library that serves the view. */
extern const bool program_has_view __attribute__((weak, visibility("hidden")));

static _Thread_local bool is_inside __attribute__((tls_model("initial-exec")));

enum origin { FROM_PROGRAM, FROM_DUST, FROM_SQLITE, FROM_WRAPPER, ORIGINS };

/* dladdr() takes microseconds. An entry is an address times ORIGINS, plus its origin. */
static _Atomic uintptr_t callers[CALLERS];

static bool endings[UCHAR_MAX + 1]; /* the last bytes that a name under the patterns can have */

/* Returns the value that one of dust's variables had at the start, or NULL. Its name has `length` bytes. */
static const char *find_variable(const char *name, size_t length)
{
    for (char **entry = program.environment; *entry != NULL; entry++) {
        if (strncmp(*entry, name, length) == 0 && (*entry)[length] == '=') {
            return *entry + length + 1;
        }
    }
    return NULL;
}

static const char *program_variable(const char *name)
{
    return find_variable(name, strlen(name));
}

bool program_has_required_variables(void)
{
    const char *names = program.command != NULL ? program_variable(REQUIRED_VARIABLE) : NULL;

    if (names == NULL) {
        return false;
    }
    while (*names != '\0') {
        size_t length = strcspn(names, ":");
        const char *value = find_variable(names, length);

        if (value == NULL || value[0] == '\0') {
            return false;
        }
        names += length + strspn(names + length, ":");
    }
    return true;
}

/* Saves the variables that the helper needs, before the program can change them. Returns false if there is no
 * memory. */
static bool copy_environment(void)
{
    size_t n = 0;

    while (environ[n] != NULL) {
        n++;
    }
    program.environment = (char **)calloc(n + 1, sizeof(char *));
    n = 0;
    for (char **entry = environ; program.environment != NULL && *entry != NULL; entry++) {
        if (has_prefix(*entry, "DUST_") || has_prefix(*entry, "LIBDUST_") || has_prefix(*entry, "HOME=") ||
            has_prefix(*entry, "LD_LIBRARY_PATH=")) {
            n += (program.environment[n] = strdup(*entry)) != NULL;
        }
    }
    return program.environment != NULL;
}

/* Matching the patterns takes longer than many a system call. */
static bool note_ending(void *unused, const char *pattern)
{
    unsigned char last = pattern[0] != '\0' ? (unsigned char)pattern[strlen(pattern) - 1] : 0;

    (void)unused;
    if (last == '*' || last == '?' || last == ']') {
        memset(endings, true, sizeof endings);
    }
    endings[last] = true;
    return false;
}

/* Fills in `program`, before this library's other constructors run. */
__attribute__((constructor(FIRST_CONSTRUCTOR))) static void read_environment(void)
{
    static char member[PATH_SIZE];
    int saved = errno;
    char dir[PATH_SIZE];
    const char *text;
    struct stat st;

    if (getenv(HELPER_VARIABLE) == NULL || is_in_command() || !copy_environment()) {
        return;
    }
    program.patterns = program_variable("DUST_DB");
    program.changes_permissions = names_is_permission_tool(program_invocation_short_name, true);
    if (program.patterns != NULL) {
        patterns_visit(program.patterns, note_ending, NULL);
    }
    program.has_glibc = confstr(_CS_GNU_LIBC_VERSION, NULL, 0) > 1;
    program.has_view = &program_has_view != NULL;
    text = program_variable(FENCING_VARIABLE);
    program.token = text != NULL ? strtoull(text, NULL, 10) : 0;
    text = program_variable(RUN_VARIABLE);
    program.run = text != NULL ? (pid_t)strtol(text, NULL, 10) : 0;
    text = program_variable(LOCAL_FILES_VARIABLE);
    if (text != NULL &&
        strlen(text) <= DATABASE_PATH_MAX) { /* a directory member may be a link to the first database */
        program.member = lstat(text, &st) == 0 && S_ISLNK(st.st_mode) && path_resolve(text, member) ? member : text;
    }
    if (program.member != NULL && stat(names_directory_of(program.member, dir), &st) == 0) {
        program.device = st.st_dev;
        program.folder = st.st_ino;
    }
    program.covered = program_variable(COVERED_VARIABLE);
    program.has_files =
        program.member != NULL && (program.covered != NULL || flush_request_is_expected(program.member));

    /* This comes last, because the library begins to look at calls once it is set. */
    program.command = program_variable(HELPER_VARIABLE);
    errno = saved;
}

bool program_knows_name(const char *path)
{
    const char *file = program.command != NULL && path != NULL && !is_inside ? patterns_file_name(path) : "";
    size_t n = names_without_journal(file);
    char name[NAME_MAX + 1];

    if (n == 0 || n > NAME_MAX) {
        return false;
    }
    memcpy(name, file, n);
    name[n] = '\0';
    return (program.member != NULL && strcmp(name, patterns_file_name(program.member)) == 0) || is_file_store(name) ||
           (endings[(unsigned char)name[n - 1]] && patterns_match_name(program.patterns, name));
}

bool program_is_members_folder(const struct stat *st)
{
    return S_ISDIR(st->st_mode) && program.member != NULL && st->st_ino == program.folder &&
           st->st_dev == program.device;
}

bool program_is_folder_deleted(void)
{
    char dir[PATH_SIZE];

    return names_is_deleted_folder(program.patterns, program.member, names_directory_of(program.member, dir));
}

bool program_may_be_folder(const char *path)
{
    const char *end = program.member != NULL && path != NULL ? patterns_file_name(program.member) - 1 : NULL;
    const char *name = end != NULL ? memrchr(program.member, '/', (size_t)(end - program.member)) : NULL;

    return name != NULL && memmem(path, strlen(path), name + 1, (size_t)(end - name - 1)) != NULL;
}

bool program_knows_file(int dirfd, const char *path)
{
    int saved = errno;
    bool is_known = program_knows_name(path) ||
                    (program.command != NULL && names_may_be_any(program.patterns) && path != NULL && !is_inside &&
                        strlen(path) <= DATABASE_PATH_MAX && syscall(SYS_faccessat, dirfd, DATA_DIR(path), F_OK) == 0);

    errno = saved;
    return is_known;
}

bool program_is_link(int dirfd, const char *path)
{
    int saved = errno;
    bool is_link = program.command != NULL && path != NULL && !is_inside && readlinkat(dirfd, path, &(char){0}, 1) > 0;

    errno = saved;
    return is_link;
}

bool program_may_be_dusts(int dirfd, const char *path)
{
    char dir[PATH_SIZE];

    return program.patterns == NULL || strstr(path, DATA_SUFFIX) != NULL || is_directory_member(path) ||
           (strlen(path) <= DATABASE_PATH_MAX && faccessat(dirfd, DATA_DIR(path), F_OK, 0) == 0) ||
           (dirfd != AT_FDCWD && program_path_of(dirfd, dir) && strstr(dir, DATA_SUFFIX) != NULL);
}

/* Does this library come before ours, with functions of the same names? */
static bool is_wrapper(const Dl_info *library)
{
    static const char *const names[] = {"open", "stat", "unlink", "readdir", "fopen"};
    Dl_info info;

    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
        if (dladdr(dlsym(RTLD_DEFAULT, names[i]), &info) != 0 && info.dli_fbase == library->dli_fbase) {
            return true;
        }
    }
    return false;
}

/* Finds out from which kind of library a call comes, by its return address. */
static enum origin origin_of(void *caller)
{
    Dl_info info, own;
    const char *name = dladdr(caller, &info) != 0 && info.dli_fname != NULL ? patterns_file_name(info.dli_fname) : NULL;

    if (name == NULL) {
        return FROM_PROGRAM;
    }
    if (dladdr(&program, &own) != 0 && own.dli_fbase == info.dli_fbase) { /* the static command gives it other names */
        return FROM_DUST;
    }
    if (has_prefix(name, "libdust")) {
        return FROM_DUST;
    }
    if (has_prefix(name, "libsqlite3.")) {
        return FROM_SQLITE;
    }
    return is_wrapper(&info) ? FROM_WRAPPER : FROM_PROGRAM;
}

static enum origin remembered_origin_of(void *caller)
{
    uintptr_t key = (uintptr_t)caller * ORIGINS;
    _Atomic uintptr_t *known = &callers[((uintptr_t)caller ^ (uintptr_t)caller >> 7) % CALLERS];
    uintptr_t entry = atomic_load_explicit(known, memory_order_relaxed);

    if (entry - entry % ORIGINS != key) {
        entry = key + origin_of(caller);
        atomic_store_explicit(known, entry, memory_order_relaxed);
    }
    return (enum origin)(entry - key);
}

/* Behind a wrapper, such as fakeroot or a sanitizer, dust's own calls look like the program's, and must not be changed. */
static bool is_dust_or_sqlite(void *caller)
{
    enum origin origin = remembered_origin_of(caller);

    return origin == FROM_DUST || origin == FROM_SQLITE || (origin == FROM_WRAPPER && program.has_dust);
}

bool program_is_dust(void *caller)
{
    return is_inside || remembered_origin_of(caller) == FROM_DUST;
}

bool program_is_extension(void *caller)
{
    Dl_info info;

    if (program.extension == NULL || is_inside || remembered_origin_of(caller) == FROM_PROGRAM) {
        return false;
    }
    return dladdr(caller, &info) != 0 &&
           (info.dli_fbase == program.extension || info.dli_fbase == program.sqlite_with_dust);
}

bool program_enter(void *caller)
{
    if (program.command == NULL || is_inside || (caller != NULL && is_dust_or_sqlite(caller))) {
        return false;
    }
    is_inside = true;
    return true;
}

bool program_is_inside(void)
{
    return is_inside;
}

int program_leave(int result, int error)
{
    is_inside = false;
    errno = error;
    return result;
}

bool program_path_of(int fd, char out[PATH_SIZE])
{
    ssize_t n;

    n = fd == AT_FDCWD ? (getcwd(out, PATH_SIZE) != NULL ? (ssize_t)strlen(out) : -1)
                       : readlink(FD_LINK(fd), out, PATH_SIZE);
    if (n <= 0 || n >= PATH_SIZE || out[0] != '/') {
        return false;
    }
    out[n] = '\0';
    return true;
}

/* Turns a path that the program has passed with `dirfd` into the absolute form by which dust knows a database. Returns
 * false if it cannot, or the result is too long for one. */
bool program_resolve(int dirfd, const char *path, bool follows, char out[PATH_SIZE])
{
    char name[NAME_MAX + 1];
    size_t n, len = strlen(path);
    bool has_directory;

    while (len > 1 && path[len - 1] == '/') {
        len--;
    }
    has_directory = memchr(path, '/', len) != NULL;
    out[0] = '\0';
    if (len == 0 || (path[0] != '/' && !program_path_of(dirfd, out))) {
        return false;
    }
    n = strcmp(out, "/") == 0 ? 0 : strlen(out);
    if (n + len >= DATABASE_PATH_MAX) {
        return false;
    }
    snprintf(out + n, PATH_SIZE - n, "%s%.*s", path[0] != '/' ? "/" : "", (int)len, path);
    if (follows && path_resolve(out, out)) {
        return strlen(out) <= DATABASE_PATH_MAX;
    }

    /* The file itself may not exist, so only its directory is resolved. The path of `dirfd` has no links already. */
    if (snprintf(name, sizeof name, "%s", patterns_file_name(out)) > NAME_MAX || strcmp(name, ".") == 0 ||
        strcmp(name, "..") == 0) {
        return false;
    }
    if (!has_directory) {
        return true;
    }
    if (!path_resolve(names_directory_of(out, out), out)) {
        return false;
    }
    n = strcmp(out, "/") == 0 ? 0 : strlen(out);
    return n + (size_t)snprintf(out + n, PATH_SIZE - n, "/%s", name) <= DATABASE_PATH_MAX;
}

int program_settle(enum pending_event event, const char *path)
{
    const char *first = program.member != NULL ? program.member : path;
    int error;

    if (first == NULL || access(DATA_FILE(first, DATA_WRITES), F_OK) != 0) {
        return 0;
    }
    error = pending_tell_all(
        first, (struct pending_scope){.path = path}, (struct pending_message){.event = event, .caller = getpid()});
    if (error != 0 || !pending_needs_settling(first, path)) {
        return error;
    }
    return helper_ask(HELPER_SETTLE, path != NULL ? path : first, NULL, event).error;
}

bool program_has_pending(void)
{
    return program.member != NULL && access(DATA_FILE(program.member, DATA_WRITES), F_OK) == 0;
}

/* Extracts and decodes the path of a URI (https://www.sqlite.org/uri.html). `uri` is what follows "file:". */
static const char *path_in_uri(const char *uri, char out[PATH_SIZE])
{
    size_t n = 0;

    if (has_prefix(uri, "//")) {
        uri += 2 + strcspn(uri + 2, "/");
    }
    for (; *uri != '\0' && *uri != '?' && *uri != '#' && n < PATH_SIZE - 1; uri++) {
        if (*uri == '%' && strspn(uri + 1, "0123456789abcdefABCDEF") >= 2) {
            out[n++] = (char)strtol((char[]){uri[1], uri[2], '\0'}, NULL, 16);
            uri += 2;
        } else {
            out[n++] = *uri;
        }
    }
    out[n] = '\0';
    return out;
}

static bool resolve_sqlite_name(const char *name, char out[PATH_SIZE])
{
    char path[PATH_SIZE];

    if (name != NULL && has_prefix(name, "file:")) {
        name = path_in_uri(name + strlen("file:"), path);
    }
    return name != NULL && program_resolve(AT_FDCWD, name, true, out);
}

int program_before_sqlite_open(const char *name, void *caller)
{
    int saved = errno, error = 0;
    char file[PATH_SIZE];

    if (!program_enter(caller)) {
        return 0;
    }
    if (program.member == NULL || program_has_pending()) {
        error =
            resolve_sqlite_name(name, file) ? program_settle(PENDING_USE, file) : program_settle(PENDING_POLL, NULL);
    }
    return program_leave(error, saved);
}

bool program_after_sqlite_open(const char *name, void *caller)
{
    char file[PATH_SIZE];
    bool is_allowed = true;
    int saved = errno;

    if (!program_enter(caller)) {
        return true;
    }
    if (late_arrivals_are_recorded(program.member) && resolve_sqlite_name(name, file)) {
        is_allowed = late_arrivals_allow_open(program.member, program.run, file);
    }
    return program_leave(is_allowed, saved);
}
