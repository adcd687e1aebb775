#include "vfs/file/remote_impl.h"

#include <poll.h>
#include <time.h>

#include "vfs/file/file.h"
#include "vfs/ipc/attachment.h"
#include "vfs/ipc/takeover.h"
#include "vfs/util/clock.h"
#include "vfs/util/wait_scope.h"

#define LOOK_MS 2000u       /* after so long without an answer to a call: does the host live? */
#define SPARE_LEAST_MS 100u /* … when a busy handler asks again and again */
#define CHANGE_MS 8000u  /* for another process to take over */
#define HELLO_MS 2000u
#define PLACE_MS 60000u

/* ---- the connection ---- */

/* It has neither the turn nor a place in the queue any more. */
void remote_no_turn(struct dfile *f)
{
    if (f->remote.turn_store != NULL) {
        attachment_claims(f->db, f->remote.turn_slot, false);
        store_close(f->remote.turn_store);
        f->remote.turn_store = NULL;
    }
    f->remote.turn = f->remote.old_turn = false;
    f->remote.turn_number = 0;
}

/* The turn that was kept is for a transaction that has begun with it, in the store in which it was given. One that begins
 * now does not see what others had sent to the host before, and would take its place. */
static bool old_turn_counts(const struct dfile *f)
{
    return f->remote.old_turn && f->snap.seq != 0 && f->store == f->remote.turn_store;
}

bool remote_has_turn(const struct dfile *f)
{
    return f->remote.turn_store != NULL;
}

/* The host has ended, or this connection has. What it last said of the turn stands in its store: whether this file had it,
 * and had not yet committed with it; maybe before it was told. */
void remote_disconnect(struct dfile *f)
{
    uint32_t slot, owner;

    if (f->remote.link.fd >= 0) {
        link_close(&f->remote.link);
    }
    if (f->remote.turn || f->remote.turn_number != 0) {
        owner = store_turn_of(f->remote.turn_store, &slot);
        if (owner == store_owner(f->remote.turn_store) && slot == f->remote.turn_slot) {
            f->remote.old_turn = true;
            f->remote.turn = false;
            f->remote.turn_number = 0;
        } else {
            remote_no_turn(f);
        }
    }
}

void remote_close(struct dfile *f)
{
    remote_no_turn(f);
    if (f->remote.link.fd >= 0) {
        link_close(&f->remote.link);
    }
}

static bool same_host(struct dfile *f)
{
    uint32_t generation, owner;

    return attachment_wait(f->db, 0, &generation, &owner, NULL) == DUST_OK && generation == f->remote.generation;
}

/* One that stands still lets itself be connected to, and does not answer. */
static uint64_t hello_until(uint64_t until_ms)
{
    uint64_t now = clock_ms(), least = (until_ms > now ? until_ms : now) + SPARE_LEAST_MS;

    return least < now + HELLO_MS ? least : now + HELLO_MS;
}

/* Be connected with the host as it is now. DUST_EXISTS: that is this process. DUST_BUSY: there is none in time. */
int remote_connected(struct dfile *f, uint64_t until_ms, struct err *e)
{
    for (;;) {
        uint32_t generation, owner;
        struct welcome w;
        int rv = attachment_wait(f->db, until_ms, &generation, &owner, e);

        if (rv != DUST_OK) {
            remote_disconnect(f);
            return rv;
        }
        if (f->remote.link.fd >= 0 && f->remote.generation == generation) {
            return DUST_OK;
        }
        remote_disconnect(f);
        rv = link_connect(&f->remote.link.fd, f->db->dir, e);
        if (rv == DUST_OK) {
            rv = attachment_hello(&f->remote.link, owner, 0, false, &w, hello_until(until_ms), e);
        }
        if (rv == DUST_OK) {
            f->remote.generation = generation;
            return DUST_OK;
        }
        remote_disconnect(f);
        if (rv == DUST_VERSION || rv == DUST_NOMEM || wait_is_over(until_ms)) {
            return rv == DUST_NOTFOUND || rv == DUST_CLOSED || rv == DUST_AGAIN
                       ? err_set(e, DUST_BUSY, "this member's host process is not responding")
                       : rv;
        }
        attachment_lost(f->db, generation);
    }
}

