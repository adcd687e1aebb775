#include "tools/dust/http_flags.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "tools/common/complain.h"

#define AT(field) offsetof(struct http_options, field)
#define NAME_MAX_BYTES 40
#define NAME_COLUMNS 22

enum kind { TEXT, SWITCH, NUMBER, SIZE };

struct http_flag {
    const char *name, *argument;
    enum kind kind;
    size_t offset;
    const char *initial;
    uint64_t min, max;
    const char *help;
};

static const struct http_flag flags[] = {
    {"--http", "HOST:PORT", TEXT, AT(listen), NULL, 0, 0, "serve rqlite's HTTP API, /metrics and the console here"},
    {"--http-advertise", "HOST:PORT", TEXT, AT(advertise), NULL, 0, 0, "address or URL that HTTP clients connect to"},
    {"--auth", "FILE", TEXT, AT(auth), NULL, 0, 0, "users file for HTTP; required except on loopback"},
    {"--http-cert", "FILE", TEXT, AT(cert), NULL, 0, 0, "certificate for HTTPS, in PEM format"},
    {"--http-key", "FILE", TEXT, AT(key), NULL, 0, 0, "its private key"},
    {"--http-allow-origin", "ORIGIN,...", TEXT, AT(allow_origin), NULL, 0, 0, "web sites that may use the API"},
    {"--http-foreign-keys", NULL, SWITCH, AT(foreign_keys), NULL, 0, 0, "enforce foreign keys in SQL from HTTP"},
    {"--http-max-body", "SIZE", SIZE, AT(max_body), "16M", 1, (uint64_t)1 << 30, "largest request body"},
    {"--http-max-load", "SIZE", SIZE, AT(max_load), "64G", 1, (uint64_t)1 << 50, "largest body for /db/load and /boot"},
    {"--http-max-header", "SIZE", SIZE, AT(max_header), "128K", 4096, 16 << 20, "room for the URL and the headers"},
    {"--http-max-depth", "N", NUMBER, AT(max_depth), "16", 1, 1000, "deepest nesting of JSON"},
    {"--http-max-connections", "N", NUMBER, AT(max_connections), "2048", 1, 100000, "most connections at a time"},
    {"--http-statement-timeout", "MS", NUMBER, AT(statement_ms), "60000", 1, 2147483647, "longest statement"},
    {"--http-idle-timeout", "MS", NUMBER, AT(idle_ms), "300000", 1000, 2147483647, "longest silence of a client"},
};
#define N_FLAGS (sizeof flags / sizeof flags[0])

static const char *given[N_FLAGS];

const struct http_flag *http_flags_find(const char *name, size_t n)
{
    for (const struct http_flag *flag = flags; flag < flags + N_FLAGS; flag++) {
        if (strlen(flag->name) == n && memcmp(flag->name, name, n) == 0) {
            return flag;
        }
    }
    return NULL;
}

const char *http_flags_argument(const struct http_flag *flag)
{
    return flag->argument;
}

void http_flags_set(const struct http_flag *flag, const char *value)
{
    given[flag - flags] = value;
}

/* --http-max-body becomes DUST_HTTP_MAX_BODY. */
static void variable_of(const struct http_flag *flag, char out[NAME_MAX_BYTES])
{
    snprintf(out, NAME_MAX_BYTES, "DUST%s", flag->name + 1);
    for (char *c = out; *c != '\0'; c++) {
        *c = (char)(*c == '-' ? '_' : *c >= 'a' && *c <= 'z' ? *c - 'a' + 'A' : *c);
    }
}

/* K, M and G count in powers of 1,024, with or without "B" or "iB" after them. */
static bool parse_number(const struct http_flag *flag, const char *text, uint64_t *out)
{
    static const char units[] = "KMGkmg";
    const char *unit;
    unsigned shift = 0;
    char *end;

    errno = 0;
    *out = strtoull(text, &end, 10);
    if (*text < '0' || *text > '9' || errno != 0) {
        return false;
    }
    unit = flag->kind == SIZE && *end != '\0' ? strchr(units, *end) : NULL;
    if (unit != NULL) {
        shift = 10 * (unsigned)((unit - units) % 3 + 1);
        end++;
        end += strcasecmp(end, "B") == 0 || strcasecmp(end, "iB") == 0 ? strlen(end) : 0;
    }
    if (*end != '\0' || *out > flag->max >> shift) {
        return false;
    }
    *out <<= shift;
    return *out >= flag->min;
}

static bool parse_switch(const char *text, bool *out)
{
    static const char *const words[] = {"0", "1", "false", "true", "no", "yes", "off", "on"};

    for (size_t i = 0; i < sizeof words / sizeof words[0]; i++) {
        if (strcasecmp(text, words[i]) == 0) {
            *out = i % 2 == 1;
            return true;
        }
    }
    return false;
}

static int parse(const struct http_flag *flag, const char *name, const char *text, struct http_options *o)
{
    void *field = (char *)o + flag->offset;

    if (flag->kind == TEXT && *text == '\0') {
        return complain(EXIT_USAGE, "the value of %s is empty: use %s %s", name, name, flag->argument);
    }
    if (flag->kind == TEXT) {
        *(const char **)field = text;
    } else if (flag->kind == SWITCH && !parse_switch(text, field)) {
        return complain(EXIT_USAGE, "%s: \"%s\" is not 0 or 1", name, text);
    } else if (flag->kind != SWITCH && !parse_number(flag, text, field)) {
        return complain(EXIT_USAGE, "%s: \"%s\" is not a number from %llu to %llu%s", name, text,
            (unsigned long long)flag->min, (unsigned long long)flag->max,
            flag->kind == SIZE ? " bytes. It may end in K, M or G" : "");
    }
    return EXIT_OK;
}

int http_flags_finish(struct http_options *o)
{
    int rv = EXIT_OK;

    *o = (struct http_options){.listen = NULL};
    for (size_t i = 0; rv == EXIT_OK && i < N_FLAGS; i++) {
        char variable[NAME_MAX_BYTES];
        const char *text;

        variable_of(&flags[i], variable);
        text = getenv(variable);
        if (given[i] != NULL && i != 0 && o->listen == NULL) {
            rv = complain(EXIT_USAGE, "%s has no effect without --http. Add --http HOST:PORT", flags[i].name);
        } else if (given[i] != NULL) {
            rv = parse(&flags[i], flags[i].name, given[i], o);
        } else if (text != NULL && *text != '\0') {
            rv = parse(&flags[i], variable, text, o);
        } else if (flags[i].initial != NULL) {
            rv = parse(&flags[i], flags[i].name, flags[i].initial, o);
        }
    }
    return rv;
}

void http_flags_help(FILE *out)
{
    fputc('\n', out);
    for (const struct http_flag *flag = flags; flag < flags + N_FLAGS; flag++) {
        char name[64];

        if (snprintf(name, sizeof name, "%s %s", flag->name, flag->argument != NULL ? flag->argument : "") >
            NAME_COLUMNS) {
            fprintf(out, "  %s\n", name);
            name[0] = '\0';
        }
        fprintf(out, "  %-*s %s", NAME_COLUMNS, name, flag->help);
        if (flag->initial != NULL) {
            fprintf(out, " (default %s)", flag->initial);
        }
        fputc('\n', out);
    }
}
