/* client - the local user behind a connection to a server without a users file, and what the files let it do.
 *
 * | Who                                  | May                                                           |
 * | Root, and the server's own user      | Everything                                                    |
 * | The owner of the first database      | See what comes from all databases: recorded SQL, and the feed |
 * | Whoever may write the first database | Use the routes that name no database                          |
 * | Whoever may write a database         | Use the routes under its name                                 |
 *
 * The user is looked up once, when the connection is accepted. From then on, only the connection's thread uses this. */
#ifndef DUST_TOOLS_HTTP_CLIENT_H
#define DUST_TOOLS_HTTP_CLIENT_H

#include <sys/stat.h>

#include "tools/dust/http/core/server.h"
#include "tools/dust/http/util/local_user.h"
#include "tools/dust/http/util/socket_owner.h"

struct client {
    const struct server *server;
    struct local_user user; /* its id is OWNER_UNKNOWN if it cannot be told, and with a users file */
    bool may_do_everything;
    bool has_database;   /* it has been found to be a writer of one */
    struct stat written; /* that database's file, at that time */
};

/* For the listener's thread. Returns NULL if memory has run out. */
struct client *client_new(struct server *s, int socket, const struct sockaddr *address);
void client_free(struct client *c);

/* For the others, the server must be attached, unless the client may do everything. */

bool client_may_write(struct client *c, const char *database_path);

/* Does it own the first database, and may it write that? */
bool client_owns_member(struct client *c);

/* Is it worth looking for this database? If not, the client must not even learn whether it exists. */
bool client_may_ask_for(struct client *c, const char *name);

/* May it create or delete a file at this path, and create the directories that are missing? */
bool client_may_change_directory(struct client *c, const char *path);

#endif
