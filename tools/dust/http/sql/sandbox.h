/* sandbox - what SQL from an HTTP client may do: it reaches the database, but no other file and no setting of the
 * process. Its connection also lacks dust's administration (functions.h).
 *
 * It is SQLite's authorizer, so it sees every statement as it is compiled, also those of views, triggers and virtual
 * tables. It notes when a statement leaves something in the connection that the next request must not find. */
#ifndef DUST_TOOLS_HTTP_SANDBOX_H
#define DUST_TOOLS_HTTP_SANDBOX_H

#include <sqlite3.h>
#include <stdbool.h>

struct sandbox {
    sqlite3 *db;
    bool may_write;
    bool suspended;        /* the server is running a statement of its own */
    bool changed;          /* the connection must not be used for another request */
    const char *compiling; /* the client's SQL, while its first statement is being prepared */
    const char *refusal;   /* why the last statement was refused; for the owner to clear */
};

/* Guards the connection from now on. `box` must stay where it is. Returns SQLite's code. */
int sandbox_enter(struct sandbox *box, sqlite3 *db, bool may_write);

#endif
