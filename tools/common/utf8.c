#include "tools/common/utf8.h"

size_t utf8_character_size(const unsigned char *p, size_t left)
{
    size_t n = *p < 0x80 ? 1 : *p < 0xc2 ? 0 : *p < 0xe0 ? 2 : *p < 0xf0 ? 3 : *p < 0xf5 ? 4 : 0;
    /* The second byte's range excludes overlong forms, surrogates and everything beyond U+10FFFF. */
    unsigned low = *p == 0xe0 ? 0xa0 : *p == 0xf0 ? 0x90 : 0x80;
    unsigned high = *p == 0xed ? 0x9f : *p == 0xf4 ? 0x8f : 0xbf;

    for (size_t i = 1; i < n; i++, low = 0x80, high = 0xbf) {
        if (i >= left || p[i] < low || p[i] > high) {
            return 0;
        }
    }
    return n;
}

size_t utf8_valid_size(const void *text, size_t size)
{
    const unsigned char *bytes = text;
    size_t i = 0;

    for (size_t n = 1; i < size && n != 0; i += n) {
        n = bytes[i] < 0x80 ? 1 : utf8_character_size(bytes + i, size - i);
    }
    return i;
}

bool is_utf8(const void *text, size_t size)
{
    return utf8_valid_size(text, size) == size;
}

size_t utf8_encode(uint32_t code, char out[UTF8_CHARACTER_MAX])
{
    static const unsigned first_byte[] = {0, 0xc0, 0xe0, 0xf0};
    size_t following = code < 0x80 ? 0 : code < 0x800 ? 1 : code < 0x10000 ? 2 : 3;

    for (size_t i = following; i > 0; i--, code >>= 6) {
        out[i] = (char)(0x80 | (code & 0x3f));
    }
    out[0] = (char)(first_byte[following] | code);
    return following + 1;
}

size_t utf8_part_size(const unsigned char *text, size_t size, size_t wanted)
{
    size_t n = wanted < size ? wanted : size;

    while (n < size && n < wanted + UTF8_CHARACTER_MAX - 1 && (text[n] & 0xc0) == 0x80) {
        n++;
    }
    return n;
}

struct text_place utf8_place(const char *text, size_t offset)
{
    struct text_place place = {1, 1};

    for (size_t i = 0; i < offset; i++) {
        if (text[i] == '\n') {
            place = (struct text_place){place.line + 1, 1};
        } else {
            place.column += ((unsigned char)text[i] & 0xc0) != 0x80;
        }
    }
    return place;
}
