#include "tools/dust/http/util/endpoint.h"

#include <arpa/inet.h>
#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#define NAME_CHARACTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-._"
#define PORT_MAX 65535

/* Copies a URL's path without its last slash. Returns false if the text is not a path, or is too long. */
static bool take_path(const char *text, struct endpoint *out)
{
    size_t n = strspn(text, NAME_CHARACTERS "~%/");

    if (*text != '/' || text[n] != '\0' || n >= sizeof out->path) {
        return false;
    }
    memcpy(out->path, text, n - (text[n - 1] == '/'));
    return true;
}

/* Splits an address of the form [SCHEME://]HOST[:PORT] into its parts. With a scheme, a path may follow. */
bool endpoint_parse(const char *text, struct endpoint *out)
{
    bool bracketed;
    size_t n;

    *out = (struct endpoint){.port = -1};
    out->scheme = strncasecmp(text, "http://", 7) == 0 ? "http" : NULL;
    out->scheme = strncasecmp(text, "https://", 8) == 0 ? "https" : out->scheme;
    text += out->scheme != NULL ? strlen(out->scheme) + 3 : 0;

    /* An IPv6 address is in brackets, because its colons would be taken for the port's. */
    bracketed = *text == '[';
    text += bracketed;
    n = strspn(text, bracketed ? "0123456789abcdefABCDEF:." : NAME_CHARACTERS);
    if (n >= sizeof out->host || (bracketed && text[n] != ']')) {
        return false;
    }
    memcpy(out->host, text, n);
    text += n + bracketed;
    if (*text == ':') {
        n = strspn(++text, "0123456789");
        if (n == 0 || n > 5) {
            return false;
        }
        out->port = (int)strtol(text, NULL, 10);
        text += n;
    }
    return out->port <= PORT_MAX && (*text == '\0' || (out->scheme != NULL && take_path(text, out)));
}

void endpoint_format(const struct endpoint *e, char *out, size_t size)
{
    bool bracketed = strchr(e->host, ':') != NULL;
    char port[16] = "";

    if (e->port >= 0) {
        snprintf(port, sizeof port, ":%d", e->port);
    }
    snprintf(out, size, "%.5s%s%s%s%s%s%s", e->scheme != NULL ? e->scheme : "", e->scheme != NULL ? "://" : "",
        bracketed ? "[" : "", e->host, bracketed ? "]" : "", port, e->path);
}

bool endpoint_is_loopback(const struct endpoint *e)
{
    struct in6_addr v6;
    struct in_addr v4;

    if (inet_pton(AF_INET, e->host, &v4) == 1) {
        return ntohl(v4.s_addr) >> IN_CLASSA_NSHIFT == IN_LOOPBACKNET;
    }
    if (inet_pton(AF_INET6, e->host, &v6) == 1) {
        return IN6_IS_ADDR_LOOPBACK(&v6);
    }
    return strcasecmp(e->host, "localhost") == 0;
}

bool endpoint_is_wildcard(const struct endpoint *e)
{
    return e->host[0] == '\0' || strcmp(e->host, "0.0.0.0") == 0 || strcmp(e->host, "::") == 0;
}

size_t endpoint_of_database(const char *url, const char *database, char *out, size_t size)
{
    size_t n = (size_t)snprintf(out, size, "%s%s", url, *database != '\0' ? "/" : "");

    for (const unsigned char *p = (const unsigned char *)database; *p != '\0' && n < size; p++) {
        bool is_plain = *p < 0x80 && (isalnum(*p) || strchr("/-._~", *p) != NULL);

        n += (size_t)snprintf(out + n, size - n, is_plain ? "%c" : "%%%02X", *p);
    }
    return n < size ? n : size - 1;
}
