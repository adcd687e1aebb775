#include "tools/dust/member/sql_input.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <signal.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "tools/dust/cli/connect.h"
#include "tools/dust/cli/stream_names.h"
#include "tools/dust/cli/temporary.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/other_format.h"
#include "tools/dust/common/sql_blank.h"
#include "tools/dust/common/sql_dump.h"
#include "tools/dust/common/unnamed_file.h"
#include "tools/dust/restore/pipes.h"
#include "vfs/util/fd.h"
#include "vfs/util/file_tests.h"
#include "vfs/util/text_check.h"
#include "vfs/util/text_match.h"

#define STATEMENT_BYTES_MAX ((size_t)1000000000) /* SQLite's own limit */
#define DUMP_OPENING "PRAGMA foreign_keys=OFF;"
#define VERBS                                                                                                          \
    "alter analyze attach begin commit create delete detach drop end explain insert pragma reindex release replace "   \
    "rollback savepoint select update vacuum values with"
#define NOTHING_RUN ". Nothing was run"

/* What the statements so far have shown. */
struct survey {
    struct sql_needs needs;
    uint64_t statements;
    uint64_t transaction_line; /* of the BEGIN that is open, or 0 */
    bool is_opening_only;      /* there is only the first line of a dump, or a part of that */
    bool is_cut;               /* the last statement ends in its first word, a text or a trigger */
    bool lacks_semicolon;      /* the last statement does, and it may have lost its end */
};

static bool begins_with_word(const char *sql, const char *words)
{
    struct token first = token_at(sql);

    return sql_word_is(first.at, first.n, words);
}

static void note_needs(const char *sql, struct sql_needs *needs)
{
    enum sql_intent intent = needs->intent == SQL_WRITES ? SQL_WRITES : sql_intent_of(sql);

    needs->intent = intent > needs->intent ? intent : needs->intent;
    needs->sets_consistency = needs->sets_consistency || strcasestr(sql, "dust_consistency") != NULL;
}

/* ---- an argument ---- */

static bool is_file_name(const char *sql)
{
    bool has_verb = begins_with_word(sql_skip_space(sql), VERBS);

    if (file_exists(sql)) {
        return !has_verb || strpbrk(sql, "./") != NULL;
    }
    return !has_verb && looks_like_path(sql) && *sql_skip_space(sql) != '\0' &&
           (sql[0] != '.' || strchr(sql, '/') != NULL);
}

int sql_input_check_argument(const char *sql, struct sql_needs *needs)
{
    struct text_fault fault;

    if (is_file_name(sql)) {
        return complain(EXIT_USAGE,
            "'%s' is a file's name, and not SQL. Give the file on standard input: dust sql app.db < %s", sql, sql);
    }
    if (!text_check(sql, strlen(sql), 1, &fault)) {
        return complain(EXIT_FAILED, "%s", text_fault_describe(&fault, "the SQL", (char[TEXT_FAULT_SIZE]){0}));
    }
    *needs = (struct sql_needs){.intent = SQL_READS};
    note_needs(sql, needs);
    return EXIT_OK;
}

/* ---- reading a stream ---- */

/* Replaces the descriptor by one that can be read twice, unless it is such a one. */
static int make_rereadable(struct sql_input *in)
{
    int stream = in->reader.fd, error;
    bool is_read_error = false;
    struct stat st;

    if (fstat(stream, &st) == 0 && S_ISREG(st.st_mode) && lseek(stream, 0, SEEK_CUR) == 0) {
        return EXIT_OK;
    }
    signal(SIGXFSZ, SIG_IGN);
    in->reader.fd = open_unnamed(temporary_directory());
    error = in->reader.fd < 0 ? errno : pipes_copy(stream, in->reader.fd, &is_read_error);
    close(stream);
    if (error != 0 && is_read_error) {
        return complain(EXIT_FAILED, "cannot read %s: %s", in->name, strerror(error));
    }
    if (error != 0) {
        return complain(EXIT_FAILED,
            "cannot store %s in %s: %s. Set TMPDIR to a directory with room for it, or redirect it from a file",
            in->name, temporary_directory(), strerror(error));
    }
    return EXIT_OK;
}

