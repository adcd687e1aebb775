/* linked - the static command has its modules and libseccomp inside, and loads nothing.
 *
 * This file stands in for tools/dust/common/libraries.c and tools/dust/run/view/seccomp_library.c. */
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "tools/dust/archive/core/module.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/libraries.h"
#include "tools/dust/http/core/module.h"
#include "tools/dust/run/view/seccomp_library.h"

/* A build may lack either. */
extern const struct http_module dust_http_module __attribute__((weak));
extern const struct archive_module dust_archive_module __attribute__((weak));

const void *module_load(const struct module_file *file)
{
    const void *module = strcmp(file->symbol, HTTP_MODULE_SYMBOL) == 0 ? (const void *)&dust_http_module
                                                                       : (const void *)&dust_archive_module;

    if (module == NULL) {
        complain(EXIT_FAILED, "%s", file->not_built);
    }
    return module;
}

const struct seccomp_library *seccomp_library_load(void)
{
#define LINKED(name) .name = seccomp_##name,
    static const struct seccomp_library functions = {SECCOMP_FUNCTIONS(LINKED)};

    return &functions;
}

/* The linker sends every call of dlopen() here, such as SQLite's for an extension. A library of the system would bring a second
 * C library into the process. */
void *refuse_to_load(const char *path, int flags) __asm__("__wrap_dlopen");
void *refuse_to_load(const char *path, int flags)
{
    (void)path;
    (void)flags;
    return NULL;
}

/* A program in a view may run this command. The view leaves a process to its own dust if it has libdust.so among its mappings
 * (caller_has_dust in tools/dust/run/view/caller.c), so this process maps an empty file of that name. */
__attribute__((constructor)) static void show_libdust(void)
{
    int fd = memfd_create("static/libdust.so", MFD_CLOEXEC);

    if (fd >= 0) {
        (void)!mmap(NULL, 1, PROT_NONE, MAP_PRIVATE, fd, 0);
        close(fd);
    }
}
