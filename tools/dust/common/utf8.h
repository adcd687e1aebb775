/* utf8 - checks and encodes UTF-8. Overlong forms, surrogates and everything beyond U+10FFFF are not valid. */
#ifndef DUST_TOOLS_COMMON_UTF8_H
#define DUST_TOOLS_COMMON_UTF8_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include "vfs/util/text_check.h"
#include "vfs/util/utf8_character.h"

#define UTF8_BYTE_ORDER_MARK "\xef\xbb\xbf"

/* The text without the byte order mark that programs on Windows put before it. */
static inline const char *utf8_after_mark(const char *text)
{
    return strncmp(text, UTF8_BYTE_ORDER_MARK, 3) == 0 ? text + 3 : text;
}

bool is_utf8(const void *text, size_t size);

/* Writes a code point of up to U+10FFFF, and returns its size. */
size_t utf8_encode(uint32_t code, char out[UTF8_CHARACTER_MAX]);

/* The size of a first part of the text that splits no character: `wanted`, or up to 3 bytes more, but at most `size`. */
size_t utf8_part_size(const unsigned char *text, size_t size, size_t wanted);

/* Both count from 1, and the column counts characters. */
struct text_place {
    size_t line, column;
};

struct text_place utf8_place(const char *text, size_t offset);

#endif