int remote_lost(struct dfile *f)
{
    uint32_t generation = f->remote.generation;

    remote_disconnect(f);
    attachment_lost(f->db, generation);
    return DUST_CLOSED;
}

int remote_say(struct dfile *f, uint8_t type, const struct pack *k, uint64_t until_ms)
{
    int rv = link_send(&f->remote.link, type, k->p, k->n, NULL, 0, until_ms);

    return rv == DUST_OK ? rv : remote_lost(f);
}

/* The answer to this request. That to one for the turn, given up or not, may come before it. DUST_CLOSED: the host has
 * ended. DUST_BUSY: no answer in time. */
int remote_answer(struct dfile *f, uint32_t number, struct link_msg *m, uint64_t until_ms)
{
    for (;;) {
        int rv = link_recv(&f->remote.link, m, until_ms);
        struct err e;

        if (rv == DUST_BUSY || rv == DUST_NOMEM) {
            return rv;
        }
        if (rv != DUST_OK) {
            return remote_lost(f);
        }
        if (m->number == number) {
            return DUST_OK;
        }
        if (m->number == f->remote.turn_number && link_get_reply(m, &e)) {
            f->remote.turn_number = 0;
            f->remote.turn = e.code == DUST_OK;
            if (!f->remote.turn) {
                remote_no_turn(f);
            }
        }
    }
}

/* The late answer would be to nobody's question. */
static int stands_still(struct dfile *f, struct err *e)
{
    remote_disconnect(f);
    return err_set(e, DUST_BUSY, "this member's host process is not responding");
}

/* A request whose answer is a LINK_REPLY: its code. DUST_CLOSED as `answer`. */
static int request(struct dfile *f, uint8_t type, const struct pack *k, uint64_t until_ms, struct err *e)
{
    uint32_t number = ++f->remote.link.number;
    struct link_msg m;
    int rv = remote_say(f, type, k, until_ms);

    if (rv == DUST_OK) {
        rv = remote_answer(f, number, &m, until_ms);
    }
    if (rv == DUST_OK && !link_get_reply(&m, e)) {
        return remote_lost(f);
    }
    if (rv == DUST_BUSY) {
        return stands_still(f, e);
    }
    return rv == DUST_OK ? e->code : rv;
}

/* ---- the turn ---- */

static int ask_turn(struct dfile *f, uint32_t wait_ms, uint32_t lease_ms)
{
    uint8_t body[12];
    struct pack k = {.p = body, .room = sizeof body};

    f->remote.turn_slot = f->has_slot[0] && store_state(f->store) == STORE_LIVE ? f->slot[0] : UINT32_MAX;
    f->remote.turn_store = store_ref(f->store);
    attachment_claims(f->db, f->remote.turn_slot, true);
    pack_uint(&k, wait_ms < LINK_WAIT_MAX_MS ? wait_ms : LINK_WAIT_MAX_MS, 4); /* a busy timeout may be "for ever" */
    pack_uint(&k, lease_ms, 4);
    pack_uint(&k, f->remote.turn_slot, 4);
    f->remote.link.number += f->remote.link.number == UINT32_MAX; /* 0 is none */
    f->remote.turn_number = ++f->remote.link.number;
    return remote_say(f, LINK_TURN, &k, clock_ms() + SPARE_MS);
}

static int wait_turn(struct dfile *f, uint64_t until_ms)
{
    uint32_t number = f->remote.turn_number;
    struct link_msg m;
    struct err e;
    int rv = remote_answer(f, number, &m, until_ms);

    if (rv != DUST_OK) {
        return rv;
    }
    if (!link_get_reply(&m, &e)) {
        return remote_lost(f);
    }
    f->remote.turn_number = 0;
    f->remote.turn = e.code == DUST_OK;
    if (e.code != DUST_OK) {
        remote_no_turn(f);
    }
    return e.code == DUST_CLOSED ? remote_lost(f) : e.code; /* it is ending */
}

