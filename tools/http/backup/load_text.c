#include "tools/http/backup/load_text.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "tools/common/utf8.h"

#define UNPACK "; unpack it first, because only gzip is unpacked here"
#define CONVERT "text in UTF-16; convert it to UTF-8"

/* What the file is instead of SQL, or NULL if its first bytes do not tell. */
static const char *other_format(int fd)
{
    static const struct {
        off_t offset;
        const char *magic, *what;
    } formats[] = {
        {0, "PK\x03\x04", "a zip file" UNPACK},
        {0, "\x28\xb5\x2f\xfd", "a zstd file" UNPACK},
        {0, "\xfd\x37zXZ", "an xz file" UNPACK},
        {0, "BZh", "a bzip2 file" UNPACK},
        {257, "ustar", "a tar file" UNPACK},
        {0, "\xff\xfe", CONVERT},
        {0, "\xfe\xff", CONVERT},
        {0, "\x37\x7f\x06", "a write-ahead log; checkpoint its database, and send the database file"},
    };
    char found[8];

    for (size_t i = 0; i < sizeof formats / sizeof formats[0]; i++) {
        size_t n = strlen(formats[i].magic);

        if (pread(fd, found, n, formats[i].offset) == (ssize_t)n && memcmp(found, formats[i].magic, n) == 0) {
            return formats[i].what;
        }
    }
    return NULL;
}

/* Explains that the upload is not text, by naming its format if that is known. `line` has a NUL, or else a byte that is
 * not UTF-8. */
static unsigned refuse_bytes(int fd, uint64_t line, bool is_nul, char error[HTTP_ERROR_MAX])
{
    const char *format = other_format(fd);

    if (format != NULL) {
        snprintf(error, HTTP_ERROR_MAX, "the body is %s", format);
    } else {
        snprintf(error, HTTP_ERROR_MAX, "%s (line %" PRIu64 ")",
            is_nul ? "the body has a NUL byte, so it is neither SQL text in UTF-8 nor a SQLite file"
                   : "the SQL is not UTF-8; convert it, for example with iconv, or load the database file instead",
            line);
    }
    return 400;
}

/* Reads all statements, and returns 0 or a status as load_text_check does. */
static unsigned check(struct reader *in, char error[HTTP_ERROR_MAX])
{
    const char *sql = NULL;
    bool has_statement = false;
    int problem;

    while ((problem = reader_next(in, &sql)) == 0 && sql != NULL) {
        size_t n = strlen(sql), valid = utf8_valid_size(sql, n);

        if (valid != n) {
            return refuse_bytes(in->fd, in->line + utf8_place(sql, valid).line - 1, false, error);
        }
        has_statement = has_statement || *sql != ';';
    }
    if (problem == EILSEQ) {
        return refuse_bytes(in->fd, in->line, true, error);
    }
    if (problem == EMSGSIZE) {
        snprintf(error, HTTP_ERROR_MAX,
            "a statement is longer than %zu bytes; split it, or raise --http-max-body above that (line %" PRIu64 ")",
            in->limit, in->line);
        return 413;
    }
    if (problem != 0) {
        snprintf(error, HTTP_ERROR_MAX, "cannot read the upload: %s", strerror(problem));
        return 500;
    }
    if (!has_statement) {
        snprintf(error, HTTP_ERROR_MAX, "%s. Check the file, and send it with `curl -X POST -T FILE`",
            in->offset == 0 ? "the body is empty"
                            : "the body has only comments, as when `curl -d` has removed its line breaks");
        return 400;
    }
    return 0;
}

unsigned load_text_check(int fd, size_t limit, char error[HTTP_ERROR_MAX])
{
    struct reader in = {.fd = fd, .limit = limit};
    unsigned status = check(&in, error);

    reader_deinit(&in);
    return status;
}
