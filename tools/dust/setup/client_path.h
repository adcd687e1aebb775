/* client_path - tries the addresses of --address as a client would, for the rehearsal. Main thread only. */
#ifndef DUST_TOOLS_SETUP_CLIENT_PATH_H
#define DUST_TOOLS_SETUP_CLIENT_PATH_H

#include "tools/dust/common/open_files.h"
#include "tools/dust/common/selection.h"

/* It begins as zeros. */
struct client_path {
    struct selection addresses;
    char ports[SELECTION_MAX][PORTS_TEXT_SIZE]; /* that have accepted a connection at each, before the first move */
};

/* Takes the addresses from a file of flags, and finds which of the application's TCP ports accept connections at them. */
void client_path_find(struct client_path *path, const char *flags_path, const char *ports);

/* Says what does not answer now, or returns NULL. An address without such a port only has to be some host's. */
const char *client_path_lacks(const struct client_path *path);

/* Says what has been tried. */
void client_path_print(const struct client_path *path);

#endif
