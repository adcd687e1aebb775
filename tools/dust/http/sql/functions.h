/* functions - which SQL functions the server's connections have.
 *
 * SQLite's authorizer does not see every call: it misses defaults, and constraints that are already in the schema. So
 * what a client must not reach is removed from the connection. */
#ifndef DUST_TOOLS_HTTP_FUNCTIONS_H
#define DUST_TOOLS_HTTP_FUNCTIONS_H

#include <sqlite3.h>
#include <stdbool.h>
#include <stddef.h>

/* Why a client may not call the function whose name is these `size` bytes, or NULL if it may. */
const char *function_refusal(const char *name, size_t size, bool may_write);

/* If SQLite's error message is about a function or a table that has been removed, why it was. Otherwise NULL. */
const char *function_refusal_behind(const char *message, bool may_write);

/* Removes every function that has a refusal, except the built-in load_extension(), which can only be turned off. No
 * statement may be running. Returns SQLite's code. */
int functions_remove_refused(sqlite3 *db, bool may_write);

/* Removes the variants of dust's functions that take any number of arguments and only show the right call. SQLite then
 * refuses a schema with such a call. Returns SQLite's code. */
int functions_remove_usage_variants(sqlite3 *db);

#endif
