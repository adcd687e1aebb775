#include "tools/dust/archive/aws/aws_endpoint.h"

#include <arpa/inet.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "vfs/util/text_match.h"

#define DIGITS "0123456789"
#define LOWER_CASE "abcdefghijklmnopqrstuvwxyz"
#define NAME_CHARACTERS LOWER_CASE "ABCDEFGHIJKLMNOPQRSTUVWXYZ" DIGITS ".-_"

/* What the settings say about one service. */
struct service {
    const char *url, *url_setting; /* NULL: Amazon's */
    const char *region;
    bool is_fips, is_dualstack;
};

static bool consists_of(const char *text, const char *characters)
{
    return text[0] != '\0' && text[strspn(text, characters)] == '\0';
}

/* ---- URLs ---- */

/* Notes whether the host is an IP address, and whether it is this machine. Returns false if it is malformed. */
static bool classify_host(struct aws_endpoint *p, bool has_brackets)
{
    const char *last_label = strrchr(p->host, '.');
    struct in6_addr v6;
    struct in_addr v4;

    if (has_brackets) {
        p->is_address = inet_pton(AF_INET6, p->host, &v6) == 1;
        p->is_loopback = p->is_address && IN6_IS_ADDR_LOOPBACK(&v6);
        return p->is_address;
    }
    p->is_address = inet_pton(AF_INET, p->host, &v4) == 1;
    p->is_loopback = p->is_address ? ntohl(v4.s_addr) >> 24 == 127
                                   : strcasecmp(last_label != NULL ? last_label + 1 : p->host, "localhost") == 0;
    return consists_of(p->host, NAME_CHARACTERS);
}

/* Splits and checks the URL of an endpoint, giving its host, its origin and its path. */
bool aws_endpoint_parse(struct aws_endpoint *p, const char *url)
{
    const char *host, *rest;
    long usual_port, port;
    bool has_brackets;
    size_t len;
    int n;

    p->is_https = has_prefix_any_case(url, "https://");
    if (!p->is_https && !has_prefix_any_case(url, "http://")) {
        return false;
    }
    port = usual_port = p->is_https ? 443 : 80;

    /* An IPv6 address is in brackets, because it has colons of its own. */
    host = strchr(url, ':') + strlen("://");
    has_brackets = host[0] == '[';
    len = has_brackets ? strcspn(host + 1, "]") : strcspn(host, ":/");
    if (len >= sizeof p->host || (has_brackets && host[1 + len] != ']')) {
        return false;
    }
    snprintf(p->host, sizeof p->host, "%.*s", (int)len, host + has_brackets);
    len += has_brackets ? 2 : 0;
    rest = host + len;
    if (rest[0] == ':') {
        port = strspn(rest + 1, DIGITS) != 0 ? strtol(rest + 1, NULL, 10) : 0;
        rest += 1 + strspn(rest + 1, DIGITS);
    }
    if (!classify_host(p, has_brackets) || port < 1 || port > 65535 || (rest[0] != '\0' && rest[0] != '/') ||
        strpbrk(rest, "# \t\r\n") != NULL || strlen(rest) >= sizeof p->path) {
        return false;
    }

    /* The origin is also the source of the Host header, which leaves out the scheme's usual port. */
    n = snprintf(p->origin, sizeof p->origin, "%s://%.*s", p->is_https ? "https" : "http", (int)len, host);
    if (port != usual_port) {
        snprintf(p->origin + n, sizeof p->origin - (size_t)n, ":%ld", port);
    }
    snprintf(p->path, sizeof p->path, "%s", rest);
    p->avoids_proxy = p->is_loopback;
    return true;
}

const char *aws_endpoint_authority(const struct aws_endpoint *p)
{
    return p->origin + strlen(p->is_https ? "https://" : "http://");
}

int aws_endpoint_of_url(
    const struct aws_config *c, const char *url, const char *setting, struct aws_endpoint *p, struct err *e)
{
    const char *certificates = aws_setting(c, "AWS_CA_BUNDLE", "ca_bundle");

    if (strpbrk(url, "@?") != NULL || !aws_endpoint_parse(p, url)) { /* not repeated, because it may hold a secret */
        return err_set(e, DUST_MISUSE, "%s must be http://HOST[:PORT] or https://HOST[:PORT]", setting);
    }
    for (size_t n = strlen(p->path); n > 0 && p->path[n - 1] == '/'; n--) {
        p->path[n - 1] = '\0';
    }
    aws_path(c, certificates != NULL ? certificates : "", p->ca_bundle);
    return DUST_OK;
}

/* ---- the settings of a service ---- */

static void offer_url(struct service *s, const char *url, const char *setting)
{
    if (s->url == NULL && url != NULL) {
        s->url = url;
        s->url_setting = setting;
    }
}

/* Sets the service's URL from the most specific setting that names one, if there is any. `variable` and `key` are the
 * service's own. */
