/* http_urls - where each member's HTTP server is. See http_urls.c. Event loop only, except where noted. */
#ifndef DUST_RAFT_MEMBERSHIP_HTTP_URLS_H
#define DUST_RAFT_MEMBERSHIP_HTTP_URLS_H

#include "raft/core/state.h"
#include "raft/net/http_url.h"

/* Allocate the state. NULL: out of memory. */
struct http_urls *http_urls_new(void);

/* Set or renew this member's URL, which has to be valid. An empty one withdraws it. Any thread. */
void http_urls_set_own(struct node *n, const char *url);

/* A member's URL; an empty string if it has none, or none is known. */
void http_urls_get(struct node *n, raft_id id, char out[HTTP_URL_MAX]);

/* Send this member's URL if that is due. Needs a running libraft instance. */
void http_urls_tick(struct node *n);

/* Handle an RPC_HTTP_URL. */
void http_urls_received(struct node *n, const struct wire_head *from, const struct note *note);

#endif
