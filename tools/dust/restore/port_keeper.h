/* port_keeper - accepts and closes connections at a member's address while its database is being restored, so that a
 * liveness probe does not kill the process. For one thread at a time. */
#ifndef DUST_TOOLS_PORT_KEEPER_H
#define DUST_TOOLS_PORT_KEEPER_H

#include <stdbool.h>

/* `bind` may be NULL. An address that cannot be used is left for the member to report. */
void port_keeper_start(const char *bind);

/* Each connection gets this text first. It has to stay valid. */
void port_keeper_set_greeting(const char *text);

/* Frees the address. */
void port_keeper_stop(void);

#endif
