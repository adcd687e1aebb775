#include "tools/dust/common/utf8.h"

static bool is_continuation(unsigned char byte)
{
    return (byte & 0xc0) == 0x80;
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