static int refuse_bytes(const struct sql_input *in, const struct text_fault *fault)
{
    const char *format = other_format(in->reader.fd);
    char start[sizeof "SQLite format 3"] = "";

    if (pread(in->reader.fd, start, sizeof start - 1, 0) > 0 && strcmp(start, "SQLite format 3") == 0) {
        format = "a database, and not SQL. Use `dust restore - NEW.db`";
    }
    if (format != NULL) {
        return complain(EXIT_FAILED, "%s is %s", in->name, format);
    }
    return complain(EXIT_FAILED, "%s", text_fault_describe(fault, in->name, (char[TEXT_FAULT_SIZE]){0}));
}

const char *sql_input_place(const struct sql_input *in, char out[SQL_INPUT_PLACE_SIZE])
{
    snprintf(out, SQL_INPUT_PLACE_SIZE, "%.240s, line %" PRIu64, in->name, in->reader.line);
    return out;
}

static int refuse_statement(const struct sql_input *in, const char *why)
{
    return complain(EXIT_FAILED, "%s: %s", sql_input_place(in, (char[SQL_INPUT_PLACE_SIZE]){0}), why);
}

int sql_input_next(struct sql_input *in, const char **sql)
{
    int error = sql_reader_next(&in->reader, sql);

    if (error == EILSEQ) {
        return refuse_bytes(in, &(struct text_fault){.line = in->reader.line, .cause = ": it has a NUL byte"});
    }
    if (error == EMSGSIZE) {
        return refuse_statement(
            in, "the statement is longer than SQLite's limit of 1 GB. Check its quotes, or split it");
    }
    return error == 0 ? EXIT_OK : complain(EXIT_FAILED, "cannot read %s: %s", in->name, strerror(error));
}

/* ---- checking it ---- */

/* For SQLite only a line feed ends a comment. So in a file with CR alone, the first comment would hide all the rest. */
static bool has_hidden_lines(const char *comments)
{
    const char *end = comments + sql_blank_size(comments);

    for (const char *p = comments; (p = memmem(p, (size_t)(end - p), "--", 2)) != NULL;) {
        p += strcspn(p, "\r\n");
        if (p >= end) {
            return false;
        }
        if (*p == '\r' && strchr("\n", p[strspn(p, "\r")]) == NULL) {
            return true;
        }
    }
    return false;
}

/* SQLite accepts a comment that is never closed, so the input may have lost any amount. */
static bool has_open_comment(const char *comments)
{
    for (const char *p = comments; *p != '\0'; p++) {
        if (has_prefix(p, "--")) {
            p += strcspn(p, "\n") - 1;
        } else if (has_prefix(p, "/*")) {
            p = strstr(p + 2, "*/");
            if (p == NULL) {
                return true;
            }
            p++;
        }
    }
    return false;
}

static bool ends_transaction(const char *sql)
{
    if (!begins_with_word(sql, "rollback")) {
        return begins_with_word(sql, "commit end");
    }
    for (struct token t = token_at(sql); t.n != 0; t = token_at(sql_skip_space(t.at + t.n))) {
        if (token_is(t, "to")) {
            return false;
        }
    }
    return true;
}

