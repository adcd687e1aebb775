#include "raft/storage/promise.h"

#include <endian.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <sodium.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include <xxhash.h>

#include "vfs/util/bytes.h"
#include "vfs/util/fd.h"
#include "vfs/paths/ownership.h"
#include "vfs/util/path.h"

#define SIZE 64
#define BODY 48
#define SUM 16
#define WHOLE (SIZE + 16) /* with the term of the last entry */

static void encode(const struct promise *p, uint8_t out[SIZE])
{
    uint64_t w[4] = {htole64(p->term), htole64(p->vote), htole64(p->index), htole64(p->agreed)};

    memset(out, 0, SIZE);
    memcpy(out, "dustprom", 8);
    memcpy(out + 8, w, sizeof w);
    crypto_generichash(out + BODY, SUM, out, BODY, NULL, 0);
}

static uint64_t last_term_sum(const uint8_t record[WHOLE])
{
    return XXH3_64bits(record, SIZE + 8);
}

static void decode(struct promise *p, const uint8_t in[SIZE])
{
    static const uint8_t none[SIZE];
    uint64_t w[4];
    uint8_t again[SIZE];
    struct promise q;

    memcpy(w, in + 8, sizeof w);
    q = (struct promise){
        .term = le64toh(w[0]), .vote = le64toh(w[1]), .index = le64toh(w[2]), .agreed = le64toh(w[3])};
    encode(&q, again);
    if (memcmp(in, again, SIZE) == 0) {
        p->term = q.term;
        p->vote = q.vote;
        p->index = q.index;
        p->agreed = q.agreed;
    } else {
        p->damaged = memcmp(in, none, SIZE) != 0;
    }
}

static bool put(const struct promise *p)
{
    uint8_t out[WHOLE];

    encode(p, out);
    put64(out + SIZE, p->last_term);
    put64(out + SIZE + 8, last_term_sum(out));
    return fd_write_all(p->fd, out, WHOLE, 0); /* half of it would be taken for damage */
}

int promise_open(struct promise *p, const char *dir, struct err *e)
{
    uint8_t in[WHOLE];
    char path[PATH_SIZE];
    ssize_t n;
    int rv;

    if (p->open) {
        return DUST_OK;
    }
    *p = (struct promise){0};
    snprintf(path, sizeof path, "%s/promise", dir);
    p->fd = ownership_open(path, O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW);
    if (p->fd < 0) {
        return err_sys(e, errno, "cannot open %s", path);
    }
    n = pread(p->fd, in, WHOLE, 0);
    if (n < 0) {
        rv = err_sys(e, errno, "cannot read %s", path);
        close(p->fd);
        return rv;
    }
    if (n >= SIZE) {
        decode(p, in);
        p->last_term = n == WHOLE && get64(in + SIZE + 8) == last_term_sum(in) ? get64(in + SIZE) : 0;
    } else if (n != 0) {
        p->damaged = true;
    } else {
        rv = posix_fallocate(p->fd, 0, WHOLE); /* so that a full disk is no reason not to write to it */
        if (rv != 0) {
            close(p->fd);
            return err_sys(e, rv, "cannot create %s", path);
        }
    }
    p->open = true;
    return DUST_OK;
}

void promise_close(struct promise *p)
{
    if (p->open) {
        close(p->fd);
    }
    p->open = false;
}

int promise_check_log(const struct promise *p, const char *dir, uint64_t index, struct err *e)
{
    if (p->damaged) {
        return err_set(e, DUST_CORRUPT,
            "cannot tell whether the log in %s/raft is complete: the watermark file `promise` in the state directory is "
            "corrupt", dir);
    }
    if (index >= p->index) {
        return DUST_OK;
    }
    return err_set(e, DUST_CORRUPT,
        "the log in %s/raft is corrupt: this member had stored it up to entry %" PRIu64 ", but the readable part ends "
        "at entry %" PRIu64,
        dir, p->index, index);
}

int promise_check_entry(const struct promise *p, const char *dir, uint64_t term, struct err *e)
{
    if (p->last_term == 0 || term == p->last_term) {
        return DUST_OK;
    }
    return err_set(e, DUST_CORRUPT,
        "the log in %s/raft is corrupt: this member had stored entry %" PRIu64 " of term %" PRIu64
        ", but the readable part has the one of term %" PRIu64 " that it replaced",
        dir, p->index, p->last_term, term);
}

int promise_check_vote(const struct promise *p, const char *dir, uint64_t term, uint64_t vote, struct err *e)
{
    if (term > p->term || (term == p->term && (p->vote == 0 || vote == p->vote))) {
        return DUST_OK;
    }
    return err_set(e, DUST_CORRUPT,
        "the term file in %s/raft is corrupt: this member was in term %" PRIu64 " with a vote for member %" PRIu64
        ", but the file has term %" PRIu64 " with a vote for member %" PRIu64,
        dir, p->term, p->vote, term, vote);
}

/* True if it has to be written. */
static bool agree(struct promise *p, uint64_t index)
{
    uint64_t before = p->agreed;

    index = index < p->index ? index : p->index;
    p->agreed = index > before ? index : before;
    return p->agreed != before;
}

bool promise_stored(struct promise *p, uint64_t index, uint64_t term, uint64_t agreed)
{
    bool more = index > p->index;

    p->last_term = more ? term : p->last_term;
    p->index = more ? index : p->index;
    return agree(p, agreed) || more ? put(p) : true;
}

bool promise_agreed(struct promise *p, uint64_t index)
{
    return agree(p, index) ? put(p) : true;
}

bool promise_term(struct promise *p, uint64_t term)
{
    p->term = term;
    p->vote = 0;
    return put(p);
}

bool promise_vote(struct promise *p, uint64_t vote)
{
    p->vote = vote;
    return put(p);
}

bool promise_lower(struct promise *p, uint64_t index)
{
    const struct promise before = *p;

    if (index >= before.index) {
        return true;
    }
    p->index = index;
    p->last_term = 0;
    p->agreed = index < p->agreed ? index : p->agreed;
    if (put(p) && fdatasync(p->fd) == 0) {
        return true;
    }
    *p = before; /* on disk it may still be that: the next try has to write it */
    return false;
}