static int find_url(const struct aws_config *c, const char *variable, const char *key, struct service *s, struct err *e)
{
    const char *services = aws_setting(c, NULL, "services");
    bool is_ignored = false;
    int rv = aws_flag(c, "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS", "ignore_configured_endpoint_urls", &is_ignored, e);

    if (rv != DUST_OK || is_ignored) {
        return rv;
    }

    /* The first offer wins: the variables, then the services section, then the profile. */
    offer_url(s, aws_variable(c, variable), variable);
    offer_url(s, aws_variable(c, "AWS_ENDPOINT_URL"), "AWS_ENDPOINT_URL");
    if (s->url == NULL && services != NULL) {
        if (aws_section_value(c, "services", services, NULL) == NULL) {
            return err_set(e, DUST_MISUSE,
                "the AWS profile \"%.100s\" refers to [services %.100s], which is missing. Add that section to the "
                "config file",
                c->profile, services);
        }
        offer_url(s, aws_section_value(c, "services", services, key), "endpoint_url in the AWS services section");
    }
    offer_url(s, aws_setting(c, NULL, key), "endpoint_url in the AWS profile");
    if (has_prefix_any_case(key, "s3.")) { /* the AWS command has a second name for S3 */
        offer_url(s, aws_setting(c, NULL, "s3api.endpoint_url"), "endpoint_url in the AWS profile");
    }
    offer_url(s, aws_setting(c, NULL, "endpoint_url"), "endpoint_url in the AWS profile");
    return DUST_OK;
}

/* Reads a service's URL, unless it has one already, its region, and the flags that choose among Amazon's endpoints. */
static int read_service(
    const struct aws_config *c, const char *variable, const char *key, struct service *s, struct err *e)
{
    int rv = s->url == NULL ? find_url(c, variable, key, s, e) : DUST_OK;

    s->region = c->choice.region[0] != '\0' ? c->choice.region : aws_variable(c, "AWS_REGION");
    if (s->region == NULL) {
        s->region = aws_setting(c, "AWS_DEFAULT_REGION", "region");
    }
    if (s->region == NULL) {
        s->region = "us-east-1";
    }

    /* The region can become part of a host name, so its characters are checked. */
    if (rv == DUST_OK && (!consists_of(s->region, NAME_CHARACTERS) || strlen(s->region) >= sizeof c->choice.region)) {
        return err_set(e, DUST_MISUSE, "\"%.100s\" is not the name of a region, such as us-east-1", s->region);
    }
    if (rv == DUST_OK && s->url == NULL) {
        rv = aws_flag(c, "AWS_USE_FIPS_ENDPOINT", "use_fips_endpoint", &s->is_fips, e);
        if (rv == DUST_OK) {
            rv = aws_flag(c, "AWS_USE_DUALSTACK_ENDPOINT", "use_dualstack_endpoint", &s->is_dualstack, e);
        }
    }
    return rv;
}

static const char *domain_of(const char *region)
{
    return has_prefix_any_case(region, "cn-") ? "amazonaws.com.cn" : "amazonaws.com";
}

/* ---- S3 ---- */

/* Makes the URL of Amazon's own S3 endpoint for the region and the flags. */
static int amazon_s3(
    const struct aws_config *c, struct service *s, char url[ENDPOINT_URL_MAX], bool *is_accelerated, struct err *e)
{
    int rv = aws_flag(c, NULL, "s3.use_accelerate_endpoint", is_accelerated, e);
    const char *dualstack;

    if (rv == DUST_OK) {
        rv = aws_flag(c, NULL, "s3.use_dualstack_endpoint", &s->is_dualstack, e);
    }
    dualstack = s->is_dualstack ? ".dualstack" : "";
    if (*is_accelerated) {
        snprintf(url, ENDPOINT_URL_MAX, "https://s3-accelerate%s.%s", dualstack, domain_of(s->region));
    } else {
        snprintf(url, ENDPOINT_URL_MAX, "https://s3%s%s.%s.%s", s->is_fips ? "-fips" : "", dualstack, s->region,
            domain_of(s->region));
    }
    return rv;
}

static int add_bucket(struct aws_endpoint *p, const char *bucket, bool in_host, struct err *e)
{
    char url[3 * ENDPOINT_URL_MAX];

    if (in_host) {
        snprintf(url, sizeof url, "%s://%s.%s%s", p->is_https ? "https" : "http", bucket, aws_endpoint_authority(p),
            p->path);
    } else {
        snprintf(url, sizeof url, "%s%s/%s", p->origin, p->path, bucket);
    }
    return aws_endpoint_parse(p, url) ? DUST_OK
                                      : err_set(e, DUST_MISUSE, "the S3 endpoint is too long. Use a shorter one");
}

/* Finds the S3 server: the one that the settings name, or else Amazon's. The endpoint does not include the bucket
 * yet. */
static int find_s3_endpoint(
    const struct aws_config *c, struct service *s, bool *is_accelerated, struct aws_endpoint *p, struct err *e)
{
    char amazon[ENDPOINT_URL_MAX];
    int rv = read_service(c, "AWS_ENDPOINT_URL_S3", "s3.endpoint_url", s, e);

    if (rv != DUST_OK) {
        return rv;
    }
    if (s->url != NULL) {
        return aws_endpoint_of_url(c, s->url, s->url_setting, p, e);
    }
    rv = amazon_s3(c, s, amazon, is_accelerated, e);
    if (rv != DUST_OK) {
        return rv;
    }
    return aws_endpoint_of_url(c, amazon, s->url_setting, p, e);
}

