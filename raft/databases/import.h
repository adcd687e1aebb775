/* import - gives a database of the catalog its first version, from the file at its path. See import.c. SQL threads. */
#ifndef DUST_RAFT_DATABASES_IMPORT_H
#define DUST_RAFT_DATABASES_IMPORT_H

#include "raft/databases/requests.h"

struct node;

struct import_hook {
    uint32_t (*page_size)(void *ctx); /* of a new database */
    /* Makes the plain file at this path fit to be imported: it gets a first page, and leaves WAL mode. */
    int (*prepare)(void *ctx, const char *path, struct err *e);
    void *ctx;
    /* May this member give the database its first content? It may set *token. NULL: it always may. */
    int (*check)(const char *first, const char *path, uint64_t *token, struct err *e);
    uint64_t token; /* of a named lock that has to be held when the name is created; 0: none */
};

/* Returns DUST_OK when the row has content, which may be another member's, or is dropped. *status says which.
 * DUST_AGAIN: another thread is importing it. */
int import_run(
    struct node *n, const struct import_hook *hook, uint32_t timeout_ms, struct row_status *status, struct err *e);

/* Waits for as long as another thread has reserved the database's files. An import ends when it makes no progress. */
int import_await(struct node *n, uint64_t id, struct err *e);

/* A reservation (ROW_IMPORTING) has a token of its own. Ending one that was not granted has no effect. */
uint64_t import_new_token(void);
void import_unreserve(struct node *n, uint64_t id, uint64_t token);

#endif
