#include "vfs/util/err.h"

#include <errno.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "vfs/util/utf8_character.h"

#define ELLIPSIS "..."
#define WORD_KEPT 60u

void text_mend(char *text)
{
    while (*text != '\0') {
        size_t n = utf8_character_size((const uint8_t *)text, UTF8_CHARACTER_MAX);

        if (n == 0) {
            *text = '?';
        }
        text += n != 0 ? n : 1;
    }
}

/* Puts "..." in place of the middle of the n bytes at `part`, so that they become `by` fewer. */
static void elide(char *part, size_t n, size_t by)
{
    size_t from = (n - by - strlen(ELLIPSIS)) / 2, to = from + by + strlen(ELLIPSIS);

    while (from > 0 && (part[from] & 0xc0) == 0x80) {
        from--;
    }
    while ((part[to] & 0xc0) == 0x80) {
        to++;
    }
    memmove(mempcpy(part + from, ELLIPSIS, strlen(ELLIPSIS)), part + to, strlen(part + to) + 1);
}

/* The cause is at the beginning of a text, and the remedy at its end. So one that is too long loses the middle of its
 * longest words, which are paths, or else its own middle. */
static void fit(struct err *e, char *text)
{
    for (size_t n; (n = strlen(text)) >= sizeof e->text;) {
        size_t excess = n - sizeof e->text + 1, longest = 0;
        char *word = text;

        for (char *p = text; *p != '\0'; p += strspn(p, " ")) {
            size_t length = strcspn(p, " ");

            word = length > longest ? p : word;
            longest = length > longest ? length : longest;
            p += length;
        }
        if (longest > WORD_KEPT) {
            elide(word, longest, excess < longest - WORD_KEPT ? excess : longest - WORD_KEPT);
        } else {
            elide(text, n, excess);
        }
    }
    strcpy(e->text, text);
}

int err_setv(struct err *e, int code, const char *fmt, va_list ap)
{
    if (e != NULL) {
        va_list again;
        char *whole;

        e->code = code;
        va_copy(again, ap);
        if (vsnprintf(e->text, sizeof e->text, fmt, ap) >= (int)sizeof e->text && vasprintf(&whole, fmt, again) >= 0) {
            fit(e, whole);
            free(whole);
        }
        va_end(again);
        text_mend(e->text);
    }
    return code;
}

int err_set(struct err *e, int code, const char *fmt, ...)
{
    va_list ap;

    va_start(ap, fmt);
    err_setv(e, code, fmt, ap);
    va_end(ap);
    return code;
}

void err_add(struct err *e, const char *fmt, ...)
{
    struct err more;
    char *whole;
    size_t n;
    va_list ap;

    if (e == NULL) {
        return;
    }
    va_start(ap, fmt);
    err_setv(&more, DUST_OK, fmt, ap);
    va_end(ap);
    n = strlen(e->text);
    if (n + strlen(more.text) >= sizeof e->text && asprintf(&whole, "%s%s", e->text, more.text) >= 0) {
        fit(e, whole);
        free(whole);
    } else {
        snprintf(e->text + n, sizeof e->text - n, "%.*s", (int)(sizeof e->text - n - 1), more.text);
    }
    text_mend(e->text);
}

int err_sys(struct err *e, int errnum, const char *fmt, ...)
{
    int code = errnum == ENOSPC || errnum == EDQUOT ? DUST_FULL : errnum == ENOMEM ? DUST_NOMEM : DUST_IO;
    char reason[128];
    va_list ap;

    if (e == NULL) {
        return code;
    }
    va_start(ap, fmt);
    err_setv(e, code, fmt, ap);
    va_end(ap);
    err_add(e, ": %s", strerror_r(errnum, reason, sizeof reason));
    return code;
}

const char *err_text(int code)
{
    static const char *const texts[] = {
        "ok",
#define X(name, text) text,
        DUST_CODES(X)
#undef X
    };

    return code >= 0 && code < DUST_N_CODES ? texts[code] : "unknown error";
}
