/* last_change - when this member last applied a commit, and whether that left the database empty. The host process keeps it in the
 * head of the page store, so that stat() can describe a version that the file lacks (head_facts.h).
 *
 * It is written under the store's mutex, before the version is told. So a reader may get it one version early, but never late.
 * It may be unknown until the store's first commit. The file has the answer then. */
#ifndef DUST_VFS_STORE_LAST_CHANGE_H
#define DUST_VFS_STORE_LAST_CHANGE_H

#include <stdint.h>
#include <time.h>

#define LAST_CHANGE_NS_PER_S 1000000000U

struct store;
struct version;

struct last_change {
    _Atomic uint64_t time_ns; /* by this machine's wall clock; 0: unknown */
    _Atomic uint32_t is_empty;
    uint32_t counter; /* SQLite's change counter; only for the host */
};

/* Before the first commit: takes it from the database's file, which has this header and time. */
void last_change_resume(struct store *s, const uint8_t *header, struct timespec time);

/* The next version was committed at this time (commit_time.h); 0: at no known time. A member that applies it much later, as after a
 * stop, gives the file that time and not its own. For the thread that applies commits. */
void last_change_expect(struct store *s, uint64_t commit_us);

/* `v` is about to become the newest committed version. One that only grants or releases a named lock does not count. */
void last_change_note(struct store *s, const struct version *v);

/* The modification time that the database's file is to have. *out stays as it is if that is unknown. Any thread. */
void last_change_time(const struct store *s, struct timespec *out);

static inline uint64_t last_change_ns(struct timespec time)
{
    return (uint64_t)time.tv_sec * LAST_CHANGE_NS_PER_S + (uint64_t)time.tv_nsec;
}

static inline struct timespec last_change_timespec(uint64_t time_ns)
{
    return (struct timespec){
        .tv_sec = (time_t)(time_ns / LAST_CHANGE_NS_PER_S), .tv_nsec = (long)(time_ns % LAST_CHANGE_NS_PER_S)};
}

#endif
