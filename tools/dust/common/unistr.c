#include "tools/dust/common/unistr.h"

#include <ctype.h>
#include <stdlib.h>
#include <string.h>

#include "tools/dust/common/utf8.h"

#define BUILT_IN_SINCE 3050000
#define CODE_POINT_MAX 0x10ffffUL

/* Appends the character of one escape. After a backslash comes another one, or XXXX, uXXXX, +XXXXXX or UXXXXXXXX.
 * Returns what follows, or NULL. */
static const char *append_escape(sqlite3_str *out, const char *p)
{
    size_t n = *p == 'U' ? 8 : *p == '+' ? 6 : 4;
    char digits[9] = "", character[UTF8_CHARACTER_MAX];
    unsigned long code;

    if (*p == '\\') {
        sqlite3_str_appendchar(out, 1, '\\');
        return p + 1;
    }
    p += n > 4 || *p == 'u';
    for (size_t i = 0; i < n; i++) {
        if (!isxdigit((unsigned char)p[i])) {
            return NULL;
        }
        digits[i] = p[i];
    }
    code = strtoul(digits, NULL, 16);
    if (code > CODE_POINT_MAX) {
        return NULL;
    }
    sqlite3_str_append(out, character, (int)utf8_encode((uint32_t)code, character));
    return p + n;
}

/* Implements unistr(TEXT), which replaces each backslash escape by its character. NULL gives NULL. */
static void unistr(sqlite3_context *ctx, int argc, sqlite3_value **argv)
{
    const char *p = (const char *)sqlite3_value_text(argv[0]);
    sqlite3_str *out;

    (void)argc;
    if (p == NULL) {
        return;
    }
    out = sqlite3_str_new(NULL);
    while (p != NULL && *p != '\0') {
        int plain = (int)strcspn(p, "\\");

        sqlite3_str_append(out, p, plain);
        p = p[plain] == '\\' ? append_escape(out, p + plain + 1) : p + plain;
    }
    if (p == NULL) {
        sqlite3_result_error(ctx, "invalid Unicode escape", -1);
    } else if (sqlite3_str_errcode(out) != SQLITE_OK) {
        sqlite3_result_error_code(ctx, sqlite3_str_errcode(out));
    } else {
        int n = sqlite3_str_length(out);

        sqlite3_result_text(ctx, n > 0 ? sqlite3_str_value(out) : "", n, SQLITE_TRANSIENT);
    }
    sqlite3_free(sqlite3_str_finish(out));
}

void unistr_provide(sqlite3 *db, bool provide)
{
    if (sqlite3_libversion_number() < BUILT_IN_SINCE) {
        sqlite3_create_function(
            db, "unistr", 1, SQLITE_UTF8 | SQLITE_DIRECTONLY, NULL, provide ? unistr : NULL, NULL, NULL);
    }
}
