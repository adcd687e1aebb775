/* utf8_character - finds where a character of UTF-8 ends. Overlong forms, surrogates and everything beyond U+10FFFF are
 * not valid. */
#ifndef DUST_VFS_UTIL_UTF8_CHARACTER_H
#define DUST_VFS_UTIL_UTF8_CHARACTER_H

#include <stddef.h>
#include <stdint.h>

#define UTF8_CHARACTER_MAX 4

/* The size of the character at p, or 0 if it is not valid: the Unicode Standard, table 3-7. `left` is at least 1. No byte
 * after a NUL is read. */
static inline size_t utf8_character_size(const unsigned char *p, size_t left)
{
    static const struct {
        uint8_t from, to, second_from, second_to, n;
    } kinds[] = {{0xc2, 0xdf, 0x80, 0xbf, 2}, {0xe0, 0xe0, 0xa0, 0xbf, 3}, {0xe1, 0xec, 0x80, 0xbf, 3},
        {0xed, 0xed, 0x80, 0x9f, 3}, {0xee, 0xef, 0x80, 0xbf, 3}, {0xf0, 0xf0, 0x90, 0xbf, 4},
        {0xf1, 0xf3, 0x80, 0xbf, 4}, {0xf4, 0xf4, 0x80, 0x8f, 4}};

    if (*p < 0x80) {
        return 1;
    }
    for (size_t i = 0; i < sizeof kinds / sizeof kinds[0]; i++) {
        if (*p >= kinds[i].from && *p <= kinds[i].to && left >= kinds[i].n && p[1] >= kinds[i].second_from &&
            p[1] <= kinds[i].second_to) {
            size_t n = 2;

            while (n < kinds[i].n && (p[n] & 0xc0) == 0x80) {
                n++;
            }
            return n == kinds[i].n ? n : 0;
        }
    }
    return 0;
}

#endif
