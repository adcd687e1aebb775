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

uint64_t fencing_first_token(const struct dfile *f)
{
    return f->token != 0 || f->held.n == 0 ? f->token : f->held.tokens[0];
}

/* Waits briefly until the page store has the tokens of the file's snapshot. Returns false if they do not come. */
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

/* Waits for the files of each lock that is held on this machine, other than the program's own. Another program on the
 * holder's machine may have written files too, such as a worker or an admin command. */
static int await_files_of_others(struct dfile *f, struct barrier_wait wait, struct err *e)
{
    if (lock_tokens_are_missing(f->store)) {
        return barrier_await_any(&wait, e);
    }
    if (!lock_tokens_has_any(f->store)) {
        return DUST_OK;
    }
    for (unsigned place = 0; place < LOCKS_MAX; place++) {
        uint64_t token = lock_tokens_at(f->store, place);
        int rv = token != 0 && token != f->token ? barrier_await_other(&wait, place, token, e) : DUST_OK;

        if (rv != DUST_OK) {
            return rv;
        }
    }
    return DUST_OK;
}

int fencing_await_files(struct dfile *f, struct err *e)
{
    struct database *first = f->db->first != NULL ? f->db->first : f->db;
    const struct barrier_wait wait = {&first->barrier, first->dir, f->db->options.timeout_ms, f->store};
    int rv;

    /* The holder's own progress depends on the store's commits, and on changes of the locks. */
    if (f->locks != NULL || is_file_store(f->db->path) || BUG(BARRIER)) {
        return DUST_OK;
    }
    rv = f->token != 0 ? barrier_await(&wait, f->token, e) : DUST_OK;
    if (rv != DUST_OK && fencing_check(f, NULL) == DUST_REFUSED) {
        return fencing_check(f, e); /* that is the cause */
    }
    return rv != DUST_OK ? rv : await_files_of_others(f, wait, e);
}

/* Refuses the commit of a program or a connection that no longer holds its named lock. */
int fencing_check(struct dfile *f, struct err *e)
{
    if (fencing_first_token(f) == 0 || BUG(FENCE)) {
        return DUST_OK;
    }

    /* A change of the locks before the parent may not be committed yet. The tokens count only once it is applied. */
    if ((lock_tokens_may_change(f->store, f->snap.seq) && file_wait_agreed(f, f->snap.seq, &f->snap_id) != DUST_OK) ||
        !await_tokens(f)) {
        return err_set(e, DUST_STALE,
            "this member cannot tell yet whether the program still holds its named lock: roll back and retry");
    }
    if (f->token != 0 && !lock_tokens_has(f->store, f->token)) {
        return err_set(e, DUST_REFUSED,
            "cannot commit: this program has lost its lock (dust run --lock), and another copy may be running. It has "
            "to exit");
    }
    for (unsigned i = 0; i < f->held.n; i++) {
        if (!lock_tokens_has(f->store, f->held.tokens[i])) {
            return err_set(e, DUST_REFUSED,
                "cannot commit: this connection has lost its lock (dust_lock), and another may hold it. Roll back, and "
                "call dust_unlock");
        }
    }
    return DUST_OK;
}
