/* output - writes JSON piece by piece into a buffer, in the layout that rqlite uses.
 *
 * json-c can write only a whole tree, and a result can be larger than memory. The owner takes the buffer's bytes
 * whenever it is full, and so keeps it small. If memory runs out, `failed` is set and further output is dropped. */
#ifndef DUST_TOOLS_HTTP_OUTPUT_H
#define DUST_TOOLS_HTTP_OUTPUT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define OUTPUT_FULL ((size_t)64 << 10)

/* A place in the text, to which it can be cut back. */
struct output_place {
    uint64_t offset;
    unsigned depth;
    bool has_element; /* the innermost array or object does */
    bool after_key;
};

/* All zeros to begin with, except for `pretty`. */
struct output {
    char *buffer;
    size_t size, room;
    struct output_place at; /* at.offset - size bytes have been taken */
    bool pretty, failed;
};

void output_free(struct output *o);

bool output_full(const struct output *o);

/* The owner has taken the buffer's bytes. */
void output_taken(struct output *o);

/* Are the bytes from this place on still in the buffer? */
bool output_holds(const struct output *o, struct output_place place);

/* Goes back. If the buffer does not hold the place, the owner must drop the bytes that it took beyond it. */
void output_cut(struct output *o, struct output_place place);

/* `bracket` is one of [ { and one of ] }. */
void output_open(struct output *o, char bracket);
void output_close(struct output *o, char bracket);

void output_key(struct output *o, const char *key);

/* ---- values ---- */

/* null, true or false. */
void output_literal(struct output *o, const char *text);

void output_integer(struct output *o, int64_t value);

/* The shortest form that reads back equal. Infinity is 9e999, as in SQLite's own JSON. */
void output_real(struct output *o, double value);

/* Bytes that are not UTF-8 become U+FFFD. */
void output_string(struct output *o, const char *text);

/* {"message": ..., "code": ...} */
void output_error(struct output *o, const char *code, const char *message);

/* Each of these writes a part of a long value, from `done` on, and returns the new `done`. Call it at least once, and
 * until it returns `size`. */
size_t output_string_part(struct output *o, const unsigned char *bytes, size_t size, size_t done);
size_t output_base64_part(struct output *o, const unsigned char *bytes, size_t size, size_t done);
size_t output_numbers_part(struct output *o, const unsigned char *bytes, size_t size, size_t done);

#endif
