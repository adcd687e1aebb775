/* See text.h. */
#include "tools/common/text.h"

#include <stdbool.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define ESCAPE_SIZE 4 /* of \xNN */

/* Decodes the character at the start of the `n` bytes. Returns its length, or 0 if the bytes are not UTF-8. */
static size_t decode(const unsigned char *bytes, size_t n, uint32_t *code)
{
    static const uint32_t smallest[] = {0, 0, 0x80, 0x800, 0x10000};
    size_t length = bytes[0] >= 0xf0 ? 4 : bytes[0] >= 0xe0 ? 3 : 2;

    *code = bytes[0];
    if (bytes[0] < 0x80) {
        return 1;
    }
    if (bytes[0] < 0xc0 || bytes[0] >= 0xf8 || length > n) {
        return 0;
    }
    *code &= 0xffu >> (length + 1);
    for (size_t i = 1; i < length; i++) {
        if ((bytes[i] & 0xc0) != 0x80) {
            return 0;
        }
        *code = *code << 6 | (bytes[i] & 0x3fu);
    }
    return *code < smallest[length] || *code > 0x10ffff || (*code >= 0xd800 && *code <= 0xdfff) ? 0 : length;
}

static bool is_control(uint32_t code)
{
    return code < 0x20 || (code >= 0x7f && code < 0xa0);
}

char *text_printable(const char *text, size_t n, FILE *out)
{
    const unsigned char *bytes = (const unsigned char *)text;
    char *result = malloc(ESCAPE_SIZE * n + 1), *end = result;

    if (result == NULL) {
        return NULL;
    }
    for (size_t at = 0; at < n;) {
        uint32_t code;
        size_t length = decode(bytes + at, n - at, &code);
        bool escape = length != 0 ? is_control(code) : is_control(bytes[at]) || isatty(fileno(out));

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

void text_print_line(FILE *out, const char *prefix, const char *fmt, va_list ap)
{
    char *raw = NULL, *line = NULL;

    if (vasprintf(&raw, fmt, ap) >= 0) {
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

void print_json_text(const char *text, int n)
{
    putchar('"');
    for (size_t at = 0; at < (size_t)n;) {
        uint32_t code;
        size_t length = decode((const unsigned char *)text + at, (size_t)n - at, &code);

        if (length == 0) {
            fputs("\\ufffd", stdout);
        } else if (is_control(code)) {
            printf("\\u%04x", code);
        } else if (code == '"' || code == '\\') {
            printf("\\%c", text[at]);
        } else {
            fwrite(text + at, 1, length, stdout);
        }
        at += length != 0 ? length : 1;
    }
    putchar('"');
}
