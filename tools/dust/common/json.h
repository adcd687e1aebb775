/* json - writes the values of JSON. Each function writes at `to`, where the caller has made room, adds neither quotes nor a
 * NUL, and returns the end of what it wrote. */
#ifndef DUST_TOOLS_COMMON_JSON_H
#define DUST_TOOLS_COMMON_JSON_H

#include <stddef.h>
#include <stdint.h>

#define JSON_ESCAPE_MAX 6u /* bytes for each byte of a text */
#define JSON_NUMBER_MAX 40u
#define JSON_BASE64_SIZE(n) (((n) + 2) / 3 * 4)

/* Programs rely on each of these released forms. */
enum json_dialect {
    /*               DEL and C1   not UTF-8       1.0   1e-7    infinity */
    JSON_HTTP,    /* as they are  \ufffd          1     1e-7    9e999, as in SQLite's own JSON */
    JSON_FEED,    /* escaped      U+FFFD itself   1.0   1e-07   1e999 */
    JSON_COMMAND, /* escaped      \ufffd          1     1e-07   1e999 */
};

/* A long text can be written in parts that end where utf8_part_size says. */
char *json_text(char *to, const uint8_t *text, size_t size, enum json_dialect dialect);

/* Only the last part of a long value may have a size that is no multiple of 3. */
char *json_base64(char *to, const uint8_t *bytes, size_t size);

char *json_integer(char *to, int64_t value);

/* It reads back equal. */
char *json_real(char *to, double value, enum json_dialect dialect);

#endif
