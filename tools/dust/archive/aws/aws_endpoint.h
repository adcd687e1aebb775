/* aws_endpoint - where S3 and STS are, according to the settings. Nothing here makes a request. */
#ifndef DUST_TOOLS_ARCHIVE_AWS_ENDPOINT_H
#define DUST_TOOLS_ARCHIVE_AWS_ENDPOINT_H

#include "tools/dust/archive/aws/aws_config.h"

#define ENDPOINT_URL_MAX 1024

struct aws_endpoint {
    char origin[400];            /* the scheme, the host, and the port unless it is the scheme's own */
    char host[256];              /* without the brackets of an IPv6 address */
    char path[ENDPOINT_URL_MAX]; /* the rest of the URL; S3's has no slash at its end */
    bool is_https, is_address, is_loopback;
    bool avoids_proxy;
    char region[64];          /* for signatures */
    char ca_bundle[PATH_MAX]; /* empty: the system's certificates */
};

/* Sets all but the region and the certificates. Returns false unless the URL is http[s]://HOST[:PORT][/...]. */
bool aws_endpoint_parse(struct aws_endpoint *p, const char *url);

/* The value of the Host header. */
const char *aws_endpoint_authority(const struct aws_endpoint *p);

/* The same as aws_endpoint_parse for a service, with its certificates and without a slash at the end. `setting` is the
 * name for the error. These three return DUST_MISUSE. */
int aws_endpoint_of_url(
    const struct aws_config *c, const char *url, const char *setting, struct aws_endpoint *p, struct err *e);

/* `url` and `style` are the parameters endpoint and addressing_style of an s3:// URL, or empty. */
int aws_endpoint_of_bucket(const struct aws_config *c, const char *bucket, const char *url, const char *style,
    struct aws_endpoint *p, struct err *e);

int aws_endpoint_of_sts(const struct aws_config *c, struct aws_endpoint *p, struct err *e);

#endif
