/* cluster - the routes that show and change the cluster. They use what this member knows, and call no other server. */
#ifndef DUST_TOOLS_HTTP_CLUSTER_H
#define DUST_TOOLS_HTTP_CLUSTER_H

#include "tools/dust/http/core/request.h"

#define MEMBER_STARTING "starting, or waiting to join its cluster"

/* ---- cluster.c ---- */

handler_fn cluster_nodes, cluster_readyz, cluster_leader;

/* Tells the other members this server's URL, or withdraws it if the server is stopping. The URL expires unless this is
 * called about once a second. Main thread only. */
void cluster_announce(struct server *server);

/* True only if another member leads and its URL is known. */
bool cluster_leader_url(struct server *server, char out[SERVER_URL_MAX]);

/* ---- cluster_change.c ---- */

handler_fn cluster_transfer; /* POST /leader */
handler_fn cluster_remove, cluster_snapshot, cluster_reap;

#endif
