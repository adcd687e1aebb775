/* s3_request - one signed request to an S3 server. */
#ifndef DUST_TOOLS_ARCHIVE_S3_REQUEST_H
#define DUST_TOOLS_ARCHIVE_S3_REQUEST_H

#include "tools/dust/archive/aws/credential_cache.h"
#include "tools/dust/archive/aws/s3_reply.h"
#include "tools/dust/archive/target/s3_settings.h"
#include "tools/dust/archive/target/target.h"

struct s3_client {
    struct target target;
    struct s3_settings settings;
    struct credential_cache *cache;
    struct credentials keys; /* of the last request */
    struct web_client web;
    bool is_located;       /* the endpoint is final */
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
    long status;        /* the result, */
    enum s3_body reply; /* and what the body says if that is 2xx */
};

/* A server may send its status before it knows the outcome, so the body has to agree. */
static inline bool s3_has_succeeded(const struct s3_request *r)
{
    return r->status / 100 == 2 && r->reply == S3_BODY_PLAIN;
}

/* DUST_OK if the server has answered, whatever the status is. A refused request is repeated if there are new
 * credentials. DUST_MISUSE if there are none. */
int s3_send(struct s3_client *c, struct s3_request *r, struct err *e);

/* Is this the code of the error in the last reply? */
bool s3_error_is(const struct s3_client *c, const char *code);

/* Describes a reply that the caller did not expect. Returns the code. */
int s3_failure(const struct s3_client *c, const struct s3_request *r, struct err *e);

#endif
