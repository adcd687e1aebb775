/* script_text - what the scripts of a diff and of an undo have in common. */
#ifndef DUST_TOOLS_CHANGES_DIFF_SCRIPT_TEXT_H
#define DUST_TOOLS_CHANGES_DIFF_SCRIPT_TEXT_H

#include "tools/dust/changes/diff/objects.h"

/* A format for sqlite3_mprintf. Each %w is the full-text table. */
#define REBUILD_SQL "INSERT INTO \"%w\"(\"%w\") VALUES('rebuild')"

/* VERDICT_SQL and a condition that is false roll the transaction back, with the message that the table was given. */
#define VERDICT_TABLE_SQL "CREATE TEMP TABLE IF NOT EXISTS dust_verdict(ok CONSTRAINT \"%w\" CHECK(ok IS 1))"
#define VERDICT_SQL "INSERT OR ROLLBACK INTO temp.dust_verdict SELECT "
#define DROP_VERDICT_SQL "DROP TABLE IF EXISTS temp.dust_verdict"

/* The sqlite3 shell drops a carriage return at the end of a line, and can take a line "go" or "/" for a semicolon. */
#define CHANGED_TEXT "a definition was not stored exactly. The sqlite3 shell changes some lines, so use another program"

/* Prints the text to stdout, and empties it. */
int script_flush(sqlite3_str *text, struct err *e);

/* DUST_REFUSED: no statement in a script can give the object exactly its text. */
int definition_check(const struct db_object *o, struct err *e);

/* What has to come between the text of an object that passes that check and the semicolon. */
const char *definition_ending(const struct db_object *o);

/* An expression without control characters, as from append_exact. */
void append_exact_text(sqlite3_str *out, const char *text, int encoding);

/* A condition: the database has an object with exactly this text. */
void append_is_defined(sqlite3_str *out, const struct db_object *o, int encoding);

#endif