/* The host that there is now keeps it. */
static void pass_old_turn(struct dfile *f)
{
    uint8_t old = 1;
    struct pack k = {.p = &old, .n = 1};
    struct err e;
    int rv = remote_connected(f, clock_ms() + SPARE_MS, &e);

    remote_no_turn(f);
    if (rv == DUST_EXISTS) {
        takeover_end_reservation(f->db, attachment_owner_before(f->db));
    } else if (rv == DUST_OK) {
        f->remote.link.number++;
        remote_say(f, LINK_RELEASE, &k, clock_ms() + SPARE_MS);
    }
}

int remote_take_turn(struct dfile *f, uint32_t timeout_ms, uint32_t lease_ms, bool place)
{
    uint64_t until = clock_ms() + timeout_ms, change_until = clock_ms() + (place ? timeout_ms : CHANGE_MS);
    struct err e;

    if (change_until < until) {
        change_until = until;
    }
    for (;;) {
        uint64_t now = clock_ms();
        uint32_t left = until > now ? (uint32_t)(until - now) : 0;
        int rv = remote_connected(f, change_until, &e);

        if ((rv == DUST_OK || rv == DUST_EXISTS) && f->remote.old_turn) {
            if (old_turn_counts(f)) {
                return DUST_OK;
            }
            pass_old_turn(f);
        }
        if (rv == DUST_EXISTS) {
            file_bind(f);
            return place ? turn_take_place(&f->db->turn, &f->ticket, left, lease_ms)
                         : turn_take(&f->db->turn, &f->ticket, left, lease_ms);
        }
        if (rv != DUST_OK) {
            return rv;
        }
        if (f->remote.turn) {
            return DUST_OK;
        }
        if (f->remote.turn_number == 0) {
            file_bind(f); /* there may be another host */
            rv = ask_turn(f, place ? PLACE_MS : left, lease_ms);
        }
        if (rv == DUST_OK) { /* the host itself says when the time is up, unless the place is to be kept */
            rv = wait_turn(f, place ? until : now + left + TURN_GATE_GRACE_MS + SPARE_MS);
        }
        if (rv == DUST_BUSY && !place) {
            remote_pass_turn(f);
        }
        if (rv != DUST_CLOSED || wait_is_over(change_until)) {
            return rv == DUST_CLOSED ? DUST_BUSY : rv;
        }
    }
}

void remote_pass_turn(struct dfile *f)
{
    struct pack none = {.p = NULL};

    if ((f->remote.turn || f->remote.turn_number != 0) && !same_host(f)) { /* a place may have been granted */
        remote_disconnect(f);
    }
    if (f->remote.old_turn) {
        pass_old_turn(f);
    }
    if (f->remote.link.fd >= 0 && (f->remote.turn || f->remote.turn_number != 0)) {
        f->remote.link.number++;
        remote_no_turn(f);
        remote_say(f, LINK_RELEASE, &none, clock_ms() + SPARE_MS);
    }
    turn_drop(&f->db->turn, &f->ticket);
}

bool remote_turn_held(struct dfile *f)
{
    return f->remote.turn || old_turn_counts(f) || turn_held(&f->db->turn, &f->ticket);
}

bool remote_turn_keep(struct dfile *f, bool sure)
{
    struct pack none = {.p = NULL};
    struct err e;

    if (f->remote.turn && same_host(f)) {
        int rv = DUST_OK;

        if (sure) {
            rv = request(f, LINK_KEEP, &none, clock_ms() + SPARE_MS, &e);
        } else {
            f->remote.link.number++;
            remote_say(f, LINK_KEEP, &none, clock_ms() + SPARE_MS);
        }
        if (rv == DUST_OK) {
            return true;
        }
        if (rv != DUST_CLOSED) {
            remote_pass_turn(f);
            return false;
        }
    }
    return f->remote.turn || old_turn_counts(f) || turn_keep(&f->db->turn, &f->ticket);
}

