#include "tests/sim/locks.h"

#include <stdlib.h>
#include <string.h>

#include "ext/sql/run_api.h"
#include "tests/sim/client.h"
#include "tests/sim/coverage.h"
#include "tests/sim/machine.h"
#include "tests/sim/sched.h"
#include "vfs/file/file.h"

#define NAME "app"

bool locks_are_used;

static uint64_t newest_grant;
static uint64_t tokens[MACHINES_MAX + 1]; /* the last that each machine was told it has */

static void take_with(struct machine *m, struct dfile *f)
{
    struct locks_seen *seen = must(malloc(sizeof *seen));
    struct op *op = op_new(OP_KIND_NONE);
    struct err e;

    if (run_api.begin(f, 1000, &e) == DUST_OK && run_api.read_locks(f, seen, &e) == DUST_OK) {
        struct lock_row *row = lock_table_find(&seen->table, NAME);

        row = row != NULL ? row : lock_table_add(&seen->table, NAME);
        op->token = row->token;
        op->grant = row->token = seen->index;
        row->member = seen->member;
        task_set_note(op);
        if (run_api.commit_locks(f, &seen->table, &e) == DUST_OK) {
            tokens[m->number] = op->grant;
        }
        task_set_note(NULL);
    }
    run_api.release(f);
    free(seen);
}

void locks_take(struct machine *m)
{
    sqlite3_vfs *vfs = sqlite3_vfs_find("dust");
    sqlite3_file *file = must(calloc(1, (size_t)vfs->szOsFile));
    const char *name = sqlite3_create_filename(m->path, "", "", 0, NULL);

    if (vfs->xOpen(vfs, name, file, SQLITE_OPEN_MAIN_DB | SQLITE_OPEN_READWRITE, NULL) == SQLITE_OK &&
        file_of(file) != NULL) {
        take_with(m, file_of(file));
    }
    if (file->pMethods != NULL) {
        file->pMethods->xClose(file);
    }
    sqlite3_free_filename((char *)name);
    free(file);
}

void locks_choose_token(struct machine *m, sqlite3 *db, struct op *op, bool must_succeed)
{
    sqlite3_file *file = NULL;
    struct dfile *f;

    sqlite3_file_control(db, "main", SQLITE_FCNTL_FILE_POINTER, (void *)&file);
    f = file_of(file);
    if (must_succeed || chance(1000)) {
        f->token = 0;
    } else if (chance(4000)) {
        f->token = tokens[m->number];
    }
    op->token = f->token;
}

void locks_check_refusal(sqlite3 *db, const struct op *op, int rc)
{
    char why[200] = "";
    bool is_fenced;

    if (rc == SQLITE_READONLY) {
        client_ask(db, "SELECT dust_status('connection_error')", why, sizeof why);
    }
    is_fenced = strstr(why, "has lost its lock") != NULL;
    cover(COVERED_FENCED, is_fenced);
    if (is_fenced && op->token == newest_grant) {
        violation("m%u: tx %llu is fenced off, although it has the newest token", op->machine->number,
            (unsigned long long)op->tx);
    }
}

void locks_committed(const struct op *op)
{
    if ((op->token != 0 || op->grant != 0) && op->token != newest_grant) {
        violation("tx %llu of m%u %s token %llu, and commits after the grant of %llu", (unsigned long long)op->tx,
            op->machine->number, op->grant != 0 ? "has seen the" : "has the", (unsigned long long)op->token,
            (unsigned long long)newest_grant);
    }
    if (op->grant != 0 && op->grant <= newest_grant) {
        violation("the token %llu follows %llu", (unsigned long long)op->grant, (unsigned long long)newest_grant);
    }
    cover(COVERED_GRANT, op->grant != 0);
    cover(COVERED_HOLDERS_WRITE, op->grant == 0 && op->token != 0);
    newest_grant = op->grant != 0 ? op->grant : newest_grant;
}
