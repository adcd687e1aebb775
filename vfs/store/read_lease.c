#include "vfs/store/read_lease.h"

#include "vfs/store/store_impl.h"

#define FIRST_PAUSE_NS 100000L
#define LONGEST_PAUSE_NS 2000000L

const struct read_lease_sign *read_lease_sign_of(const struct store *s)
{
    return &s->head->read_lease;
}

enum read_lease_state read_lease_state(const struct store *s)
{
    return read_lease_state_of(atomic_load(&s->head->read_lease.word));
}

const char *read_lease_describe(const struct store *s)
{
    static const char *const names[] = {"off", "idle", "held", "unanswered", "behind", "slow"};
    enum read_lease_state state = read_lease_state(s);

    if (state == READ_LEASE_HELD && !read_lease_is_held(s)) {
        state = READ_LEASE_BEHIND;
    }
    return names[state <= READ_LEASE_SLOW ? state : READ_LEASE_OFF];
}

bool read_lease_is_held(const struct store *s)
{
    return read_lease_word_is_held(atomic_load(&s->head->read_lease.word));
}

/* Decides whether a reader has to wait for another word: this one has expired, and the readers have not given up on
 * it. */
static bool must_wait(struct store *s, uint64_t word)
{
    if (!read_lease_has_expired(word) || store_state(s) != STORE_LIVE) {
        return false;
    }
    return word != atomic_load(&s->readers->given_up_lease) && !atomic_load(&s->has_other_clock);
}

/* Every reader passes here, so the shared memory is written only for a change. */
void read_lease_note_use(struct store *s)
{
    if (atomic_load_explicit(&s->readers->has_read, memory_order_relaxed) == 0) {
        atomic_store(&s->readers->has_read, 1);
    }
}

bool read_lease_use(struct store *s)
{
    read_lease_note_use(s);
    return must_wait(s, atomic_load(&s->head->read_lease.word));
}

/* Makes a reader wait until the member has a read lease, or has stopped asking for one. It polls, so that the wait is
 * bounded and needs no descriptor, whatever has become of the host process. */
void read_lease_await(struct store *s)
{
    struct timespec pause = {.tv_nsec = FIRST_PAUSE_NS};
    uint64_t until_ms = clock_ms() + READ_LEASE_MS;
    uint64_t began_ms = clock_boot_ms();
    uint64_t word = atomic_load(&s->head->read_lease.word);
    unsigned changes = 0;

    /* A word that was good after the read began is enough, even if the member has given the lease back since. */
    while (must_wait(s, word) && word >> READ_LEASE_STATE_BITS <= began_ms) {
        uint64_t before = word;

        /* Give this word up. If several new ones came and all seemed expired, this process's clock is ahead. */
        if (clock_ms() >= until_ms) {
            atomic_store(&s->readers->given_up_lease, word);
            atomic_store(&s->has_other_clock, changes > 1);
            return;
        }
        read_lease_note_use(s); /* the first note may have gone to a lease that has just been given back */
        nanosleep(&pause, NULL);
        if (pause.tv_nsec < LONGEST_PAUSE_NS) {
            pause.tv_nsec += pause.tv_nsec / 4;
        }
        word = atomic_load(&s->head->read_lease.word);
        changes += word != before;
    }
}

void read_lease_publish(struct store *s, uint64_t word, bool is_alone)
{
    struct read_lease_sign *sign = &s->head->read_lease;

    if (atomic_load_explicit(&sign->word, memory_order_relaxed) != word) {
        atomic_store(&sign->word, word);
    }
    if (atomic_load_explicit(&sign->is_alone, memory_order_relaxed) != is_alone) {
        atomic_store(&sign->is_alone, is_alone);
    }
}

bool read_lease_was_used(struct store *s)
{
    return atomic_load(&s->readers->has_read) != 0 && atomic_exchange(&s->readers->has_read, 0) != 0;
}
