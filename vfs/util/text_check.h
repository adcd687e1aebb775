/* text_check - decides whether text that a user has brought is UTF-8, and words the error if it is not. No other encoding is
 * guessed or converted. Pure functions; any thread. */
#ifndef DUST_VFS_UTIL_TEXT_CHECK_H
#define DUST_VFS_UTIL_TEXT_CHECK_H

#include <stdbool.h>
#include <stdio.h>
#include <string.h>

#include "vfs/util/utf8_character.h"

#define TEXT_FAULT_SIZE 400

struct text_fault {
    size_t offset, line; /* of the first byte that is NUL or not valid */
    const char *cause;
};

/* The offset of the first byte that is not valid, or `size` if there is none. A NUL is valid. */
static inline size_t utf8_valid_size(const void *text, size_t size)
{
    const unsigned char *bytes = text;
    size_t i = 0;

    for (size_t n = 1; i < size && n != 0; i += n) {
        n = bytes[i] < 0x80 ? 1 : utf8_character_size(bytes + i, size - i);
    }
    return i;
}

/* Returns true if the text is UTF-8 without a NUL, and otherwise fills in *fault. The text begins in line `first_line`. */
static inline bool text_check(const char *text, size_t size, size_t first_line, struct text_fault *fault)
{
    size_t offset = utf8_valid_size(text, strnlen(text, size));

    if (offset == size) {
        return true;
    }
    *fault = (struct text_fault){offset, first_line, text[offset] == '\0' ? ": it has a NUL byte" : ""};
    if (size >= 2 && (memcmp(text, "\xff\xfe", 2) == 0 || memcmp(text, "\xfe\xff", 2) == 0)) {
        fault->cause = ": it begins with the byte order mark of UTF-16";
    }
    for (size_t i = 0; i < offset; i++) {
        fault->line += text[i] == '\n';
    }
    return false;
}

/* Words the error for the file with this name, and returns `out`. */
static inline const char *text_fault_describe(
    const struct text_fault *fault, const char *name, char out[TEXT_FAULT_SIZE])
{
    snprintf(out, TEXT_FAULT_SIZE,
        "%.240s, line %zu: the text is not UTF-8%s. Save it as UTF-8, or convert it with iconv", name, fault->line,
        fault->cause);
    return out;
}

#endif
