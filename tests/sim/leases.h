/* leases - each machine's own CLOCK_BOOTTIME, and which reads a read lease covers.
 *
 * That clock has an offset, and runs up to 3% faster or slower than the time by which the leader and the writers wait.
 * During some pauses it stops. A lease promises nothing just after such a pause, and that is the only exception. */
#ifndef DUST_SIM_LEASES_H
#define DUST_SIM_LEASES_H

#include <sqlite3.h>
#include <stdbool.h>
#include <stdint.h>

struct machine;

/* `m` may be NULL. */
uint64_t leases_clock_ns(const struct machine *m);

/* The longest that this much of the machine's time can have taken, up to now. */
uint64_t leases_real_ns(const struct machine *m, uint64_t ns);

/* Draws the clocks' speeds. */
void leases_vary(void);

/* The machine has been paused. */
void leases_paused(struct machine *m);

/* Has its clock stood still within the time of a lease? */
bool leases_clock_has_stopped(const struct machine *m);

/* The commit at this position of the history has returned. Checks that every holder has it. */
void leases_acked(uint64_t position);

/* A default read has ended. */
void leases_count_read(sqlite3 *db);

#endif
