/* literal - writes a stored value as SQL text that SQLite reads back to the same value, bit for bit. */
#ifndef DUST_TOOLS_COMMON_LITERAL_H
#define DUST_TOOLS_COMMON_LITERAL_H

#include <sqlite3.h>

/* SQLite does not always round a decimal number correctly, so each one is tried with this statement. */
#define LITERAL_PARSER_SQL "SELECT CAST(?1 AS REAL)"

/* Appends a column of the current row. The text is valid UTF-8 and has no NUL. Returns a SQLite result code. */
int literal_append(sqlite3_str *out, sqlite3_stmt *row, int column, sqlite3_stmt *parser);

void literal_append_real(sqlite3_str *out, double value, sqlite3_stmt *parser);
void literal_append_blob(sqlite3_str *out, const unsigned char *bytes, int n);

/* Appends a statement from sqlite_schema, with a semicolon and a line feed. Returns a SQLite result code. */
int literal_append_statement(sqlite3_str *out, const char *sql);

#endif