/* Returns the addressing style that the URL gives, or else the profile's, or else "auto". */
static const char *choose_style(const struct aws_config *c, const char *style_in_url)
{
    const char *style;

    if (style_in_url[0] != '\0') {
        return style_in_url;
    }
    style = aws_setting(c, NULL, "s3.addressing_style");
    if (style == NULL) {
        style = aws_setting(c, NULL, "addressing_style");
    }
    if (style == NULL) {
        style = "auto";
    }
    return style;
}

static bool is_known_style(const char *style)
{
    return strcmp(style, "auto") == 0 || strcmp(style, "path") == 0 || strcmp(style, "virtual") == 0;
}

/* Decides whether the bucket goes into the host name, rather than into the path. */
static bool is_bucket_in_host(
    const struct service *s, const struct aws_endpoint *p, const char *bucket, const char *style)
{
    bool is_amazon = s->url == NULL;

    if (p->is_address) {
        return false;
    }
    if (is_amazon) {
        /* Amazon's certificates do not cover a bucket with a dot in its name. */
        return consists_of(bucket, LOWER_CASE DIGITS "-") && strcmp(style, "path") != 0;
    }

    /* Another server need not have a host name for each bucket, so that style is used only on request. */
    return consists_of(bucket, LOWER_CASE DIGITS "-.") && strcmp(style, "virtual") == 0;
}

/* Finds the S3 server for a bucket, and puts the bucket's name into the host name or into the path. */
int aws_endpoint_of_bucket(const struct aws_config *c, const char *bucket, const char *url, const char *style,
    struct aws_endpoint *p, struct err *e)
{
    struct service s = {.url_setting = "the endpoint in an s3:// URL"};
    bool url_wants_host = strcmp(style, "virtual") == 0;
    bool is_accelerated = false;
    bool in_host, can_accelerate;
    int rv;

    if (url[0] != '\0') {
        s.url = url;
    }
    rv = find_s3_endpoint(c, &s, &is_accelerated, p, e);
    if (rv != DUST_OK) {
        return rv;
    }
    snprintf(p->region, sizeof p->region, "%s", s.region);
    style = choose_style(c, style);
    if (!is_known_style(style)) {
        return err_set(e, DUST_MISUSE, "addressing_style must be auto, path or virtual");
    }

    /* A style from the profile yields where it cannot work. One that this URL asks for is an error there. */
    in_host = is_bucket_in_host(&s, p, bucket, style);
    if (url_wants_host && !in_host) {
        return err_set(e, DUST_MISUSE,
            "the bucket %.100s cannot be part of a host name at %.200s. Remove addressing_style=virtual from the URL",
            bucket, p->origin);
    }
    can_accelerate = !s.is_fips && in_host;
    if (is_accelerated && !can_accelerate) {
        return err_set(e, DUST_MISUSE,
            "use_accelerate_endpoint does not work with use_fips_endpoint, with addressing_style = path, or with a dot "
            "in the bucket's name. Remove it from the AWS profile \"%.100s\"",
            c->profile);
    }
    return add_bucket(p, bucket, in_host, e);
}

/* ---- STS ---- */

/* Finds the STS server: the one that the settings name, or else Amazon's for the region. */
int aws_endpoint_of_sts(const struct aws_config *c, struct aws_endpoint *p, struct err *e)
{
    const char *kind = aws_setting(c, "AWS_STS_REGIONAL_ENDPOINTS", "sts_regional_endpoints");
    struct service s = {.url = NULL};
    char amazon[ENDPOINT_URL_MAX];
    bool is_china, is_government;
    int rv = read_service(c, "AWS_ENDPOINT_URL_STS", "sts.endpoint_url", &s, e);

    if (rv != DUST_OK) {
        return rv;
    }
    is_china = has_prefix_any_case(s.region, "cn-");
    is_government = has_prefix_any_case(s.region, "us-gov-"); /* its usual endpoint is the one for FIPS */
    if (s.is_dualstack) {
        snprintf(amazon, sizeof amazon, "https://sts%s.%s.%s", s.is_fips ? "-fips" : "", s.region,
            is_china ? "api.amazonwebservices.com.cn" : "api.aws");
    } else if (s.url == NULL && kind != NULL && strcmp(kind, "legacy") == 0 && !s.is_fips && !is_china &&
               /* The legacy setting chooses the global endpoint, whose requests are signed for us-east-1. */
               !is_government) {
        snprintf(amazon, sizeof amazon, "https://sts.amazonaws.com");
        s.region = "us-east-1";
    } else {
        snprintf(amazon, sizeof amazon, "https://sts%s.%s.%s", s.is_fips && !is_government ? "-fips" : "", s.region,
            domain_of(s.region));
    }
    snprintf(p->region, sizeof p->region, "%s", s.region);
    return aws_endpoint_of_url(c, s.url != NULL ? s.url : amazon, s.url_setting, p, e);
}
