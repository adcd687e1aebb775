/* functions - dust's SQL functions. */
#ifndef DUST_EXT_FUNCTIONS_H
#define DUST_EXT_FUNCTIONS_H

#include "ext/conn/conn.h"

/* Registers all of them on the connection. After a failure it can be called again. Returns a SQLite result code. */
int functions_register(struct conn *c);

#endif
