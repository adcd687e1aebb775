/* s3_request - one signed request to an S3 server, through libcurl. A client keeps its connection open. */
#ifndef DUST_TOOLS_ARCHIVE_S3_REQUEST_H
#define DUST_TOOLS_ARCHIVE_S3_REQUEST_H

#include <curl/curl.h>

#include "tools/archive/s3_settings.h"
#include "tools/archive/target.h"

struct s3_client {
    struct target target;
    struct s3_settings settings;
    CURLM *multi; /* NULL until the first request */
    CURL *curl;
    struct buffer reply;   /* the body of the last reply that was not an object */
    bool lacks_conditions; /* the server does not implement If-None-Match */
};

struct s3_request {
    const char *method;
    const char *name;          /* of an object, after the prefix; NULL for the bucket */
    const char *query;         /* sorted and encoded, or NULL */
    const struct buffer *body; /* for PUT */
    bool only_if_new;
    struct buffer *object; /* for GET: receives up to `limit` bytes */
    size_t limit;
    long status; /* the result */
};

/* DUST_OK if the server has answered, whatever the status is. */
int s3_send(struct s3_client *c, struct s3_request *r, struct err *e);

/* Describes a status that the caller did not expect. Returns the code. */
int s3_failure(struct s3_client *c, const struct s3_request *r, struct err *e);

/* Appends text to a URL, encoded as a signature needs it. Returns false if memory runs out. */
bool s3_encode(struct buffer *url, const char *text, bool keep_slashes);

void s3_disconnect(struct s3_client *c);

#endif
