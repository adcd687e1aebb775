#include "tools/dust/http/util/json_input.h"

#include <ctype.h>
#include <errno.h>
#include <limits.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "tools/dust/common/utf8.h"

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
    struct json_value *next; /* room for all further values */
    char *strings;           /* and for all further strings and keys */
};

static bool give_up(struct parser *s, enum json_verdict verdict)
{
    s->verdict = verdict;
    return false;
}

/* Fails with JSON_INVALID. The end of the text and a NUL get their own messages, whatever was expected there. */
static bool refuse(struct parser *s, const char *fault)
{
    if (s->p == s->end) {
        s->fault = "the text ends too early";
    } else {
        s->fault = *s->p == '\0' ? "there is a NUL byte; send UTF-8, not UTF-16, and write a NUL as \\u0000" : fault;
    }
    return give_up(s, JSON_INVALID);
}

static bool add(struct parser *s, struct json_value value)
{
    *s->next++ = value;
    return true;
}

/* Passes over white space and, in a lenient text, comments. */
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

/* Decodes the escape at s->p into *out as UTF-8, and moves both past it. */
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

    /* A character beyond U+FFFF is written as two escapes, a high and a low surrogate. Neither is valid alone. */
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

/* Copies one unescaped character of a string to *out, after checking it. */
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

/* Decodes the string into s->strings. With its NUL, it is never longer than its JSON form. */
static bool read_string(struct parser *s)
{
    char quote = *s->p++, *text = s->strings, *out = text;

    while (*s->p != quote) {
        if (!(*s->p == '\\' ? read_escape(s, &out) : read_character(s, &out))) {
            return false;
        }
    }
    s->p++;
    *out = '\0';
    s->strings = out + 1;
    return add(s, (struct json_value){.kind = JSON_STRING, .size = (uint32_t)(out - text), .text = text});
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

/* Parses a number, and adds it as an integer if it is written as one and fits into 64 bits, and otherwise as a real. */
static bool read_number(struct parser *s)
{
    const char *first = s->p, *integer_end;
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
            return add(s, (struct json_value){.kind = JSON_INTEGER, .integer = integer});
        }
    }
    real = strtod(first, NULL);
    if (isfinite(real)) {
        return add(s, (struct json_value){.kind = JSON_REAL, .real = real});
    }

    /* The number is valid JSON, so its text is kept for the caller's error message. */
    return add(s, (struct json_value){.kind = JSON_OVERFLOW, .size = (uint32_t)(s->p - first), .text = first});
}

static bool take_word(struct parser *s, const char *word)
{
    size_t n = strlen(word);
    bool found = (s->left.lenient ? strncasecmp(s->p, word, n) : strncmp(s->p, word, n)) == 0;

    s->p += found ? n : 0;
    return found;
}

/* ---- walking ---- */

static size_t extent_of(const struct json_value *value)
{
    return value->kind == JSON_ARRAY || value->kind == JSON_OBJECT ? value->extent : 1;
}

const struct json_value *json_first(const struct json_value *container)
{
    return container->size != 0 ? container + 1 : NULL;
}

const struct json_value *json_next(const struct json_value *container, const struct json_value *item)
{
    const struct json_value *end = container + container->extent;

    /* In an object, step from the key to its value. Then skip the value with all that it contains. */
    do {
        item += container->kind == JSON_OBJECT;
        item += extent_of(item);
    } while (item < end && item->kind == JSON_REPEATED_KEY);
    return item < end ? item : NULL;
}

const struct json_value *json_member(const struct json_value *object, const char *key)
{
    const struct json_value *found = json_is(object, JSON_OBJECT) ? json_first(object) : NULL;

    while (found != NULL && strcmp(found->text, key) != 0) {
        found = json_next(object, found);
    }
    return found != NULL ? json_value_of(found) : NULL;
}

/* ---- arrays and objects ---- */

static int by_text_and_place(const void *left, const void *right)
{
    const struct json_value *a = *(const struct json_value *const *)left, *b = *(const struct json_value *const *)right;
    int order = strcmp(a->text, b->text);

    return order != 0 ? order : (a > b) - (a < b);
}

/* Gives the first of equal keys the value of the last. */
static bool merge_equal_keys(struct parser *s, struct json_value *object)
{
    struct json_value **keys = (struct json_value **)malloc(object->size * sizeof(struct json_value *));
    struct json_value *key = object + 1;
    uint32_t n = object->size;

    if (keys == NULL) {
        return give_up(s, JSON_NO_MEMORY);
    }
    for (uint32_t i = 0; i < n; i++) {
        keys[i] = key;
        key += 1 + extent_of(key + 1);
    }

    /* Sorting puts equal keys side by side, without comparing every pair of a large object. */
    qsort((void *)keys, n, sizeof(struct json_value *), by_text_and_place);
    for (uint32_t first = 0, i = 1; i < n; i++) {
        if (strcmp(keys[i]->text, keys[first]->text) != 0) {
            first = i;
            continue;
        }
        keys[first]->size = (uint32_t)(keys[i] + 1 - keys[first]);
        keys[i]->kind = JSON_REPEATED_KEY;
        object->size--;
    }
    free((void *)keys);
    return true;
}

