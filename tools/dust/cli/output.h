/* output - prints rows, as a table or as JSON. */
#ifndef DUST_TOOLS_DUST_OUTPUT_H
#define DUST_TOOLS_DUST_OUTPUT_H

#include <sqlite3.h>
#include <stdbool.h>

/* Print the rows of one statement: columns aligned under their names, or JSON objects in the command's one array.
 * SQLite's code. */
int print_rows(sqlite3_stmt *stmt, bool json);

/* Print one row as a JSON object on a line of its own, or its columns with blanks between. */
void print_row_line(sqlite3_stmt *stmt, bool json);

/* Close that array, which is empty if no row was printed. */
void print_json_end(void);

#endif
