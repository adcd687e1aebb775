#include "raft/util/address.h"

#include <arpa/inet.h>
#include <stdio.h>
#include <string.h>

#define QUOTE_MAX 80
#define LABEL_MAX 63
#define HOST_SIZE (ADDRESS_NAME_MAX + 2) /* a name may end with a dot */
#define NAME_TOO_LONG "the host is longer than 253 characters"

/* Make a user's text safe to show in a message: shorten it and replace control characters. */
static const char *quote(const char *text, char out[QUOTE_MAX])
{
    size_t n = 0;

    for (; text[n] != '\0' && n < QUOTE_MAX - 1; n++) {
        unsigned char c = (unsigned char)text[n];

        out[n] = (char)(c < 0x20 || c == 0x7f ? '?' : c);
    }
    if (text[n] != '\0') {
        memcpy(out + n - 3, "...", 3);
    }
    out[n] = '\0';
    return out;
}

static int bad_address(struct err *e, const char *text, const char *what)
{
    char shown[QUOTE_MAX];

    return err_set(e, DUST_MISUSE, "address '%s': %s; " ADDRESS_EXAMPLES, quote(text, shown), what);
}

/* Reads a decimal number from 0 to 65535. Unlike strtoul, it accepts no sign and no space. */
static bool parse_port(const char *text, uint16_t *port)
{
    unsigned v = 0;
    size_t n = strlen(text);

    if (n == 0 || n > 5) {
        return false;
    }
    for (size_t i = 0; i < n; i++) {
        if (text[i] < '0' || text[i] > '9') {
            return false;
        }
        v = v * 10 + (unsigned)(text[i] - '0');
    }
    *port = (uint16_t)v;
    return v <= 65535;
}

/* Why this host, in lower case, cannot be a name; NULL if it can. Underscores are allowed because compose uses them. */
static const char *name_fault(const char *host)
{
    size_t n = strlen(host);
    struct in_addr ip;

    if (strspn(host, "abcdefghijklmnopqrstuvwxyz0123456789-_.") != n) {
        return "a host name may contain only letters, digits, hyphens, underscores and dots";
    }
    /* The system's resolver would take 127.1 or 0x7f000001 for an IP address. */
    if ((strspn(host, "0123456789.") == n && strchr(host, '.') != NULL) || inet_aton(host, &ip) != 0) {
        return "the host is numeric, but not an IP address of four numbers from 0 to 255";
    }
    if (n - (host[n - 1] == '.') > ADDRESS_NAME_MAX) {
        return NAME_TOO_LONG;
    }
    for (const char *label = host; *label != '\0';) {
        size_t length = strcspn(label, ".");

        if (length == 0 || length > LABEL_MAX || label[0] == '-') {
            return "each part of a host name must have 1 to 63 characters, and must not start with a hyphen";
        }
        label += length + (label[length] == '.');
    }
    return NULL;
}

/* Copies the host without its brackets, and sets a->port. Returns what is wrong with the text, or NULL. */
static const char *split_address(const char *text, char host[HOST_SIZE], struct address *a)
{
    const char *first = text;
    const char *colon = strrchr(text, ':');
    const char *end = colon;
    bool has_valid_port;
    size_t length;

    if (a->is_v6) {
        first = text + 1;
        end = strchr(text, ']');
        if (end == NULL) {
            return "the closing bracket is missing";
        }
        colon = end + 1;
    }
    if (colon == NULL || *colon != ':') {
        return "there is no port directly after the host";
    }
    has_valid_port = parse_port(colon + 1, &a->port);
    if (!has_valid_port) {
        return "the port is not a number from 0 to 65535";
    }
    length = (size_t)(end - first);
    if (length == 0) {
        return "there is no host before the port";
    }
    if (!a->is_v6 && memchr(first, ':', length) != NULL) {
        return "an IPv6 address must be in brackets";
    }
    if (length >= HOST_SIZE) {
        return NAME_TOO_LONG;
    }
    memcpy(host, first, length);
    host[length] = '\0';
    return NULL;
}

static void make_lower_case(char *text)
{
    for (char *c = text; *c != '\0'; c++) {
        if (*c >= 'A' && *c <= 'Z') {
            *c = (char)(*c - 'A' + 'a');
        }
    }
}

static bool is_localhost(const char *host)
{
    return strcmp(host, "localhost") == 0 || strcmp(host, "localhost.") == 0;
}

/* Stores the host in *a, as an IP address or as a name. Returns what is wrong with it, or NULL. */
static const char *parse_host(const char *host, struct address *a)
{
    int family = a->is_v6 ? AF_INET6 : AF_INET;
    const char *fault;
    bool is_ip;

    if (!a->is_v6 && is_localhost(host)) {
        host = "127.0.0.1";
    }
    is_ip = inet_pton(family, host, a->ip) == 1;
    if (is_ip) {
        return NULL;
    }
    if (a->is_v6) {
        return "the text in brackets is not an IPv6 address";
    }
    fault = name_fault(host);
    if (fault != NULL) {
        return fault;
    }
    a->is_name = true;
    memcpy(a->text, host, strlen(host) + 1);
    return NULL;
}

/* Parses host:port into an address with a canonical text, so that addresses can be compared as strings. */
int address_parse(const char *text, struct address *out, struct err *e)
{
    struct address a = {.is_v6 = text[0] == '['};
    char host[HOST_SIZE];
    const char *fault = split_address(text, host, &a);

    if (fault != NULL) {
        return bad_address(e, text, fault);
    }
    make_lower_case(host);
    fault = parse_host(host, &a);
    if (fault != NULL) {
        return bad_address(e, text, fault);
    }
    address_set_text(&a);
    *out = a;
    return DUST_OK;
}

void address_set_text(struct address *a)
{
    char host[INET6_ADDRSTRLEN];

    if (a->is_name) {
        size_t n = strcspn(a->text, ":");

        snprintf(a->text + n, sizeof a->text - n, ":%u", a->port);
        return;
    }
    inet_ntop(a->is_v6 ? AF_INET6 : AF_INET, a->ip, host, sizeof host);
    snprintf(a->text, sizeof a->text, a->is_v6 ? "[%s]:%u" : "%s:%u", host, a->port);
}

bool address_is_name(const char *text)
{
    struct address a = {0};

    return address_parse(text, &a, NULL) == DUST_OK && a.is_name;
}

bool address_is_loopback(const struct address *a)
{
    static const uint8_t one[16] = {[15] = 1}, mapped[13] = {[10] = 0xff, [11] = 0xff, [12] = 127};

    if (!a->is_v6) {
        return a->ip[0] == 127;
    }
    return memcmp(a->ip, one, sizeof one) == 0 || memcmp(a->ip, mapped, sizeof mapped) == 0;
}

bool address_is_any(const struct address *a)
{
    static const uint8_t any[16], mapped[16] = {[10] = 0xff, [11] = 0xff};

    return !a->is_name &&
           (memcmp(a->ip, any, sizeof any) == 0 || (a->is_v6 && memcmp(a->ip, mapped, sizeof mapped) == 0));
}

bool address_is_canonical(const char *text, bool needs_port)
{
    struct address a = {0};

    return memchr(text, '\0', ADDRESS_TEXT_MAX) != NULL && address_parse(text, &a, NULL) == DUST_OK &&
           strcmp(a.text, text) == 0 && (a.port != 0 || !needs_port);
}
