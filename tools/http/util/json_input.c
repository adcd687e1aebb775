#include "tools/http/util/json_input.h"

#include <ctype.h>
#include <errno.h>
#include <json-c/json.h>
#include <limits.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "tools/common/utf8.h"

#define UNIT_ESCAPE_SIZE 6 /* \uXXXX */
#define HIGH_SURROGATE 0xd800
#define LOW_SURROGATE 0xdc00
#define SURROGATE_BITS 0x3ff

/* Each function that returns false has set the verdict, and has left `p` at the fault. */
struct parser {
    const char *p, *end;
    struct json_limits left;
    enum json_verdict verdict;
    const char *fault;
    char *strings; /* the decoded keys of the open objects, and then room for any other string of the text */
};

static bool give_up(struct parser *s, enum json_verdict verdict)
{
    s->verdict = verdict;
    return false;
}

static bool refuse(struct parser *s, const char *fault)
{
    if (s->p == s->end) {
        s->fault = "the text ends too early";
    } else {
        s->fault = *s->p == '\0' ? "there is a NUL byte; send UTF-8, not UTF-16, and write a NUL as \\u0000" : fault;
    }
    return give_up(s, JSON_INVALID);
}

static bool created(struct parser *s, struct json_object *made, struct json_object **value)
{
    *value = made;
    return made != NULL || give_up(s, JSON_NO_MEMORY);
}

static void skip_blanks(struct parser *s)
{
    for (const char *before = NULL; s->p != before;) {
        before = s->p;
        s->p += strspn(s->p, s->left.lenient ? " \t\r\n\f\v" : " \t\r\n");
        if (s->left.lenient && strncmp(s->p, "//", 2) == 0) {
            s->p = strchrnul(s->p, '\n');
        } else if (s->left.lenient && strncmp(s->p, "/*", 2) == 0) {
            const char *close = strstr(s->p + 2, "*/");

            s->p = close != NULL ? close + 2 : s->end;
        }
    }
}

/* Passes over the next token if it is this character. */
static bool take(struct parser *s, char c)
{
    skip_blanks(s);
    if (*s->p != c) {
        return false;
    }
    s->p++;
    return true;
}

/* ---- strings ---- */

/* The value of the escape \uXXXX at p, or -1 if there is none. */
static int32_t code_unit(const char *p)
{
    int32_t unit = 0;

    if (p[0] != '\\' || p[1] != 'u') {
        return -1;
    }
    for (int i = 2; i < UNIT_ESCAPE_SIZE; i++) {
        if (!isxdigit((unsigned char)p[i])) {
            return -1;
        }
        unit = unit << 4 | (p[i] <= '9' ? p[i] - '0' : (p[i] | 0x20) - 'a' + 10);
    }
    return unit;
}

static bool is_surrogate(int32_t unit, int32_t kind)
{
    return unit >= kind && unit <= kind + SURROGATE_BITS;
}

static bool read_escape(struct parser *s, char **out)
{
    static const char letters[] = "\"\\/bfnrt", meanings[] = "\"\\/\b\f\n\r\t";
    const char *letter = memchr(letters, s->p[1], sizeof letters - 1);
    int32_t code = code_unit(s->p), low;

    if (letter != NULL) {
        *(*out)++ = meanings[letter - letters];
        s->p += 2;
        return true;
    }
    if (code < 0) {
        return refuse(s, "a string has an invalid escape; write a backslash as \\\\");
    }
    low = is_surrogate(code, HIGH_SURROGATE) ? code_unit(s->p + UNIT_ESCAPE_SIZE) : -1;
    if (is_surrogate(low, LOW_SURROGATE)) {
        code = 0x10000 + ((code & SURROGATE_BITS) << 10 | (low & SURROGATE_BITS));
        s->p += UNIT_ESCAPE_SIZE;
    } else if (is_surrogate(code, HIGH_SURROGATE) || is_surrogate(code, LOW_SURROGATE)) {
        return refuse(s, "a string has half of a surrogate pair, which is not a character; was the string cut?");
    }
    s->p += UNIT_ESCAPE_SIZE;
    *out += utf8_encode((uint32_t)code, *out);
    return true;
}

