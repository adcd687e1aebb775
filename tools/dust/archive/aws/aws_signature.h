/* aws_signature - Signature Version 4. libcurl can sign too, but versions before 7.87 do it wrongly for uploads, and
 * 8.14 for a "+" in a name. */
#ifndef DUST_TOOLS_ARCHIVE_AWS_SIGNATURE_H
#define DUST_TOOLS_ARCHIVE_AWS_SIGNATURE_H

#include "tools/dust/archive/aws/exchange.h"

#define CREDENTIAL_KEY_MAX 512
#define CREDENTIAL_TOKEN_MAX 8192

struct credentials {
    char access_key[CREDENTIAL_KEY_MAX], secret_key[CREDENTIAL_KEY_MAX];
    char token[CREDENTIAL_TOKEN_MAX]; /* may be empty */
    uint64_t expires_us;              /* 0: never */
    char origin[200];                 /* for messages, after "from" */
    bool can_change;                  /* the origin may have others later */
};

/* Signs the request with all its headers, and runs it. `service` is "s3" or "sts". The result is exchange_run's. */
int exchange_run_signed(
    struct web_client *c, struct exchange *x, const struct credentials *keys, const char *service, struct err *e);

#endif
