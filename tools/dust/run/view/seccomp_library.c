/* libseccomp is loaded only here, so that the rest of the command runs without it. */
#include "tools/dust/run/view/seccomp_library.h"

#include <dlfcn.h>
#include <stddef.h>

const struct seccomp_library *seccomp_library_load(void)
{
    static struct seccomp_library functions;
    void *library = dlopen("libseccomp.so.2", RTLD_NOW | RTLD_LOCAL);
    bool is_whole = library != NULL;

#define FIND(name) is_whole = is_whole && (functions.name = dlsym(library, "seccomp_" #name)) != NULL;
    SECCOMP_FUNCTIONS(FIND)
    return is_whole ? &functions : NULL;
}