static bool read_character(struct parser *s, char **out)
{
    const unsigned char *c = (const unsigned char *)s->p;
    size_t n = *c < 0x80 || s->left.lenient ? 1 : utf8_character_size(c, (size_t)(s->end - s->p));

    if (*c == '\0' || (*c < ' ' && !s->left.lenient)) {
        return refuse(s, "a string has a line break or another control character; write it as an escape such as \\n");
    }
    if (n == 0) {
        return refuse(s, "a string is not UTF-8; convert the text, or send the bytes as a blob");
    }
    while (n-- > 0) {
        *(*out)++ = *s->p++;
    }
    return true;
}

static bool at_string(const struct parser *s)
{
    return *s->p == '"' || (*s->p == '\'' && s->left.lenient);
}

/* Decodes the string into s->strings, with a NUL after its *size bytes. That is never longer than its JSON form. */
static bool read_string(struct parser *s, size_t *size)
{
    char quote = *s->p++, *out = s->strings;

    while (*s->p != quote) {
        if (!(*s->p == '\\' ? read_escape(s, &out) : read_character(s, &out))) {
            return false;
        }
    }
    s->p++;
    *out = '\0';
    *size = (size_t)(out - s->strings);
    return true;
}

/* ---- numbers and words ---- */

static bool read_digits(struct parser *s)
{
    const char *first = s->p;

    while (isdigit((unsigned char)*s->p)) {
        s->p++;
    }
    return s->p != first || refuse(s, "expected a digit");
}

static bool read_fraction_and_exponent(struct parser *s)
{
    if (*s->p == '.') {
        s->p++;
        if (!read_digits(s)) {
            return false;
        }
    }
    if (*s->p != 'e' && *s->p != 'E') {
        return true;
    }
    s->p += 1 + (s->p[1] == '+' || s->p[1] == '-');
    return read_digits(s);
}

static bool read_number(struct parser *s, struct json_object **value)
{
    const char *first = s->p, *integer_end;
    char shown[41];
    double real;

    s->p += *s->p == '-';
    if (s->p[0] == '0' && isdigit((unsigned char)s->p[1])) {
        return refuse(s, "a number has a leading zero; remove it, or send a string");
    }
    if (!read_digits(s)) {
        return false;
    }
    integer_end = s->p;
    if (!read_fraction_and_exponent(s)) {
        return false;
    }
    if (s->p == integer_end) {
        int64_t integer;

        errno = 0;
        integer = strtoll(first, NULL, 10);
        if (errno == 0) {
            return created(s, json_object_new_int64(integer), value);
        }
    }
    real = strtod(first, NULL);
    if (isfinite(real)) {
        return created(s, json_object_new_double(real), value);
    }
    snprintf(shown, sizeof shown, "%.*s", (int)(s->p - first), first); /* for the caller's error */
    return created(s, json_object_new_double_s(real, shown), value);
}

static bool take_word(struct parser *s, const char *word)
{
    size_t n = strlen(word);
    bool found = (s->left.lenient ? strncasecmp(s->p, word, n) : strncmp(s->p, word, n)) == 0;

    s->p += found ? n : 0;
    return found;
}

/* ---- arrays and objects ---- */

/* The caller owns *value even after a failure. */
static bool read_value(struct parser *s, struct json_object **value);

static bool read_element(struct parser *s, struct json_object *array)
{
    struct json_object *element = NULL;
    bool good = read_value(s, &element) && (json_object_array_add(array, element) == 0 || give_up(s, JSON_NO_MEMORY));

    if (!good) {
        json_object_put(element);
    }
    return good;
}

