/* What http.c needs: a socket that never waits for longer than
 * TIMEOUT_S. */
#ifndef DUST_BENCHMARK_WIRE_H
#define DUST_BENCHMARK_WIRE_H

#include <stdbool.h>
#include <stddef.h>
#include <sys/types.h>

#define TIMEOUT_S 30

/* A socket to host:port, or -1. The functions here tell what failed in `why` (WHY_MAX bytes). */
int dial(const char *target, char *why);
bool send_all(int fd, const void *data, size_t len, char *why);
/* How many bytes came; -1 if none can. */
ssize_t receive(int fd, void *data, size_t room, char *why);

#endif