static int survey_statement(const struct sql_input *in, const char *sql, struct survey *s)
{
    size_t size = strlen(sql);
    struct text_fault fault;

    if (!text_check(sql, size, in->reader.line, &fault)) {
        return refuse_bytes(in, &fault);
    }
    if (sql[0] == '.') {
        return refuse_statement(in, DOT_COMMAND NOTHING_RUN);
    }
    if (sql[0] == ';') {
        return EXIT_OK;
    }
    if (begins_with_word(sql, "begin")) {
        s->transaction_line = in->reader.line;
    } else if (ends_transaction(sql)) {
        s->transaction_line = 0;
    }
    note_needs(sql, &s->needs);
    s->is_opening_only = s->statements++ == 0 && has_prefix(DUMP_OPENING, sql);

    /* A cut `DELETE FROM t WHERE …` may still be a statement, and would do something else. */
    s->lacks_semicolon = sql[size - 1] != ';' && sql_intent_of(sql) != SQL_READS;

    /* The reader returns what is left at the end, even inside a text or a trigger. */
    if (in->reader.start == in->reader.end) {
        s->is_cut = sql[size - 1] == ';' ? !sqlite3_complete(sql) : !begins_with_word(sql, VERBS);
    }
    return EXIT_OK;
}

/* Judges the end of the input. `last_line` is where its last statement begins. */
static int check_end(const struct sql_input *in, const struct survey *s, uint64_t last_line)
{
    if (s->statements == 0) {
        return complain(
            EXIT_FAILED, "%s has no SQL. Check the command that writes it, or give the SQL as an argument", in->name);
    }
    if (s->transaction_line != 0) {
        return complain(EXIT_FAILED,
            "%s ends in line %" PRIu64 ", without a COMMIT for the BEGIN in line %" PRIu64
            ". Is it cut, or is a quote open?" NOTHING_RUN,
            in->name, last_line, s->transaction_line);
    }
    if (s->is_opening_only) {
        return complain(EXIT_FAILED, "%s has only the first line of a dump, so it is cut" NOTHING_RUN, in->name);
    }
    if (s->lacks_semicolon) {
        return complain(EXIT_FAILED,
            "%s, line %" PRIu64
            ": the last statement writes, and has no semicolon. Add one, unless the input is cut" NOTHING_RUN,
            in->name, last_line);
    }
    if (s->is_cut || has_open_comment(in->reader.comments)) {
        return complain(EXIT_FAILED,
            "%s ends inside a statement or a comment, in or after line %" PRIu64
            ". Is it cut, or is a quote open?" NOTHING_RUN,
            in->name, last_line);
    }
    return EXIT_OK;
}

static int check_all(struct sql_input *in, struct sql_needs *needs)
{
    struct survey s = {.needs.intent = SQL_READS};
    uint64_t last_line = 1;
    const char *sql = "";
    int rv = EXIT_OK;

    while (rv == EXIT_OK && sql != NULL) {
        rv = sql_input_next(in, &sql);
        if (rv == EXIT_OK && has_hidden_lines(in->reader.comments)) {
            rv = refuse_statement(
                in, "a comment ends with CR alone, so SQLite would skip what follows. End each line with LF or CRLF");
        }
        if (rv == EXIT_OK && sql_dump_ends_with_errors(in->reader.comments)) {
            rv = complain(EXIT_FAILED, "%s, line %" PRIu64 ": " DUMP_HAS_ERRORS, in->name, last_line);
        }
        if (rv == EXIT_OK && sql != NULL) {
            last_line = in->reader.line;
            rv = survey_statement(in, sql, &s);
        }
    }
    *needs = s.needs;
    return rv == EXIT_OK ? check_end(in, &s, last_line) : rv;
}

int sql_input_open(const char *argument, struct sql_input *in, struct sql_needs *needs)
{
    int rv;

    in->name = strcmp(argument, "-") == 0 ? "standard input" : argument;
    in->reader = (struct sql_reader){.fd = -1, .limit = STATEMENT_BYTES_MAX};
    rv = stream_open(argument, O_RDONLY, &in->reader.fd);
    if (rv == EXIT_OK) {
        rv = make_rereadable(in);
    }
    if (rv == EXIT_OK) {
        rv = check_all(in, needs);
    }
    sql_reader_deinit(&in->reader);
    in->reader = (struct sql_reader){.fd = in->reader.fd, .limit = STATEMENT_BYTES_MAX};
    return rv;
}

void sql_input_close(struct sql_input *in)
{
    sql_reader_deinit(&in->reader);
    fd_close(in->reader.fd);
}
