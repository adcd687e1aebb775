/* See text.h. */
#include "tools/dust/common/text.h"

#include <stdatomic.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "tools/dust/common/json.h"
#include "tools/dust/common/utf8.h"

#define ESCAPE_SIZE 4 /* of \xNN */
#define JSON_PART 256
#define ALIASES_MAX 4

static struct {
    const char *part, *shown;
} aliases[ALIASES_MAX];
static atomic_uint n_aliases;

/* `length` is that of the character at p, or 0 for a byte that is not UTF-8, which is taken for Latin-1. */
static bool is_control(const unsigned char *p, size_t length)
{
    unsigned char code = length == 2 && p[0] == 0xc2 ? p[1] : p[0];

    return code < 0x20 || (code >= 0x7f && code < 0xa0);
}

/* Copies a text with its control characters escaped, so that it can neither break the line nor control a terminal. */
char *text_printable(const char *text, size_t n, FILE *out)
{
    const unsigned char *bytes = (const unsigned char *)text;
    char *result = malloc(ESCAPE_SIZE * n + 1), *end = result;

    if (result == NULL) {
        return NULL;
    }
    for (size_t at = 0; at < n;) {
        size_t length = utf8_character_size(bytes + at, n - at);
        bool escape = is_control(bytes + at, length) || (length == 0 && isatty(fileno(out)));

        for (size_t stop = at + (length != 0 ? length : 1); at < stop; at++) {
            if (text[at] == '\t' || text[at] == '\n' || text[at] == '\r') {
                *end++ = ' ';
            } else if (escape) {
                end += snprintf(end, ESCAPE_SIZE + 1, "\\x%02x", bytes[at]);
            } else {
                *end++ = text[at];
            }
        }
    }
    *end = '\0';
    return result;
}

void text_show_as(const char *part, const char *shown)
{
    if (n_aliases < ALIASES_MAX) {
        aliases[n_aliases].part = part;
        aliases[n_aliases].shown = shown;
        n_aliases++;
    }
}

/* Takes the text over, and returns it with the aliases in it. Without memory, it stays as it is. */
static char *with_aliases(char *text)
{
    for (unsigned i = 0; i < n_aliases; i++) {
        size_t from = 0;
        char *changed;

        for (const char *at; (at = strstr(text + from, aliases[i].part)) != NULL; text = changed) {
            if (asprintf(&changed, "%.*s%s%s", (int)(at - text), text, aliases[i].shown, at + strlen(aliases[i].part)) <
                0) {
                return text;
            }
            from = (size_t)(at - text) + strlen(aliases[i].shown);
            free(text);
        }
    }
    return text;
}

void text_print_line(FILE *out, const char *prefix, const char *fmt, va_list ap)
{
    char *raw = NULL, *line = NULL;

    if (vasprintf(&raw, fmt, ap) >= 0) {
        raw = with_aliases(raw);
        line = text_printable(raw, strlen(raw), out);
        free(raw);
    }
    fprintf(out, "%s%s\n", prefix, line != NULL ? line : "out of memory");
    free(line);
}

void print_line(const char *fmt, ...)
{
    va_list ap;

    va_start(ap, fmt);
    text_print_line(stdout, "", fmt, ap);
    va_end(ap);
}

void text_print_json(FILE *out, const char *text, int n)
{
    char escaped[(JSON_PART + UTF8_CHARACTER_MAX) * JSON_ESCAPE_MAX];

    putc('"', out);
    for (size_t done = 0, part; done < (size_t)n; done += part) {
        const uint8_t *rest = (const uint8_t *)text + done;

        part = utf8_part_size(rest, (size_t)n - done, JSON_PART);
        fwrite(escaped, 1, (size_t)(json_text(escaped, rest, part, JSON_COMMAND) - escaped), out);
    }
    putc('"', out);
}

void print_json_text(const char *text, int n)
{
    text_print_json(stdout, text, n);
}
