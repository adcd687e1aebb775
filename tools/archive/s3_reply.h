/* s3_reply - reads the two XML documents that an S3 server sends: a listing and an error. They are not trusted. */
#ifndef DUST_TOOLS_ARCHIVE_S3_REPLY_H
#define DUST_TOOLS_ARCHIVE_S3_REPLY_H

#include <stdbool.h>
#include <stddef.h>

#define S3_KEY_MAX 1025 /* with the NUL */

struct s3_reply {
    const char *at, *end;
};

/* Finds the next element of this name, moves past it, and writes its text, which is cut if it does not fit. */
bool s3_reply_next(struct s3_reply *r, const char *element, char *out, size_t size);

/* The same, without moving. `out` is empty if there is no such element. */
bool s3_reply_find(struct s3_reply r, const char *element, char *out, size_t size);

/* Is it a listing, up to its end? */
bool s3_reply_is_listing(struct s3_reply r);

#endif
