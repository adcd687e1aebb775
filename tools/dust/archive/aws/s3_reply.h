/* s3_reply - reads the XML that S3 and STS send. It is not trusted. */
#ifndef DUST_TOOLS_ARCHIVE_S3_REPLY_H
#define DUST_TOOLS_ARCHIVE_S3_REPLY_H

#include "tools/dust/archive/util/buffer.h"

#define S3_KEY_MAX 1025 /* with the NUL */
#define S3_CODE_MAX 64
#define S3_PROBLEM_MAX 280

struct s3_reply {
    const char *at, *end;
};

/* The buffer has memory, even if it is empty. */
static inline struct s3_reply s3_reply_of(const struct buffer *body)
{
    return (struct s3_reply){(const char *)body->data, (const char *)body->data + body->len};
}

/* Finds the next element of this name, moves past it, and writes its text, which is cut if it does not fit. */
bool s3_reply_next(struct s3_reply *r, const char *element, char *out, size_t size);

/* The same, without moving. `out` is empty if there is no such element. */
bool s3_reply_find(struct s3_reply r, const char *element, char *out, size_t size);

/* Gives an error's code, and ", CODE: MESSAGE" or as much of that as there is, on one line. A message that quotes the
 * beginning of `secret`, which may be empty, is left out. */
void s3_reply_problem(struct s3_reply r, const char *secret, char code[S3_CODE_MAX], char problem[S3_PROBLEM_MAX]);

/* What a body says about a request, whatever the status is. */
enum s3_body {
    S3_BODY_PLAIN,       /* nothing, an object, or a result */
    S3_BODY_ERROR,       /* an error document */
    S3_BODY_CUT_LISTING, /* only where a listing was asked for, by s3_reply_is_cut_listing */
    S3_BODY_WEB_PAGE,
};

enum s3_body s3_reply_classify(struct s3_reply r);

/* Is it a listing, up to its end? */
bool s3_reply_is_listing(struct s3_reply r);

/* Could it be the beginning of one? */
bool s3_reply_is_cut_listing(struct s3_reply r);

#endif
