/* held - the sessions of streams that have a transaction or temporary objects, and a thread that ends those of silent clients.
 *
 *   free ──held_reserve──▶ in use ──held_keep──▶ waiting ◀──▶ examined by the thread ──a limit is passed──▶ free
 *     ◀──held_release─────┘  ▲─────held_take─────┘
 *
 * Invariants:
 * - Only the request that has a place in use, or else the thread while it examines, touches its session.
 * - A waiting place is taken only with the newest baton of its stream, so no request runs twice in a transaction.
 * - A place is reserved before its transaction begins, so a refusal comes before any work.
 *
 * Failure cases. The session is rolled back, and held_take no longer finds it, if:
 * - the client is silent for HELD_LOCK_SILENCE_MS while it has the write lock, and another writer has waited for that;
 * - the client is silent for HELD_SILENCE_MS, or at all once its transaction is HELD_AGE_MS old;
 * - the server stops. */
#ifndef DUST_TOOLS_HTTP_LIBSQL_HELD_H
#define DUST_TOOLS_HTTP_LIBSQL_HELD_H

#include "tools/dust/http/sql/session.h"

#define HELD_MAX 128U
#define HELD_MAX_PER_USER 100U
#define HELD_MAX_OF_READERS 64U /* for all users who cannot write, together */
#define HELD_LOCK_SILENCE_MS 5000U
#define HELD_LOCK_WANTED_MS 20000U
#define HELD_SILENCE_MS 60000U
#define HELD_AGE_MS 600000U

struct held;

/* NULL if memory or threads have run out. */
struct held_streams *held_streams_new(const atomic_bool *stopping);

/* No place may be in use. NULL is fine. */
void held_streams_free(struct held_streams *all);

/* Returns NULL if the member or the user has no place left. */
struct held *held_reserve(struct held_streams *all, uint64_t user, bool may_write);

/* Returns the place that waits for this baton, and hands over its session; or NULL. */
struct held *held_take(struct held_streams *all, uint64_t stream, uint64_t sequence, struct session **session);

/* Takes over the session. */
void held_keep(struct held *h, uint64_t stream, uint64_t sequence, struct session *session);

/* For a place in use: has its session kept another writer waiting for HELD_LOCK_WANTED_MS? */
bool held_has_overstayed(const struct held *h, struct session *session);

/* Says that it has no transaction now, so the age of the next counts from here. NULL is fine, here and below. */
void held_renew(struct held *h);

void held_release(struct held *h);

#endif
