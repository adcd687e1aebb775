/* interpose - how this folder's part of a preloaded library stands in for a function of the C library.
 *
 * The rest of the library may stand in for the same function. It then names its own with INTERPOSE_INNER, which is called in place
 * of the C library's. The linker connects the two, so that holds before any constructor has run. */
#ifndef DUST_TOOLS_PRELOAD_INTERPOSE_H
#define DUST_TOOLS_PRELOAD_INTERPOSE_H

#include <dlfcn.h>
#include <errno.h>
#include <stdbool.h>
#include <stddef.h>

#define CALLER __builtin_return_address(0)

/* Not strcmp(): a sanitizer in the program replaces that, and calls functions of this library before its own are ready. */
static inline bool interpose_is_named(const volatile char *name, const char *wanted)
{
    while (*name != '\0' && *name == *wanted) {
        name++;
        wanted++;
    }
    return *name == *wanted;
}

/* Looks a function up in the libraries that come after this one, and remembers it. */
static inline void *interpose_find_next(void *_Atomic *next, const char *name)
{
    if (*next == NULL) {
        int saved = errno;

        *next = dlsym(RTLD_NEXT, name);
        errno = saved;
    }
    return *next;
}

/* Begins the definition of NAME, and defines next_NAME(), which returns the function to pass the call on to. That is looked up at
 * the start, because dlsym() is not safe in a signal handler. */
/* NOLINTBEGIN(bugprone-macro-parentheses,bugprone-reserved-identifier): the arguments are types, lists and the C library's names */
#define INTERPOSE(type, name, parameters)                                                                              \
    extern void *const inner_of_##name __attribute__((weak, visibility("hidden")));                                    \
    static type(*next_##name(void)) parameters                                                                         \
    {                                                                                                                  \
        static void *_Atomic next;                                                                                     \
                                                                                                                       \
        return (type(*) parameters)(&inner_of_##name != NULL ? inner_of_##name : interpose_find_next(&next, #name));   \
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
    extern void *const inner_of_##name;                                                                                \
    void *const inner_of_##name = (void *)inner_##name;
#define INTERPOSE_EXPORT(type, name, parameters)                                                                       \
    INTERPOSE_INNER(name)                                                                                              \
    __attribute__((weak, visibility("default"), alias("inner_" #name))) type weak_##name parameters __asm__(#name);
/* NOLINTEND(bugprone-macro-parentheses,bugprone-reserved-identifier) */

#endif
