/* Preloaded into a program, it measures how much stack the program's calls of SQLite use, with all that they call. It
 * paints the stack below the caller before each call, and looks afterwards how much of the paint is gone. */
#include <dlfcn.h>
#include <sqlite3.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#define PAINTED_BYTES 98304u
#define PAINT 0xa5

size_t stack_meter_take(void);

static _Atomic size_t peak;
static _Thread_local unsigned depth; /* SQLite and dust call these functions too */

/* The most bytes that a call has used since the last time. */
size_t stack_meter_take(void)
{
    return atomic_exchange(&peak, 0);
}

/* Returns the lowest address that it has painted. */
__attribute__((noinline)) static uintptr_t paint(void)
{
    uint8_t area[PAINTED_BYTES];
    uintptr_t lowest = (uintptr_t)area;

    memset(area, PAINT, sizeof area);
    __asm__ volatile("" : "+r"(lowest) : : "memory");
    return lowest;
}

static void note(uintptr_t lowest)
{
    const volatile uint8_t *area = (const volatile uint8_t *)lowest; // NOLINT(performance-no-int-to-ptr)
    size_t used = PAINTED_BYTES;

    // NOLINTNEXTLINE(clang-analyzer-core.NullDereference): `lowest` is an address on the stack
    while (used > 0 && area[PAINTED_BYTES - used] == PAINT) {
        used--;
    }
    if (used > peak) {
        peak = used;
    }
}

#define MEASURED(name, parameters, arguments)                                                                          \
    int name parameters                                                                                                \
    {                                                                                                                  \
        __typeof__(name) *next = (__typeof__(name) *)dlsym(RTLD_NEXT, #name);                                          \
        uintptr_t lowest = depth++ == 0 ? paint() : 0;                                                                 \
        int rc = next arguments;                                                                                       \
                                                                                                                       \
        if (--depth == 0) {                                                                                            \
            note(lowest);                                                                                              \
        }                                                                                                              \
        return rc;                                                                                                     \
    }

// NOLINTBEGIN(readability-inconsistent-declaration-parameter-name)
MEASURED(sqlite3_initialize, (void), ())
MEASURED(sqlite3_open_v2, (const char *name, sqlite3 **db, int flags, const char *vfs), (name, db, flags, vfs))
MEASURED(
    sqlite3_load_extension, (sqlite3 * db, const char *file, const char *entry, char **error), (db, file, entry, error))
MEASURED(sqlite3_prepare_v2, (sqlite3 * db, const char *sql, int n, sqlite3_stmt **stmt, const char **rest),
    (db, sql, n, stmt, rest))
MEASURED(sqlite3_step, (sqlite3_stmt * stmt), (stmt))
MEASURED(sqlite3_reset, (sqlite3_stmt * stmt), (stmt))
MEASURED(sqlite3_finalize, (sqlite3_stmt * stmt), (stmt))
MEASURED(sqlite3_backup_step, (sqlite3_backup * backup, int pages), (backup, pages))
MEASURED(sqlite3_close_v2, (sqlite3 * db), (db))
// NOLINTEND(readability-inconsistent-declaration-parameter-name)
