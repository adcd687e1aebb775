/* lock_info - what the processes of a member know about its write lock, in the page store's shared memory.
 *
 * Nothing here is needed for safety, and nothing is locked. A text that is read while it is written may be a mixture of
 * two, which only garbles a message. Any thread. */
#ifndef DUST_VFS_STORE_LOCK_INFO_H
#define DUST_VFS_STORE_LOCK_INFO_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#define LOCK_ADDRESS_SIZE 264
#define LOCK_STATEMENT_SIZE 160

struct store;

/* In the part that only the host process writes. */
struct lock_info {
    _Atomic uint32_t idle_timeout_ms;
    _Atomic uint32_t lock_timeout_ms;
    _Atomic uint32_t losses;    /* how often a holder has lost the lock to one of the two */
    _Atomic uint32_t lost_idle; /* the last one did to idle_timeout */
    _Atomic uint64_t member;    /* the holder of the write lease; 0: none is known */
    char address[LOCK_ADDRESS_SIZE];
};

/* In the part that every process writes. */
struct lock_statement {
    _Atomic uint64_t at_ms;
    char text[LOCK_STATEMENT_SIZE];
    _Atomic uint64_t worked_ms;
    _Atomic uint64_t held_up_ms; /* until when dust has kept a holder waiting; UINT64_MAX: it still does */
};

/* ---- the host process ---- */

void lock_info_init(struct store *s, uint32_t idle_timeout_ms, uint32_t lock_timeout_ms);
void lock_info_set_member(struct store *s, uint64_t id, const char *address);
void lock_info_set_cut_off(struct store *s, bool is_cut_off);
void lock_info_note_loss(struct store *s, bool was_idle);

/* ---- any process ---- */

const struct lock_info *lock_info_of(const struct store *s);

/* The member that holds the write lease, or 0. */
uint64_t lock_info_member(const struct store *s, char address[LOCK_ADDRESS_SIZE]);

/* Is this member without a leader that hears it and a majority? What it knows of other members is then out of date. */
bool lock_info_is_cut_off(const struct store *s);

/* For how long it has been so; 0 if it is not. */
uint64_t lock_info_cut_off_for_ms(const struct store *s);

#define CUT_OFF_TEXT                                                                                                   \
    "this member cannot reach the leader or a majority of the voters. Check that they are running, and that the "      \
    "network works in both directions"

/* The holder of the write lock begins a statement. */
void lock_info_set_statement(struct store *s, const char *sql);

/* The holder of the write lock is reading, writing or handing over pages; and when that was last so, by clock_ms(). */
void lock_info_note_work(struct store *s);
uint64_t lock_info_worked_ms(const struct store *s);

/* The holder of the write lock begins or ends a wait that a plain file would not have; and whether there was one just now. */
void lock_info_begin_held_up(struct store *s);
void lock_info_end_held_up(struct store *s);
bool lock_info_was_held_up(const struct store *s);

/* The beginning of the last such statement, on one line. False: there has been none since `since_ms`. */
bool lock_info_statement(const struct store *s, uint64_t since_ms, char text[LOCK_STATEMENT_SIZE]);

#endif
