#include "vfs/util/err.h"

#include <errno.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

/* The bytes of the character that begins here; 0: it is none. The Unicode Standard, table 3-7. */
static size_t character(const uint8_t *p)
{
    static const struct {
        uint8_t from, to, second_from, second_to, n;
    } kinds[] = {{0xc2, 0xdf, 0x80, 0xbf, 2}, {0xe0, 0xe0, 0xa0, 0xbf, 3}, {0xe1, 0xec, 0x80, 0xbf, 3},
        {0xed, 0xed, 0x80, 0x9f, 3}, {0xee, 0xef, 0x80, 0xbf, 3}, {0xf0, 0xf0, 0x90, 0xbf, 4}, {0xf1, 0xf3, 0x80, 0xbf, 4},
        {0xf4, 0xf4, 0x80, 0x8f, 4}};

    if (*p < 0x80) {
        return 1;
    }
    for (size_t i = 0; i < sizeof kinds / sizeof kinds[0]; i++) {
        if (*p >= kinds[i].from && *p <= kinds[i].to && p[1] >= kinds[i].second_from && p[1] <= kinds[i].second_to) {
            size_t n = 2;

            while (n < kinds[i].n && (p[n] & 0xc0) == 0x80) {
                n++;
            }
            return n == kinds[i].n ? n : 0;
        }
    }
    return 0;
}

void text_mend(char *text)
{
    while (*text != '\0') {
        size_t n = character((const uint8_t *)text);

        if (n == 0) {
            *text = '?';
        }
        text += n != 0 ? n : 1;
    }
}

int err_setv(struct err *e, int code, const char *fmt, va_list ap)
{
    if (e != NULL) {
        e->code = code;
        vsnprintf(e->text, sizeof e->text, fmt, ap);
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
    char more[ERR_TEXT_MAX / 2];
    size_t n, room;
    va_list ap;

    if (e == NULL) {
        return;
    }
    va_start(ap, fmt);
    vsnprintf(more, sizeof more, fmt, ap);
    va_end(ap);
    n = strlen(e->text);
    room = sizeof e->text - strlen(more) - 1;
    strcpy(e->text + (n < room ? n : room), more);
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
