/* A server, as one connection of a client sees it. worker.c is linked with one driver, http.c.
 *
 * The data is two tables. Inserts go into `foo`. Reads take a key of `p`, which is filled
 * before. A connection is used by one thread at a time. */
#ifndef DUST_BENCHMARK_DRIVER_H
#define DUST_BENCHMARK_DRIVER_H

#include <stdbool.h>
#include <stdint.h>

#define TEXT_BYTES 20 /* in a row */
#define WHY_MAX 200   /* bytes of an error's text, with its zero */

struct driver {
    /* A connection to HOST:PORT, or NULL with the reason in `why`. */
    void *(*open)(const char *target, char *why);
    /* Inserts one row, and returns when it is durable. `unique` differs in each call of a run. */
    bool (*insert)(void *conn, uint64_t unique);
    /* A linearizable read of one row. */
    bool (*read)(void *conn, uint64_t key);
    /* Why the last operation failed. */
    const char *(*error)(void *conn);
    void (*close)(void *conn);
    /* Runs a command of the driver's own and prints its result, or fails with the reason in `why`. May be NULL. */
    bool (*sql)(const char *target, const char *statement, char *why);
};

extern const struct driver driver;

#endif
