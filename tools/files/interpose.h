/* interpose - how this folder's part of a preloaded library stands in for a function of the C library.
 *
 * The rest of the library may stand in for the same function. It then defines inner_NAME, which is called in place of the C
 * library's, and exports NAME only as a weak symbol. */
#ifndef DUST_TOOLS_FILES_INTERPOSE_H
#define DUST_TOOLS_FILES_INTERPOSE_H

#include <dlfcn.h>
#include <errno.h>
#include <stddef.h>

#define CALLER __builtin_return_address(0)

static inline void *interpose_find(void *_Atomic *next, void *inner, const char *name)
{
    if (*next == NULL) {
        int saved = errno;

        *next = inner != NULL ? inner : dlsym(RTLD_NEXT, name);
        errno = saved;
    }
    return *next;
}

/* Begins the definition of NAME, and defines next_NAME(), which returns the function to pass the call on to. That is looked up at
 * the start, because dlsym() is not safe in a signal handler. */
/* NOLINTBEGIN(bugprone-macro-parentheses,bugprone-reserved-identifier): the arguments are types, lists and the C library's names */
#define INTERPOSE(type, name, parameters)                                                                              \
    extern type inner_##name parameters __attribute__((weak, visibility("hidden")));                                   \
    static type(*next_##name(void)) parameters                                                                         \
    {                                                                                                                  \
        static void *_Atomic next;                                                                                     \
                                                                                                                       \
        return (type(*) parameters)interpose_find(&next, (void *)inner_##name, #name);                                 \
    }                                                                                                                  \
    __attribute__((constructor)) static void find_##name(void)                                                         \
    {                                                                                                                  \
        if (next_##name() == NULL) {                                                                                   \
            dlerror();                                                                                                 \
        }                                                                                                              \
    }                                                                                                                  \
    __attribute__((visibility("default"))) type outer_##name parameters __asm__(#name);                                \
    type outer_##name parameters

/* For the rest of the library, after its definition of inner_NAME. */
#define INTERPOSE_INNER(type, name, parameters)                                                                        \
    __attribute__((weak, visibility("default"), alias("inner_" #name))) type weak_##name parameters __asm__(#name);
/* NOLINTEND(bugprone-macro-parentheses,bugprone-reserved-identifier) */

#endif
