/* tools/dust/changes/rows/virtual_table: the definition of a virtual table, from the schema of a database or an archive.
 *
 * The input's first line is that definition, and the rest is the definition of an ordinary table. The tokens that are found lie
 * within the text. Only a table that is named after the virtual table can be its own, and only NAME_content can hold its text. */
#include "tests/fuzz/fuzz.h"
#include "tools/dust/changes/rows/virtual_table.h"

static bool is_within(struct token t, const char *text)
{
    return t.at >= text && t.at + t.n <= text + strlen(text);
}

static void check_definitions(const char *virtual_sql, const char *sql)
{
    struct virtual_table v = virtual_table_parse(virtual_sql);

    check(is_within(v.module, virtual_sql));
    if (v.content == CONTENT_EXTERNAL) {
        check(v.content_table.n != 0 && is_within(v.content_table, virtual_sql));
    }
    check(virtual_table_role("docs", virtual_sql, "notes_content", sql) == ROLE_NONE);
    check(virtual_table_role("docs", virtual_sql, "docs_content", sql) != ROLE_INDEX);
    check(virtual_table_role("docs", virtual_sql, "docs_docsize", sql) != ROLE_CONTENT);
    check(virtual_table_storage(virtual_sql, "archive", sql) != STORAGE_CERTAIN);
    check(virtual_table_storage(virtual_sql, "chunks", sql) != STORAGE_NO);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const uint8_t *line_end = memchr(data, '\n', size);
    size_t n = line_end != NULL ? (size_t)(line_end - data) : size;
    char *virtual_sql = strndup((const char *)data, n);
    char *sql = strndup((const char *)data + n, size - n);

    check(virtual_sql != NULL && sql != NULL);
    check_definitions(virtual_sql, sql);
    free(virtual_sql);
    free(sql);
    return 0;
}
