/* tenants - with --databases, clients that create, import, write, read, replace, rename and drop added databases. The
 * checks are in tenants_history.h. */
#ifndef DUST_TESTS_SIM_TENANTS_H
#define DUST_TESTS_SIM_TENANTS_H

#include <stdbool.h>

struct machine;

extern bool tenants_are_used;

/* Draws this seed's habits. */
void tenants_vary(void);

/* Starts the clients of a machine whose member is up. */
void tenants_spawn(struct machine *m);

/* The file of an added database decays, or is deleted. */
void tenants_damage(struct machine *m);

/* After the faults: every member has to write to and read every database, and their files have to be equal. For a task of
 * no machine. */
void tenants_check_end(void);

#endif