static bool read_value(struct parser *s);

/* Parses one key of an object, its colon and its value. */
static bool read_member(struct parser *s)
{
    struct json_value *key = s->next;
    const char *first;

    skip_blanks(s);
    first = s->p;
    if (!at_string(s)) {
        return refuse(s, "expected a key in double quotes");
    }
    if (!read_string(s)) {
        return false;
    }

    /* Keys are compared as C strings, so a NUL would cut one short. */
    if (strlen(key->text) != key->size) {
        s->p = first;
        return refuse(s, "a key has a NUL character; choose another name");
    }

    /* read_string has added a string. As a key, its size is the distance to its value, which comes next. */
    key->kind = JSON_KEY;
    key->size = 1;
    return take(s, ':') ? read_value(s) : refuse(s, "expected a colon");
}

/* Parses what follows the opening bracket of an array or an object, up to and including `close`. */
static bool read_contents(struct parser *s, struct json_value *container, char close)
{
    if (take(s, close)) {
        return true;
    }
    while (close == ']' ? read_value(s) : read_member(s)) {
        container->size++;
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

/* Parses an array or an object, within the limits on depth and on the number of objects. */
static bool read_container(struct parser *s)
{
    struct json_value *container = s->next;
    bool is_array = *s->p++ == '[';

    if (s->left.depth == 0) {
        return give_up(s, JSON_TOO_DEEP);
    }
    if (!is_array && s->left.objects-- == 0) {
        return give_up(s, JSON_TOO_MANY_OBJECTS);
    }
    add(s, (struct json_value){.kind = is_array ? JSON_ARRAY : JSON_OBJECT});
    s->left.depth--;
    if (!read_contents(s, container, is_array ? ']' : '}')) {
        return false;
    }
    s->left.depth++;

    /* The contents follow the container in the array of values, so their extent is known only now. */
    container->extent = (size_t)(s->next - container);
    return is_array || container->size < 2 || merge_equal_keys(s, container);
}

/* Parses any one value, and appends it and its contents to the array of values. */
static bool read_value(struct parser *s)
{
    skip_blanks(s);
    if (*s->p == '[' || *s->p == '{') {
        return read_container(s);
    }
    if (at_string(s)) {
        return read_string(s);
    }
    if (*s->p == '-' || isdigit((unsigned char)*s->p)) {
        return read_number(s);
    }
    if (take_word(s, "true")) {
        return add(s, (struct json_value){.kind = JSON_BOOLEAN, .integer = 1});
    }
    if (take_word(s, "false")) {
        return add(s, (struct json_value){.kind = JSON_BOOLEAN, .integer = 0});
    }
    if (take_word(s, "null")) {
        return add(s, (struct json_value){.kind = JSON_NULL});
    }
    return refuse(s, "expected a string in double quotes, a number, an array, an object, true, false or null");
}

/* ---- the whole text ---- */

static bool read_text(struct parser *s)
{
    if (strncmp(s->p, "\xff\xfe", 2) == 0 || strncmp(s->p, "\xfe\xff", 2) == 0) {
        return refuse(s, "there is the byte order mark of UTF-16; send UTF-8");
    }
    if (!read_value(s)) {
        return false;
    }
    skip_blanks(s);
    return s->p == s->end || s->left.lenient || refuse(s, "there is more text after the JSON value");
}

/* Returns an upper bound for the number of values and keys: all but the first follow one of these characters. Room that
 * is not needed is never touched. */
static size_t most_values(const char *text, size_t n)
{
    size_t most = 1;

    for (size_t i = 0; i < n; i++) {
        most += text[i] == ',' || text[i] == ':' || text[i] == '[' || text[i] == '{';
    }
    return most;
}

/* Parses a JSON text into a tree of values, or says where it is wrong. */
enum json_verdict json_input_parse(
    const char *text, size_t n, struct json_limits limits, struct json_value **root, char problem[JSON_PROBLEM_MAX])
{
    const char *start = utf8_after_mark(text);
    struct parser s = {.p = start, .end = text + n, .left = limits, .verdict = JSON_GOOD};
    size_t most = most_values(text, n);

    /* One allocation holds all values and then all strings, so nothing moves or needs a check for room during the
     * parse. */
    struct json_value *values = n < INT_MAX ? malloc(most * sizeof *values + n + 1) : NULL;

    if (values == NULL) {
        return JSON_NO_MEMORY;
    }
    s.next = values;
    s.strings = (char *)(values + most);
    if (read_text(&s)) {
        *root = values;
        return JSON_GOOD;
    }
    free(values);
    if (s.verdict == JSON_INVALID) {
        struct text_place place = utf8_place(start, (size_t)(s.p - start));

        snprintf(problem, JSON_PROBLEM_MAX, "line %zu, column %zu: %s", place.line, place.column,
            start == s.end ? "it is empty" : s.fault);
    }
    return s.verdict;
}
