/* interpose - how this folder's part of a preloaded library stands in for a function of the C library.
 *
 * The rest of the library may stand in for the same function. It then lists its own with INTERPOSE_INNER, which is called in place
 * of the C library's. The linker collects that list, so it is complete before any constructor has run. */
#ifndef DUST_TOOLS_DATABASE_FILE_INTERPOSE_H
#define DUST_TOOLS_DATABASE_FILE_INTERPOSE_H

#include <dlfcn.h>
#include <errno.h>
#include <stdbool.h>
#include <stddef.h>
#include <string.h>

#define CALLER __builtin_return_address(0)

struct inner_function {
    const char *name;
    void *function;
};

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp): the linker's names */
extern const struct inner_function __start_dust_inner[] __attribute__((visibility("hidden")));
extern const struct inner_function __stop_dust_inner[] __attribute__((visibility("hidden")));
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

/* Not strcmp(): a sanitizer in the program replaces that, and calls functions of this library before its own are ready. */
static inline bool interpose_is_named(const volatile char *name, const char *wanted)
{
    while (*name != '\0' && *name == *wanted) {
        name++;
        wanted++;
    }
    return *name == *wanted;
}

static inline void *interpose_find(void *_Atomic *next, const char *name)
{
    if (*next == NULL) {
        const struct inner_function *inner = __start_dust_inner;
        int saved = errno;

        while (inner != __stop_dust_inner && !interpose_is_named(inner->name, name)) {
            inner++;
        }
        *next = inner != __stop_dust_inner ? inner->function : dlsym(RTLD_NEXT, name);
        errno = saved;
    }
    return *next;
}

/* Unlike interpose_find, this looks only in the libraries that come after this one. */
static inline void *interpose_find_next(void *_Atomic *next, const char *name)
{
    if (*next == NULL) {
        *next = dlsym(RTLD_NEXT, name);
    }
    return *next;
}

/* Begins the definition of NAME, and defines next_NAME(), which returns the function to pass the call on to. That is looked up at
 * the start, because dlsym() is not safe in a signal handler. */
/* NOLINTBEGIN(bugprone-macro-parentheses,bugprone-reserved-identifier): the arguments are types, lists and the C library's names */
#define INTERPOSE(type, name, parameters)                                                                              \
    static type(*next_##name(void)) parameters                                                                         \
    {                                                                                                                  \
        static void *_Atomic next;                                                                                     \
                                                                                                                       \
        return (type(*) parameters)interpose_find(&next, #name);                                                       \
    }                                                                                                                  \
    __attribute__((constructor)) static void find_##name(void)                                                         \
    {                                                                                                                  \
        if (next_##name() == NULL) {                                                                                   \
            dlerror();                                                                                                 \
        }                                                                                                              \
    }                                                                                                                  \
    __attribute__((visibility("default"))) type outer_##name parameters __asm__(#name);                                \
    type outer_##name parameters

/* For the rest of the library, after its definition of inner_NAME. The second also exports it, unless this folder has NAME. */
#define INTERPOSE_INNER(name)                                                                                          \
    __attribute__((used, section("dust_inner"))) static const struct inner_function listed_##name = {                  \
        #name, (void *)inner_##name};
#define INTERPOSE_EXPORT(type, name, parameters)                                                                       \
    INTERPOSE_INNER(name)                                                                                              \
    __attribute__((weak, visibility("default"), alias("inner_" #name))) type weak_##name parameters __asm__(#name);
/* NOLINTEND(bugprone-macro-parentheses,bugprone-reserved-identifier) */

#endif
