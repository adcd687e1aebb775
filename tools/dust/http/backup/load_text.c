#include "tools/dust/http/backup/load_text.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "tools/dust/common/other_format.h"
#include "tools/dust/common/sql_dump.h"
#include "vfs/util/text_check.h"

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
static unsigned check(struct sql_reader *in, char error[HTTP_ERROR_MAX])
{
    const char *sql = NULL;
    bool has_statement = false;
    int problem;

    while ((problem = sql_reader_next(in, &sql)) == 0 && sql != NULL) {
        struct text_fault fault;

        if (!text_check(sql, strlen(sql), in->line, &fault)) {
            return refuse_bytes(in->fd, fault.line, false, error);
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
    if (sql_dump_ends_with_errors(in->comments)) {
        snprintf(error, HTTP_ERROR_MAX, DUMP_HAS_ERRORS);
        return 400;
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
    struct sql_reader in = {.fd = fd, .limit = limit};
    unsigned status = check(&in, error);

    sql_reader_deinit(&in);
    return status;
}
