#include "tools/dust/common/json.h"

#include <float.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tools/dust/common/utf8.h"

static char *escape(char *to, uint8_t code)
{
    static const char plain[] = "\"\\\b\f\n\r\t", letters[] = "\"\\bfnrt", hex[] = "0123456789abcdef";
    const char *known = memchr(plain, code, sizeof plain - 1);

    return known != NULL ? mempcpy(to, (char[]){'\\', letters[known - plain]}, 2)
                         : mempcpy(to, (char[]){'\\', 'u', '0', '0', hex[code >> 4], hex[code & 15]}, 6);
}

/* Writes a text as the inside of a JSON string, with escapes, and with U+FFFD for bytes that are not UTF-8. */
char *json_text(char *to, const uint8_t *text, size_t size, enum json_dialect dialect)
{
    for (size_t i = 0; i < size; i++) {
        uint8_t c = text[i];
        size_t n;

        /* Most bytes are plain ASCII, and need no decoding. */
        if (c >= ' ' && c < 0x7f && c != '"' && c != '\\') {
            *to++ = (char)c;
            continue;
        }
        n = c < 0x80 ? 1 : utf8_character_size(text + i, size - i);
        if (n == 0) {
            to = dialect == JSON_FEED ? mempcpy(to, "\xef\xbf\xbd", 3) : mempcpy(to, "\\ufffd", 6);
        } else if (c < 0x7f || (dialect != JSON_HTTP && (c == 0x7f || (c == 0xc2 && text[i + 1] < 0xa0)))) {
            /* A C1 control character has two bytes, of which the second is its code point. */
            i += n - 1;
            to = escape(to, text[i]);
        } else {
            to = mempcpy(to, text + i, n);
            i += n - 1;
        }
    }
    return to;
}

/* Writes bytes in Base64. libsodium's encoder takes constant time, which makes it several times slower. */
char *json_base64(char *to, const uint8_t *bytes, size_t size)
{
    static const char alphabet[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/=";
    const unsigned padding = 64;

    for (size_t i = 0; i < size; i += 3) {
        size_t left = size - i;
        unsigned bits =
            (unsigned)bytes[i] << 16 | (left > 1 ? (unsigned)bytes[i + 1] << 8 : 0) | (left > 2 ? bytes[i + 2] : 0u);

        *to++ = alphabet[bits >> 18];
        *to++ = alphabet[bits >> 12 & 63];
        *to++ = alphabet[left > 1 ? bits >> 6 & 63 : padding];
        *to++ = alphabet[left > 2 ? bits & 63 : padding];
    }
    return to;
}

char *json_integer(char *to, int64_t value)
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
    return mempcpy(to, p, (size_t)(text + sizeof text - p));
}

/* Finds the fewest digits that read back as `value`, which is not negative. Returns the first one's power of ten. */
static int shortest_digits(double value, char digits[DBL_DECIMAL_DIG + 1])
{
    char text[40];
    const char *p = text;
    size_t n = 0;

    /* For a normal number, DBL_DIG digits give any shorter form with zeros after it, which are cut off below. */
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

/* Writes a number that is not negative as rqlite does: with an exponent only if it is very small or very large. */
static int http_real(char *to, size_t room, double value)
{
    static const char zeros[] = "00000000000000000000";
    char digits[DBL_DECIMAL_DIG + 1];
    int power = shortest_digits(value, digits), n = (int)strlen(digits);

    if (power < -6 || power > 20) {
        return snprintf(to, room, "%c%s%se%+d", digits[0], n > 1 ? "." : "", digits + 1, power);
    }
    if (power < 0) {
        return snprintf(to, room, "0.%.*s%s", -power - 1, zeros, digits);
    }
    return n <= power + 1 ? snprintf(to, room, "%s%.*s", digits, power + 1 - n, zeros)
                          : snprintf(to, room, "%.*s.%s", power + 1, digits, digits + power + 1);
}

/* Writes a real as a JSON number that reads back equal. */
char *json_real(char *to, double value, enum json_dialect dialect)
{
    int n = 0;

    if (signbit(value)) {
        *to++ = '-';
        value = -value;
    }

    /* JSON has no infinity, but a number this large is read as one. */
    if (!isfinite(value)) {
        return mempcpy(to, dialect == JSON_HTTP ? "9e999" : "1e999", 5);
    }
    if (dialect == JSON_HTTP) {
        return to + http_real(to, JSON_NUMBER_MAX - 1, value);
    }

    /* Add digits until the text reads back equal. The command's dialect tries only 15 and 17. */
    for (int digits = DBL_DIG; digits <= DBL_DECIMAL_DIG; digits += dialect == JSON_FEED ? 1 : 2) {
        n = snprintf(to, JSON_NUMBER_MAX - 1, "%.*g", digits, value);
        if (strtod(to, NULL) == value) {
            break;
        }
    }
    return dialect == JSON_FEED && strpbrk(to, ".e") == NULL ? mempcpy(to + n, ".0", 2) : to + n;
}