/* A host process of any release answers LINK_KEEP, and changes nothing for a file that is still in the queue. */
bool remote_ping(struct dfile *f, uint32_t timeout_ms)
{
    uint64_t until_ms = clock_ms() + timeout_ms;
    struct pack none = {.p = NULL};
    struct link_msg answer;
    uint32_t number;
    struct err e;

    if (remote_connected(f, until_ms, &e) != DUST_OK) {
        return false;
    }
    number = ++f->remote.link.number;
    if (remote_say(f, LINK_KEEP, &none, until_ms) != DUST_OK) {
        return false;
    }
    return remote_answer(f, number, &answer, until_ms) == DUST_OK;
}

/* ---- reads ---- */

int remote_confirm(struct dfile *f, int what, uint32_t wait_ms, struct err *e)
{
    uint64_t until = clock_ms() + wait_ms;
    uint32_t spare_ms = wait_ms < SPARE_LEAST_MS ? SPARE_LEAST_MS : wait_ms < SPARE_MS ? wait_ms : SPARE_MS;

    for (;;) {
        uint64_t now = clock_ms();
        uint32_t left = until > now ? (uint32_t)(until - now) : 1;
        uint8_t body[12];
        struct pack k = {.p = body, .room = sizeof body};
        int rv = remote_connected(f, until, e);

        if (rv == DUST_EXISTS) {
            return f->db->rep.confirm_read(f->db->rep.ctx, what, f->freshness_ms, left, e);
        }
        if (rv != DUST_OK) {
            return rv;
        }
        pack_uint(&k, (uint64_t)what, 4);
        pack_uint(&k, f->freshness_ms, 4);
        pack_uint(&k, left, 4);
        rv = request(f, LINK_CONFIRM, &k, now + left + spare_ms, e);
        if (rv == DUST_AGAIN && !wait_is_over(until)) {
            poll(NULL, 0, AGAIN_MS);
            continue;
        }
        if (rv != DUST_CLOSED || wait_is_over(until)) {
            return rv == DUST_CLOSED ? err_set(e, DUST_BUSY, "this member's host process has exited") : rv;
        }
    }
}

int remote_confirm_unchanged(struct dfile *f, uint32_t wait_ms, struct err *e)
{
    uint64_t until = clock_ms() + wait_ms;
    uint8_t body[20];
    struct pack k = {.p = body, .room = sizeof body};
    int rv = DUST_AGAIN;

    pack_uint(&k, CONFIRM_BY_MAJORITY, 4);
    pack_uint(&k, 0, 4);
    pack_uint(&k, wait_ms, 4);
    pack_uint(&k, f->snap.seq, 8);
    while (rv == DUST_AGAIN && !wait_is_over(until)) {
        if (remote_connected(f, clock_ms(), e) != DUST_OK || store_state(f->store) != STORE_LIVE) {
            return DUST_CLOSED;
        }
        rv = request(f, LINK_CONFIRM, &k, until + SPARE_MS, e);
        if (rv == DUST_AGAIN) {
            poll(NULL, 0, AGAIN_MS);
        }
    }
    return rv;
}

/* This process is the host now: by the id, which may yet have to be sent again by whoever made it. */
static int wait_here(struct dfile *f, const struct vid *id, uint64_t until)
{
    const struct timespec ms5 = {.tv_nsec = 5000000};
    struct store *s = f->db->store;

    for (;;) {
        uint64_t now = clock_ms(), seq = store_seq_of(s, id);

        if (seq != 0) {
            int rv = store_wait_agreed(s, seq, now < until ? (uint32_t)(until - now) : 0);

            return rv == DUST_OK && store_seq_of(s, id) == 0 ? DUST_VOID : rv; /* its snapshot is of another store */
        }
        if (wait_is_over(until)) {
            return DUST_BUSY;
        }
        nanosleep(&ms5, NULL);
    }
}

