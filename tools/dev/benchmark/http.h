/* One connection of a client to dust's HTTP API.
 *
 * The data is two tables. Inserts go into `foo`. Reads take a key of `p`, which is filled
 * before. A connection is used by one thread at a time. */
#ifndef DUST_BENCHMARK_HTTP_H
#define DUST_BENCHMARK_HTTP_H

#include <stdbool.h>
#include <stdint.h>

#define TEXT_BYTES 20 /* in a row */
#define WHY_MAX 200   /* bytes of an error's text, with its zero */
#define MESSAGE_MAX 4096

struct conn {
    const char *target;
    int fd;
    char response[MESSAGE_MAX]; /* ends with a zero */
    char why[WHY_MAX];          /* why the last operation failed */
};

/* Connects to HOST:PORT. */
bool conn_open(struct conn *c, const char *target);

/* Inserts one row, and returns when it is durable. `unique` differs in each call of a run. */
bool conn_insert(struct conn *c, uint64_t unique);

/* A linearizable read of one row. */
bool conn_read(struct conn *c, uint64_t key);

#endif
