/* bundle - several messages to one peer in one, when they have waited for each other: one system call, and one wake-up
 * there, for all of them.
 *
 *     0   4  "many"
 *         for each: length 4, little-endian, and the message
 *
 * No other message begins with these letters. Pure functions; any thread. What is read is untrusted. */
#ifndef DUST_RAFT_BUNDLE_H
#define DUST_RAFT_BUNDLE_H

#include <stdbool.h>
#include <stddef.h>

#define BUNDLE_HEAD 4       /* bytes in front */
#define BUNDLE_PIECE_HEAD 4 /* … and in front of each message */

bool bundle_is(const void *data, size_t len);

/* Write the head at out; returns what is behind it. Then each message, where that was; its end is returned. */
void *bundle_begin(void *out);
void *bundle_put(void *out, const void *message, size_t len);

/* Of a bundle: the message behind *at (0 for the first), its length in *n; NULL: there is none, or it is not whole. */
void *bundle_next(void *data, size_t len, size_t *at, size_t *n);

#endif
