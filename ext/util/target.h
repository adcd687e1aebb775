/* target - what a statement changes, by its text. */
#ifndef DUST_EXT_TARGET_H
#define DUST_EXT_TARGET_H

#include <stdbool.h>
#include <stddef.h>

#include "vfs/util/sql_scan.h"

#define TARGET_NAME_MAX 256 /* bytes, with the end */

struct target {
    char schema[TARGET_NAME_MAX]; /* "" if none is named */
    char table[TARGET_NAME_MAX]; /* or index */
};

/* A word, a quoted string or name, or one other byte. *sql moves past it. first_token skips empty statements. */
struct token next_token(const char **sql);
struct token first_token(const char **sql);

/* False if its first byte is another letter than this one, in either case. What is asked of every statement asks this first. */
static inline bool may_begin_with(const char *sql, char letter)
{
    int first = sql[0] | 0x20;

    return first == (letter | 0x20) || first < 'a' || first > 'z';
}

/* Is it an INSERT, REPLACE, UPDATE or DELETE? Then *t tells of which table, "" if it cannot be made out. */
bool target_of(const char *sql, struct target *t);

/* Is it a CREATE TABLE or INDEX? Then *t tells which, always with a schema. */
bool creates(const char *sql, struct target *t);

/* The parts of `PRAGMA [schema.]name`, with an optional value after "(" or "=". A part is "" if it is missing or too long. */
struct pragma_text {
    char schema[TARGET_NAME_MAX], name[TARGET_NAME_MAX], value[TARGET_NAME_MAX];
};

/* False: it is another statement. */
bool pragma_of(const char *sql, struct pragma_text *out);

/* Is this its first word? */
bool begins_with(const char *sql, const char *word);

bool is_commit(const char *sql);
bool is_rollback(const char *sql); /* of the transaction, not to a savepoint */

bool is_vacuum(const char *sql); /* with INTO or without */

/* A VACUUM … INTO reads the database, and writes another file. */
bool is_vacuum_into(const char *sql);

#endif