int remote_wait_agreed(struct dfile *f, uint64_t seq, const struct vid *id, uint32_t timeout_ms)
{
    uint64_t until = clock_ms() + timeout_ms;
    uint32_t first = 0;
    struct head_info agreed;
    struct err e;

    store_agreed(f->store, &agreed);
    if (agreed.seq == seq || store_wait_agreed(f->store, seq, 0) == DUST_OK) {
        return DUST_OK;
    }
    for (;;) {
        uint8_t body[28];
        struct pack k = {.p = body, .room = sizeof body};
        uint64_t now = clock_ms();
        int rv = remote_connected(f, until, &e);

        if (rv == DUST_EXISTS) {
            return vid_none(id) ? DUST_VOID : wait_here(f, id, until);
        }
        if (rv != DUST_OK) {
            return rv == DUST_CLOSED ? DUST_VOID : DUST_BUSY;
        }
        first = first == 0 ? f->remote.generation : first;
        if (vid_none(id) && (f->remote.generation != first || store_state(f->store) != STORE_LIVE)) {
            return DUST_VOID;
        }
        pack_uint(&k, f->remote.generation == first && store_state(f->store) == STORE_LIVE ? seq : 0, 8);
        pack_uint(&k, until > now ? until - now : 0, 4);
        pack_bytes(&k, id->b, sizeof id->b);
        rv = request(f, LINK_AGREED, &k, until + SPARE_MS, &e);
        if (rv != DUST_CLOSED || wait_is_over(until)) {
            return rv == DUST_CLOSED ? DUST_BUSY : rv;
        }
    }
}

/* ---- the rest ---- */

void remote_damage(struct dfile *f, uint32_t pgno, bool in_pages)
{
    uint8_t body[5];
    struct pack k = {.p = body, .room = sizeof body};
    struct err e;

    if (remote_connected(f, clock_ms(), &e) == DUST_OK) {
        f->remote.link.number++;
        pack_uint(&k, pgno, 4);
        pack_uint(&k, in_pages, 1);
        remote_say(f, LINK_DAMAGE, &k, clock_ms() + SPARE_MS);
    }
}

/* Does the host answer anybody? A call may take as long as it likes, for it is served beside all else. */
static bool host_answers(struct dfile *f)
{
    struct link l = {.fd = -1};
    uint32_t generation, owner;
    struct welcome w;
    bool yes = attachment_wait(f->db, 0, &generation, &owner, NULL) == DUST_OK &&
               link_connect(&l.fd, f->db->dir, NULL) == DUST_OK &&
               attachment_hello(&l, owner, 0, false, &w, clock_ms() + HELLO_MS, NULL) == DUST_OK;

    if (l.fd >= 0) {
        link_close(&l);
    }
    return yes;
}

/* As `answer`, for as long as the host lives. */
static int answer_to_call(struct dfile *f, uint32_t number, struct link_msg *m)
{
    int rv;

    do {
        rv = remote_answer(f, number, m, clock_ms() + LOOK_MS);
    } while (rv == DUST_BUSY && host_answers(f));
    return rv;
}

int remote_call(struct dfile *f, const void *body, size_t n, bool repeat, bool (*rows)(void *ctx, const struct link_msg *m),
    void *ctx, struct err *e)
{
    uint64_t change_until = clock_ms() + CHANGE_MS;
    struct pack k = {.p = (uint8_t *)body, .n = n};
    int rv;

    do {
        uint32_t number;

        rv = remote_connected(f, change_until, e);
        if (rv != DUST_OK) {
            return rv;
        }
        number = ++f->remote.link.number;
        rv = remote_say(f, LINK_CALL, &k, clock_ms() + SPARE_MS);
        while (rv == DUST_OK) {
            struct link_msg m;

            rv = answer_to_call(f, number, &m);
            if (rv == DUST_BUSY) {
                return stands_still(f, e);
            }
            if (rv == DUST_OK && m.type == LINK_REPLY) {
                if (link_get_reply(&m, e)) {
                    return e->code;
                }
                rv = remote_lost(f);
            } else if (rv == DUST_OK) {
                repeat = false; /* a part has been handed on */
                if (m.type != LINK_ROWS || !rows(ctx, &m)) {
                    remote_disconnect(f);
                    return err_set(e, DUST_NOMEM, "out of memory");
                }
            }
        }
    } while (repeat && rv == DUST_CLOSED && clock_ms() < change_until);
    return err_set(e, DUST_UNKNOWN,
        "this member's host process exited during the call, so its outcome is unknown: check whether the call "
        "succeeded before you try again");
}
