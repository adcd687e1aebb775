/* gzip - compresses a backup as it is sent, and unpacks an upload. */
#ifndef DUST_TOOLS_HTTP_GZIP_H
#define DUST_TOOLS_HTTP_GZIP_H

#include "tools/dust/http/core/reply.h"

#define GZIP_MAGIC "\x1f\x8b"

/* Replaces the stream by one that gives its bytes as a gzip file. Returns false, and changes nothing, without memory.
 */
bool gzip_stream(struct stream *stream);

/* Replaces the request's body by what it unpacks to. Replies with an error and returns false if the body is damaged,
 * or unpacks to more than `limit` bytes. */
bool gzip_unpack_body(struct http_request *r, uint64_t limit);

#endif
