/* baton - seals the state of a stream, so that any member of the cluster can open it and nobody else can. Any thread.
 *
 *   baton = base64url(nonce of 24 bytes, XChaCha20-Poly1305 of the state)
 *
 * The key is derived from the cluster's key and id. The database's id and the format's version are authenticated too.
 *
 * Invariant: batons_spend accepts a stream's sequence number only if it has accepted no such or later one.
 *
 * Failure cases:
 * - The cluster's keys change: batons are sealed with the first and opened with any, within a tick.
 * - They cannot be read: the keys stay as they were. At first that is a random one, which no other member has.
 * - This member restarts, or another stream takes the place in its table: it forgets which batons were spent. Whoever sends one
 *   again gets only a copy of their own stream, without a transaction. */
#ifndef DUST_TOOLS_HTTP_LIBSQL_BATON_H
#define DUST_TOOLS_HTTP_LIBSQL_BATON_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* `dir` is the member's state directory, and must outlive them. NULL without memory. */
struct batons *batons_new(const char *dir);
void batons_free(struct batons *b);

/* Reads the cluster's keys again. */
void batons_reload(struct batons *b);

/* This member's id. */
uint64_t batons_member(struct batons *b);

/* The caller frees the result. NULL without memory. */
char *baton_seal(struct batons *b, uint64_t database, const void *state, size_t size);

/* Returns the state, for the caller to free, or NULL if the baton is not valid for this database. */
void *baton_open(struct batons *b, uint64_t database, const char *baton, size_t *size);

/* Returns false if it was spent before. */
bool batons_spend(struct batons *b, uint64_t stream, uint64_t sequence);

#endif
