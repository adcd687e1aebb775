/* s3_settings - where an s3:// URL leads and who signs the requests, from the URL, the AWS_ variables and AWS's files.
 */
#ifndef DUST_TOOLS_ARCHIVE_S3_SETTINGS_H
#define DUST_TOOLS_ARCHIVE_S3_SETTINGS_H

#include <stdbool.h>

#include "vfs/util/err.h"

#define S3_TEXT_MAX 512
#define S3_TOKEN_MAX 8192

struct s3_settings {
    char bucket[256];
    char prefix[S3_TEXT_MAX];   /* empty, or with a slash at its end */
    char base[2 * S3_TEXT_MAX]; /* the bucket's URL, without a slash at its end */
    char region[64], profile[128];
    bool is_loopback;
    bool profile_in_url;
    char access_key[S3_TEXT_MAX], secret_key[S3_TEXT_MAX], token[S3_TOKEN_MAX];
};

/* DUST_MISUSE. */
int s3_settings_read(const char *url, struct s3_settings *s, struct err *e);

/* Reads the credentials again, in case their file has been renewed. */
void s3_settings_refresh(struct s3_settings *s);

#endif
