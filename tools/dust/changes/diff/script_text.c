#include "tools/dust/changes/diff/script_text.h"

#include <stdio.h>
#include <string.h>

#include "tools/dust/archive/util/buffer.h"
#include "tools/dust/changes/diff/value_text.h"

/* Prints the part of the script that has been collected, unless building it has failed. */
int script_flush(sqlite3_str *text, struct err *e)
{
    size_t n = (size_t)sqlite3_str_length(text);

    if (sqlite3_str_errcode(text) == SQLITE_TOOBIG) {
        return err_set(
            e, DUST_TOOBIG, "a row is too large for a SQL statement. Leave out --sql, or use `dust restore`");
    }
    if (sqlite3_str_errcode(text) != SQLITE_OK) {
        return out_of_memory(e);
    }
    if (n != 0 && fwrite(sqlite3_str_value(text), 1, n, stdout) != n) {
        return err_set(e, DUST_CLOSED, "cannot write to standard output");
    }
    sqlite3_str_reset(text);
    return DUST_OK;
}

/* Decides whether a semicolon after the definition and `ending` ends the statement. */
static bool is_ended_by(const struct db_object *o, const char *ending)
{
    char *whole = sqlite3_mprintf("%s%s;", o->sql, ending);
    char *twice = sqlite3_mprintf("%s%s; x", o->sql, ending);

    /* If the text is still complete with a word after the semicolon, both lie inside a comment. */
    bool is_ended = whole != NULL && twice != NULL && sqlite3_complete(whole) != 0 && sqlite3_complete(twice) == 0;

    sqlite3_free(whole);
    sqlite3_free(twice);
    return is_ended;
}

/* The stored text can end inside a comment. A line feed after it becomes part of the text, except for a view. */
const char *definition_ending(const struct db_object *o)
{
    return o->kind == KIND_VIEW && !is_ended_by(o, "") ? "\n" : "";
}

int definition_check(const struct db_object *o, struct err *e)
{
    if (is_ended_by(o, definition_ending(o))) {
        return DUST_OK;
    }
    return err_set(e, DUST_REFUSED,
        "the definition of the %s %s ends inside a comment, which no script can reproduce. Leave out --sql, or use "
        "`dust restore`",
        o->type, o->name);
}

void append_exact_text(sqlite3_str *out, const char *text, int encoding)
{
    struct sql_value v = {
        .type = SQLITE_TEXT, .size = (uint32_t)strlen(text), .encoding = SQLITE_UTF8, .bytes = (const uint8_t *)text};

    append_exact(out, &v, encoding, NULL);
}

void append_is_defined(sqlite3_str *out, const struct db_object *o, int encoding)
{
    sqlite3_str_appendall(out, "EXISTS (SELECT 1 FROM main.sqlite_master WHERE sql = ");
    append_exact_text(out, o->sql, encoding);
    sqlite3_str_appendall(out, ")");
}
