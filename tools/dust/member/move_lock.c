/* dust transfer --lock NAME. The states of a move are in vfs/format/lock_table.h. */
#include <poll.h>

#include "ext/sql/lock_claim.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/member_file.h"
#include "tools/dust/common/member_path.h"
#include "tools/dust/common/text.h"
#include "tools/dust/member/subcommands.h"
#include "vfs/util/clock.h"

#define ACCEPT_MS 3000U

static bool is_passing(int rv)
{
    return rv == DUST_BUSY || rv == DUST_AGAIN || rv == DUST_STALE || rv == DUST_VOID || rv == DUST_NOLEADER;
}

static int offer(struct lock_claim *h, uint64_t member, bool is_withdrawn, uint64_t until, struct err *e)
{
    int rv;

    while (is_passing(rv = claim_offer(h, member, is_withdrawn, e)) && clock_ms() < until) {
        poll(NULL, 0, CLAIM_LOOK_MS);
    }
    return rv;
}

/* Waits until the member holds the lock that it was offered. Returns an exit code. */
static int await_move(struct lock_claim *h, uint64_t member, uint64_t until)
{
    uint64_t offered_ms = clock_ms();
    struct err e;

    for (; clock_ms() < until; poll(NULL, 0, CLAIM_LOOK_MS)) {
        const struct lock_row *row;

        if (member_api->read_locks(h->file.f, &h->seen, &e) != DUST_OK) {
            continue;
        }
        row = lock_table_find(&h->seen.table, h->name);
        if (row != NULL && row->member == member) {
            print_line("Member %llu holds the lock %s.", (unsigned long long)member, h->name);
            return EXIT_OK;
        }
        if (row == NULL || row->next != member) {
            return complain(EXIT_FAILED, "the lock %s was released or has gone to another member meanwhile", h->name);
        }

        /* Withdraw an offer that nobody accepts, so that the lock does not move at some later time. */
        if (row->state == LOCK_OFFERED && clock_ms() - offered_ms >= ACCEPT_MS &&
            offer(h, member, true, until, &e) == DUST_OK) {
            return complain(EXIT_FAILED,
                "the lock %s stays where it is, because no `dust run --lock %s` is waiting on member %llu, or that "
                "member has a blocked database or a full or slow disk. `dust members` lists the ids",
                h->name, h->name, (unsigned long long)member);
        }
    }
    return complain(EXIT_BUSY, "the lock %s has not moved yet, and may still do so", h->name);
}

/* Offers a lock to a member, and waits until it has moved there. */
int move_lock(const struct request *r, const char *path, uint64_t member)
{
    static struct lock_claim h;
    uint64_t until = clock_ms() + (uint64_t)r->timeout_ms;
    char first[REAL_PATH_SIZE];
    struct err e;
    int rv = member_file_open(&h.file, first_database_named(path, first), &e);

    h.name = r->lock;
    if (rv == DUST_OK) {
        rv = offer(&h, member, false, until, &e);
    }
    rv = rv == DUST_OK ? await_move(&h, member, until)
                       : complain(is_passing(rv) ? EXIT_BUSY : EXIT_FAILED, "%s", e.text);
    member_file_close(&h.file);
    return rv;
}
