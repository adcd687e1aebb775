#include "tools/http/util/output.h"

#include <float.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tools/common/utf8.h"

#define FIRST_ROOM 1024u
#define INDENT 4u
#define PART 6144u /* bytes of a value; a multiple of 3 for base64 */

void output_free(struct output *o)
{
    free(o->buffer);
    o->buffer = NULL;
}

bool output_full(const struct output *o)
{
    return o->size >= OUTPUT_FULL || o->failed;
}

void output_taken(struct output *o)
{
    o->size = 0;
}

bool output_holds(const struct output *o, struct output_place place)
{
    return o->at.offset - place.offset <= o->size;
}

void output_cut(struct output *o, struct output_place place)
{
    o->size = output_holds(o, place) ? o->size - (size_t)(o->at.offset - place.offset) : 0;
    o->at = place;
}

/* Room for n more bytes, or NULL. */
static char *reserve(struct output *o, size_t n)
{
    if (!o->failed && (o->buffer == NULL || o->room - o->size < n)) {
        size_t room = 2 * (o->size + n) > FIRST_ROOM ? 2 * (o->size + n) : FIRST_ROOM;
        char *grown = realloc(o->buffer, room);

        o->failed = grown == NULL;
        if (grown != NULL) {
            o->buffer = grown;
            o->room = room;
        }
    }
    return o->failed ? NULL : o->buffer + o->size;
}

static void advance(struct output *o, size_t n)
{
    o->size += n;
    o->at.offset += n;
}

static void put(struct output *o, const char *bytes, size_t n)
{
    char *p = reserve(o, n);

    if (p != NULL) {
        memcpy(p, bytes, n);
        advance(o, n);
    }
}

static void new_line(struct output *o)
{
    size_t n = 1 + (size_t)o->at.depth * INDENT;
    char *p = o->pretty ? reserve(o, n) : NULL;

    if (p != NULL) {
        memset(p, ' ', n);
        *p = '\n';
        advance(o, n);
    }
}

static void begin_element(struct output *o)
{
    if (!o->at.after_key && o->at.depth > 0) {
        put(o, ",", o->at.has_element ? 1 : 0);
        new_line(o);
    }
    o->at.after_key = false;
    o->at.has_element = true;
}

void output_open(struct output *o, char bracket)
{
    begin_element(o);
    put(o, &bracket, 1);
    o->at.depth++;
    o->at.has_element = false;
}

void output_close(struct output *o, char bracket)
{
    o->at.depth--;
    if (o->at.has_element) {
        new_line(o);
    }
    put(o, &bracket, 1);
    o->at.has_element = true;
}

void output_key(struct output *o, const char *key)
{
    output_string(o, key);
    put(o, ": ", o->pretty ? 2 : 1);
    o->at.after_key = true;
}

void output_literal(struct output *o, const char *text)
{
    begin_element(o);
    put(o, text, strlen(text));
}

/* ---- numbers ---- */

void output_integer(struct output *o, int64_t value)
{
    uint64_t rest = value < 0 ? 0 - (uint64_t)value : (uint64_t)value;
    char text[24], *p = text + sizeof text;

    do {
        *--p = (char)('0' + rest % 10);
        rest /= 10;
    } while (rest != 0);
    if (value < 0) {
        *--p = '-';
    }
    begin_element(o);
    put(o, p, (size_t)(text + sizeof text - p));
}

/* Finds the fewest digits that read back as `value`, which is not negative. Returns the first one's power of ten. */
static int shortest_digits(double value, char digits[DBL_DECIMAL_DIG + 1])
{
    char text[40];
    const char *p = text;
    size_t n = 0;

    for (int precision = isnormal(value) ? DBL_DIG : 1; precision <= DBL_DECIMAL_DIG; precision++) {
        snprintf(text, sizeof text, "%.*e", precision - 1, value);
        if (strtod(text, NULL) == value) {
            break;
        }
    }
    for (; *p != 'e'; p++) {
        if (*p >= '0' && *p <= '9') {
            digits[n++] = *p;
        }
    }
    while (n > 1 && digits[n - 1] == '0') {
        n--;
    }
    digits[n] = '\0';
    return (int)strtol(p + 1, NULL, 10);
}

