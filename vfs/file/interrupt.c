#include "vfs/file/interrupt.h"

#include <sqlite3ext.h>
#include <stdlib.h>
#include <string.h>

#include "vfs/file/file.h"
#include "vfs/file/statements.h"
#include "vfs/store/lock_tokens.h"

#define HAS_IS_INTERRUPTED 3041000
#define IS_INTERRUPTED_PLACE 266 /* in sqlite3_api_routines, which the header of an older SQLite ends before */

/* ---- the flag ---- */

/* SQLite before 3.41 has no function for the flag, and shows it only to a new statement, which cannot be run inside a file's method.
 * But sqlite3_interrupt() changes exactly one int of the connection, from 0 to 1. Returns its offset, or 0. */
static size_t find_flag(const sqlite3_api_routines *api, sqlite3 *conn)
{
    size_t n = api->msize(conn) / sizeof(int), offset = 0, n_changed = 0;
    const int *now = (const int *)(void *)conn;
    int *before = malloc(n * sizeof *before);

    if (before == NULL) {
        return 0;
    }
    memcpy(before, now, n * sizeof *before);
    api->interruptx(conn);
    for (size_t i = 0; i < n; i++) {
        if (before[i] != now[i]) {
            n_changed++;
            offset = before[i] == 0 && now[i] == 1 ? i * sizeof(int) : 0;
        }
    }
    free(before);
    return n_changed == 1 ? offset : 0;
}

void interrupt_learn(struct sqlite_lib *lib, sqlite3 *unused)
{
    if (lib->api->libversion_number() < HAS_IS_INTERRUPTED) {
        lib->interrupt_flag_at = find_flag(lib->api, unused);
    }
}

bool interrupt_flag_is_set(const struct sqlite_lib *lib, sqlite3 *conn)
{
    size_t offset = lib->interrupt_flag_at;
    int (*is_interrupted)(sqlite3 *);

    if (lib->api->libversion_number() < HAS_IS_INTERRUPTED) {
        return offset != 0 && __atomic_load_n((int *)(void *)((char *)conn + offset), __ATOMIC_RELAXED) != 0;
    }
    memcpy((void *)&is_interrupted, (const char *)lib->api + IS_INTERRUPTED_PLACE * sizeof is_interrupted,
        sizeof is_interrupted);
    return is_interrupted(conn) != 0;
}

static bool has_flag(const struct dfile *f)
{
    return f->conn != NULL && interrupt_flag_is_set(f->lib, f->conn);
}

bool interrupt_is_pending(const struct dfile *f)
{
    return has_flag(f) && (f->speculation.gives_answer || statements_any_is_running(f->lib, f->conn));
}

/* ---- waits ---- */

static int check(struct wait_scope *scope)
{
    struct interrupt_scope *s = (struct interrupt_scope *)scope;
    const struct dfile *f = s->file;

    if (scope->next_check_ms == 0) {
        s->is_flag_old = has_flag(f) && !interrupt_is_pending(f);
    }
    if (!s->is_flag_old && has_flag(f)) {
        return DUST_INTERRUPTED;
    }
    return f->expiry_store != NULL && lock_tokens_has_expired(f->expiry_store, f->token) ? DUST_REFUSED : DUST_OK;
}

void interrupt_enter(struct interrupt_scope *s, struct dfile *f)
{
    *s = (struct interrupt_scope){.scope.check = check, .file = f};
    wait_scope_enter(&s->scope);
}

void interrupt_leave(struct interrupt_scope *s)
{
    wait_scope_leave(&s->scope);
}