static bool read_member(struct parser *s, struct json_object *object)
{
    struct json_object *member = NULL;
    char *key = s->strings;
    const char *first;
    size_t size;
    bool good;

    skip_blanks(s);
    first = s->p;
    if (!at_string(s)) {
        return refuse(s, "expected a key in double quotes");
    }
    if (!read_string(s, &size)) {
        return false;
    }
    if (strlen(key) != size) {
        s->p = first;
        return refuse(s, "a key has a NUL character; choose another name");
    }
    if (!take(s, ':')) {
        return refuse(s, "expected a colon");
    }
    s->strings += size + 1;
    good = read_value(s, &member) && (json_object_object_add(object, key, member) == 0 || give_up(s, JSON_NO_MEMORY));
    s->strings = key;
    if (!good) {
        json_object_put(member);
    }
    return good;
}

/* What follows the opening bracket. */
static bool read_contents(struct parser *s, struct json_object *container, char close)
{
    if (take(s, close)) {
        return true;
    }
    while (close == ']' ? read_element(s, container) : read_member(s, container)) {
        if (take(s, close)) {
            return true;
        }
        if (!take(s, ',')) {
            return refuse(s, close == ']' ? "expected a comma or ]" : "expected a comma or }");
        }
        if (s->left.lenient && take(s, close)) {
            return true;
        }
    }
    return false;
}

static bool read_container(struct parser *s, struct json_object **value)
{
    bool is_array = *s->p++ == '[', good;

    if (s->left.depth == 0) {
        return give_up(s, JSON_TOO_DEEP);
    }
    if (!is_array && s->left.objects-- == 0) {
        return give_up(s, JSON_TOO_MANY_OBJECTS);
    }
    s->left.depth--;
    good = created(s, is_array ? json_object_new_array_ext(1) : json_object_new_object(), value) &&
           read_contents(s, *value, is_array ? ']' : '}');
    s->left.depth++;
    return good;
}

static bool read_value(struct parser *s, struct json_object **value)
{
    size_t size;

    skip_blanks(s);
    if (*s->p == '[' || *s->p == '{') {
        return read_container(s, value);
    }
    if (at_string(s)) {
        return read_string(s, &size) && created(s, json_object_new_string_len(s->strings, (int)size), value);
    }
    if (*s->p == '-' || isdigit((unsigned char)*s->p)) {
        return read_number(s, value);
    }
    if (take_word(s, "true")) {
        return created(s, json_object_new_boolean(true), value);
    }
    if (take_word(s, "false")) {
        return created(s, json_object_new_boolean(false), value);
    }
    return take_word(s, "null") ||
           refuse(s, "expected a string in double quotes, a number, an array, an object, true, false or null");
}

/* ---- the whole text ---- */

static bool read_text(struct parser *s, struct json_object **value)
{
    if (strncmp(s->p, UTF8_BYTE_ORDER_MARK, 3) == 0 || strncmp(s->p, "\xff\xfe", 2) == 0 ||
        strncmp(s->p, "\xfe\xff", 2) == 0) {
        return refuse(s, "there is a byte order mark; send UTF-8 without one");
    }
    if (!read_value(s, value)) {
        return false;
    }
    skip_blanks(s);
    return s->p == s->end || s->left.lenient || refuse(s, "there is more text after the JSON value");
}

enum json_verdict json_input_parse(
    const char *text, size_t n, struct json_limits limits, struct json_object **value, char problem[JSON_PROBLEM_MAX])
{
    char *strings = n < INT_MAX ? malloc(n + 1) : NULL;
    struct parser s = {.p = text, .end = text + n, .left = limits, .verdict = JSON_GOOD, .strings = strings};
    struct json_object *parsed = NULL;

    if (strings == NULL) {
        return JSON_NO_MEMORY;
    }
    if (read_text(&s, &parsed)) {
        *value = parsed;
    } else {
        json_object_put(parsed);
    }
    free(strings);
    if (s.verdict == JSON_INVALID) {
        struct text_place place = utf8_place(text, (size_t)(s.p - text));

        snprintf(problem, JSON_PROBLEM_MAX, "line %zu, column %zu: %s", place.line, place.column,
            n == 0 ? "it is empty" : s.fault);
    }
    return s.verdict;
}
