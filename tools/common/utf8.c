#include "tools/common/utf8.h"

/* Returns the size of the UTF-8 character that begins with this byte, or 0 if none does. */
static size_t size_from_first_byte(unsigned char first)
{
    if (first < 0x80) {
        return 1;
    }
    if (first < 0xc2) {
        return 0;
    }
    if (first < 0xe0) {
        return 2;
    }
    if (first < 0xf0) {
        return 3;
    }
    if (first < 0xf5) {
        return 4;
    }
    return 0;
}

static bool is_continuation(unsigned char byte)
{
    return (byte & 0xc0) == 0x80;
}

/* The second byte's range excludes overlong forms, surrogates and everything beyond U+10FFFF. */
static bool is_second_byte_in_range(const unsigned char *character)
{
    switch (character[0]) {
    case 0xe0:
        return character[1] >= 0xa0;
    case 0xed:
        return character[1] <= 0x9f;
    case 0xf0:
        return character[1] >= 0x90;
    case 0xf4:
        return character[1] <= 0x8f;
    default:
        return true;
    }
}

size_t utf8_character_size(const unsigned char *p, size_t left)
{
    size_t size = size_from_first_byte(p[0]);

    for (size_t i = 1; i < size; i++) {
        if (i >= left || !is_continuation(p[i])) {
            return 0;
        }
        if (i == 1 && !is_second_byte_in_range(p)) {
            return 0;
        }
    }
    return size;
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

    while (n < size && n < wanted + UTF8_CHARACTER_MAX - 1 && is_continuation(text[n])) {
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
            place.column += !is_continuation((unsigned char)text[i]);
        }
    }
    return place;
}
