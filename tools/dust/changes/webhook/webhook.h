/* webhook - the thread that posts a member's change feed to a URL, while the member is the cluster's one sender. */
#ifndef DUST_TOOLS_CHANGES_WEBHOOK_WEBHOOK_H
#define DUST_TOOLS_CHANGES_WEBHOOK_WEBHOOK_H

#include "tools/dust/archive/aws/http_client.h"
#include "tools/dust/changes/format/cursor.h"

/* It is copied. Everything that it points to must stay valid until the webhook has stopped. */
struct webhook_options {
    const char *path; /* of the member's first database, absolute; the member is open */
    const char *url;  /* it may hold a secret */
    const char *origin;
    const struct http_client_functions *http;
    void (*log)(const char *line); /* any thread */
    struct feed_cursor start;      /* from feed_start */
};

struct webhook;

/* A transaction after options->start is sent, or the receiver is told of a gap. */
int webhook_start(const struct webhook_options *options, struct webhook **out, struct err *e);

/* The last transactions get about half a second. Call it before the feed stops. */
void webhook_stop(struct webhook *w);

#endif
