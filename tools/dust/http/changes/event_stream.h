/* event_stream - the change feed as server-sent events. */
#ifndef DUST_TOOLS_HTTP_EVENT_STREAM_H
#define DUST_TOOLS_HTTP_EVENT_STREAM_H

#include "tools/dust/changes/feed/reader.h"
#include "tools/dust/http/core/request.h"

/* Replies with the events that `q` asks for, or with the reason why there can be none. */
void event_stream_reply(struct http_request *r, const struct feed_query *q);

#endif
