/* system_sqlite - finds the SQLite that a program calls, and has dust registered there before its first open.
 *
 * It is a part of libdust-run.so and of libdust-data.so. Each defines the two hooks below, in preload.c and in beside_view.c. */
#ifndef DUST_TOOLS_PRELOAD_SYSTEM_SQLITE_H
#define DUST_TOOLS_PRELOAD_SYSTEM_SQLITE_H

#include <stdbool.h>

#define SYSTEM_SQLITE "libsqlite3.so"

/* A copy of SQLite that the program has called. It is never unloaded. */
struct sqlite_library {
    void *handle, *base;
    const char *path;
};

/* Returns this function of the libdust beside this library, or NULL. */
void *system_sqlite_load_dust(const char *function);

/* The hook that registers dust. It is called by one thread at a time, after SQLite has initialized, and again after a shutdown. With
 * any other result than SQLITE_OK, the program's call fails, and the next one tries again. */
int library_register_dust(const struct sqlite_library *library);

/* The hook that says whether the view sees the opens of this SQLite. */
bool library_is_in_view(const struct sqlite_library *library);

#endif