void output_real(struct output *o, double value)
{
    static const char zeros[] = "00000000000000000000";
    const char *sign = signbit(value) ? "-" : "";
    char digits[DBL_DECIMAL_DIG + 1] = "9", text[64];
    int power = isfinite(value) ? shortest_digits(signbit(value) ? -value : value, digits) : 0;
    int n = (int)strlen(digits);

    if (!isfinite(value)) {
        snprintf(text, sizeof text, "%s9e999", sign);
    } else if (power < -6 || power > 20) {
        snprintf(text, sizeof text, "%s%c%s%se%+d", sign, digits[0], n > 1 ? "." : "", digits + 1, power);
    } else if (power < 0) {
        snprintf(text, sizeof text, "%s0.%.*s%s", sign, -power - 1, zeros, digits);
    } else if (n <= power + 1) {
        snprintf(text, sizeof text, "%s%s%.*s", sign, digits, power + 1 - n, zeros);
    } else {
        snprintf(text, sizeof text, "%s%.*s.%s", sign, power + 1, digits, digits + power + 1);
    }
    output_literal(o, text);
}

/* ---- strings and blobs ---- */

/* Opens the quotes if this is the first part. Returns the offset at which the part should end. */
static size_t begin_part(struct output *o, size_t size, size_t done)
{
    if (done == 0) {
        output_literal(o, "\"");
    }
    return size - done > PART ? done + PART : size;
}

size_t output_string_part(struct output *o, const unsigned char *bytes, size_t size, size_t done)
{
    size_t end = begin_part(o, size, done);
    char *start = reserve(o, (end - done) * JSON_ESCAPE_MAX + 1), *p = start;

    if (start == NULL) {
        return size;
    }
    while (done < end) {
        unsigned char c = bytes[done];
        size_t n;

        if (c >= ' ' && c < 0x80 && c != '"' && c != '\\') {
            *p++ = (char)c;
            done++;
        } else if (c >= 0x80 && (n = utf8_character_size(bytes + done, size - done)) != 0) {
            p = mempcpy(p, bytes + done, n);
            done += n;
        } else {
            p += json_escape(c < 0x80 ? c : UTF8_REPLACEMENT, p);
            done++;
        }
    }
    advance(o, (size_t)(p - start));
    put(o, "\"", done == size ? 1 : 0);
    return done;
}

void output_string(struct output *o, const char *text)
{
    size_t size = strlen(text), done = 0;

    do {
        done = output_string_part(o, (const unsigned char *)text, size, done);
    } while (done < size);
}

size_t output_base64_part(struct output *o, const unsigned char *bytes, size_t size, size_t done)
{
    static const char alphabet[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/=";
    const unsigned padding = 64;
    size_t end = begin_part(o, size, done), n = (end - done + 2) / 3 * 4;
    char *p = reserve(o, n);

    if (p == NULL) {
        return size;
    }
    for (; done < end; done += 3) {
        size_t left = end - done;
        unsigned bits = (unsigned)bytes[done] << 16 | (left > 1 ? (unsigned)bytes[done + 1] << 8 : 0) |
                        (left > 2 ? bytes[done + 2] : 0u);

        *p++ = alphabet[bits >> 18];
        *p++ = alphabet[bits >> 12 & 63];
        *p++ = alphabet[left > 1 ? bits >> 6 & 63 : padding];
        *p++ = alphabet[left > 2 ? bits & 63 : padding];
    }
    advance(o, n);
    put(o, "\"", end == size ? 1 : 0);
    return end;
}

size_t output_numbers_part(struct output *o, const unsigned char *bytes, size_t size, size_t done)
{
    if (done == 0) {
        output_open(o, '[');
    }
    while (done < size) {
        output_integer(o, bytes[done++]);
        if (output_full(o)) {
            break;
        }
    }
    if (done == size) {
        output_close(o, ']');
    }
    return done;
}
