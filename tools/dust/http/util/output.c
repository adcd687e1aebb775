#include "tools/dust/http/util/output.h"

#include <stdlib.h>
#include <string.h>

#include "tools/dust/common/json.h"
#include "tools/dust/common/utf8.h"
#include "vfs/util/array.h"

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

/* Returns room for n more bytes, or NULL once memory has run out. */
static char *reserve(struct output *o, size_t n)
{
    if (!o->failed && (o->buffer == NULL || o->room - o->size < n)) {
        size_t room = 2 * (o->size + n) > FIRST_ROOM ? 2 * (o->size + n) : FIRST_ROOM;

        o->failed = !ARRAY_RESIZE(o->buffer, o->room, room);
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

/* Writes the comma and the indentation that a key or a value needs before it. */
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

void output_integer(struct output *o, int64_t value)
{
    char *p;

    begin_element(o);
    p = reserve(o, JSON_NUMBER_MAX);
    advance(o, p != NULL ? (size_t)(json_integer(p, value) - p) : 0);
}

void output_real(struct output *o, double value)
{
    char *p;

    begin_element(o);
    p = reserve(o, JSON_NUMBER_MAX);
    advance(o, p != NULL ? (size_t)(json_real(p, value, JSON_HTTP) - p) : 0);
}

/* ---- strings and blobs ---- */

/* Writes the `n` bytes from `done` on, and the quotes that belong to them. Returns the new `done`. */
static size_t put_part(struct output *o, const unsigned char *bytes, size_t size, size_t done, size_t n, bool is_text)
{
    char *start, *p;

    if (done == 0) {
        begin_element(o);
    }
    start = p = reserve(o, (is_text ? n * JSON_ESCAPE_MAX : JSON_BASE64_SIZE(n)) + 2);
    if (start == NULL) {
        return size;
    }
    if (done == 0) {
        *p++ = '"';
    }
    if (n != 0) { /* an empty blob is NULL */
        p = is_text ? json_text(p, bytes + done, n, JSON_HTTP) : json_base64(p, bytes + done, n);
    }
    if (done + n == size) {
        *p++ = '"';
    }
    advance(o, (size_t)(p - start));
    return done + n;
}

size_t output_string_part(struct output *o, const unsigned char *bytes, size_t size, size_t done)
{
    size_t left = size - done;

    /* A part must not end inside a character, whose halves would each be taken for invalid UTF-8. */
    return put_part(o, bytes, size, done, left > PART ? utf8_part_size(bytes + done, left, PART) : left, true);
}

void output_string(struct output *o, const char *text)
{
    size_t size = strlen(text), done = 0;

    do {
        done = output_string_part(o, (const unsigned char *)text, size, done);
    } while (done < size);
}

void output_error(struct output *o, const char *code, const char *message)
{
    output_open(o, '{');
    output_key(o, "message");
    output_string(o, message);
    output_key(o, "code");
    output_string(o, code);
    output_close(o, '}');
}

size_t output_base64_part(struct output *o, const unsigned char *bytes, size_t size, size_t done)
{
    return put_part(o, bytes, size, done, size - done > PART ? PART : size - done, false);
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
