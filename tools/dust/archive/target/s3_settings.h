/* s3_settings - where an s3:// URL leads, from the URL, the AWS_ variables and AWS's files. */
#ifndef DUST_TOOLS_ARCHIVE_S3_SETTINGS_H
#define DUST_TOOLS_ARCHIVE_S3_SETTINGS_H

#include "tools/dust/archive/aws/aws_endpoint.h"

#define S3_TEXT_MAX 512

struct s3_settings {
    /* From the URL. */
    char bucket[256];
    char prefix[S3_TEXT_MAX]; /* empty, or with a slash at its end */
    char endpoint_url[S3_TEXT_MAX], addressing_style[16];
    struct aws_choice choice;

    struct aws_endpoint endpoint; /* of the bucket */
};

/* DUST_MISUSE. */
int s3_settings_read(const char *url, struct s3_settings *s, struct err *e);

/* Works out the endpoint again, from the files as they are now. DUST_MISUSE. */
int s3_settings_locate(struct s3_settings *s, struct err *e);

#endif
