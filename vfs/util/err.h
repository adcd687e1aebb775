/* err - dust's own result codes, and the message that goes with a failure.
 *
 * Every function that can fail returns one of these codes: 0 (DUST_OK) or a positive number, which is an outcome
 * that the caller must handle or pass on. A function that takes a `struct err *` fills it when, and only when, it
 * returns non-zero; the pointer may be NULL. The text says what is wrong and what to do; it is what a user reads.
 * Codes of SQLite and libraft appear only where those libraries call us or we call them. */
#ifndef DUST_VFS_ERR_H
#define DUST_VFS_ERR_H

#include <stdarg.h>

#define DUST_CODES(X)                                                                                        \
    X(NOMEM, "out of memory")                                                                                \
    X(IO, "disk I/O error")                                                                                  \
    X(FULL, "disk is full")                                                                                  \
    X(CORRUPT, "corrupt or malformed data")                                                                  \
    X(VERSION, "unsupported format or version")                                                              \
    X(MISUSE, "invalid parameter or state for this call")                                                    \
    X(BUSY, "a required resource is busy")                                                                   \
    X(STALE, "the database has changed since it was read")                                                   \
    X(VOID, "aborted because another transaction was committed first")                                       \
    X(UNKNOWN, "the outcome is unknown")                                                                     \
    X(NOLEADER, "no leader can be reached")                                                                  \
    X(REFUSED, "not permitted")                                                                              \
    X(EXISTS, "already in use")                                                                              \
    X(NOTFOUND, "not found")                                                                                 \
    X(TOOBIG, "a limit was exceeded")                                                                        \
    X(CLOSED, "shutting down")                                                                               \
    X(AGAIN, "temporarily unavailable; try again")                                                           \
    X(MOVED, "a file was removed, renamed or replaced")                                                      \
    X(INTERRUPTED, "interrupted by the application")                                                         \
    X(REPLACED, "the database file was deleted or replaced")

enum dust_code {
    DUST_OK = 0,
#define X(name, text) DUST_##name,
    DUST_CODES(X)
#undef X
        DUST_N_CODES
};

#define ERR_TEXT_MAX 640

struct err {
    int code; /* enum dust_code */
    char text[ERR_TEXT_MAX];
};

/* Put '?' for every byte that is not part of a character in UTF-8: of one that was cut, or of a name in another encoding.
 * There are programs that get no error at all if its text is not UTF-8, but one about that. */
void text_mend(char *text);

/* Fill *e (if not NULL) with the code and the formatted text, mended. Returns the code. Any thread. */
int err_set(struct err *e, int code, const char *fmt, ...) __attribute__((format(printf, 3, 4)));
int err_setv(struct err *e, int code, const char *fmt, va_list ap) __attribute__((format(printf, 3, 0)));

/* As err_set, with ": <strerror(errnum)>" appended; the code is DUST_FULL for ENOSPC and EDQUOT, DUST_NOMEM for
 * ENOMEM, else DUST_IO. Returns the code. */
int err_sys(struct err *e, int errnum, const char *fmt, ...) __attribute__((format(printf, 3, 4)));

/* Add to the text of *e, which tells of a failure already. NULL is fine.
 *
 * Here and above, a text that is too long loses the middle of its paths, or its own middle, and keeps its end. */
void err_add(struct err *e, const char *fmt, ...) __attribute__((format(printf, 2, 3)));

/* The general meaning of a code; never NULL. */
const char *err_text(int code);

#endif
