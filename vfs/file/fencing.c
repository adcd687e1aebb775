#include "vfs/file/fencing.h"

#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "vfs/file/file.h"
#include "vfs/store/lock_tokens.h"
#include "vfs/util/bug.h"
#include "vfs/util/clock.h"

#define KNOWN_WAIT_MS 2000

uint64_t fencing_token_for(const char *path)
{
    const char *value = getenv(FENCING_VARIABLE);
    char *end = NULL;
    uint64_t token = value != NULL ? strtoull(value, &end, 10) : 0;

    return token != 0 && *end == ':' && strcmp(end + 1, path) == 0 ? token : 0;
}

static bool await_tokens(struct dfile *f)
{
    uint64_t until = clock_ms() + KNOWN_WAIT_MS;

    while (!lock_tokens_are_known(f->store, f->snap.seq)) {
        if (clock_ms() >= until || store_state(f->store) != STORE_LIVE) {
            return false;
        }
        nanosleep(&(struct timespec){.tv_nsec = 1000000}, NULL);
    }
    return true;
}

int fencing_await_files(struct dfile *f, struct err *e)
{
    struct database *first = f->db->first != NULL ? f->db->first : f->db;
    int rv;

    if (f->token == 0 || is_file_store(f->db->path) || BUG(BARRIER)) {
        return DUST_OK;
    }
    rv = barrier_await(&first->barrier, first->dir, f->token, f->db->options.timeout_ms, f->store, e);
    if (rv != DUST_OK && fencing_check(f, NULL) == DUST_REFUSED) {
        return fencing_check(f, e); /* that is the cause */
    }
    return rv;
}

int fencing_check(struct dfile *f, struct err *e)
{
    if (f->token == 0 || BUG(FENCE)) {
        return DUST_OK;
    }
    if ((lock_tokens_may_change(f->store, f->snap.seq) && file_wait_agreed(f, f->snap.seq, &f->snap_id) != DUST_OK) ||
        !await_tokens(f)) {
        return err_set(e, DUST_STALE,
            "this member cannot tell yet whether the program still holds its lock (dust run --lock): roll back and "
            "retry");
    }
    if (!lock_tokens_has(f->store, f->token)) {
        return err_set(e, DUST_REFUSED,
            "cannot commit: this program has lost its lock (dust run --lock), and another copy may be running. It has "
            "to exit");
    }
    return DUST_OK;
}
