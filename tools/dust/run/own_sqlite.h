/* own_sqlite - what a program's file says about how dust can get into it. */
#ifndef DUST_TOOLS_RUN_OWN_SQLITE_H
#define DUST_TOOLS_RUN_OWN_SQLITE_H

#include <limits.h>
#include <stdbool.h>

struct program_traits {
    bool is_static;      /* it has no dynamic linker */
    bool has_own_sqlite; /* SQLite is compiled into it */
    bool is_go;          /* it makes its system calls without the C library */
};

/* Only a 64-bit ELF file has any of them. A script is not judged. */
struct program_traits program_traits_of(const char *path);

/* The path of its dynamic linker. False: it has none. */
bool program_loader_of(const char *path, char out[PATH_MAX]);

#endif
