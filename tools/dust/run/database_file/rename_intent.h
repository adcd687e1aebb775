/* rename_intent - makes the rename of a directory whole with --data, although the log renames its databases, and its other files follow
 * in a later cut. The intent is a hidden symbolic link at the top of the directory, which has both names and is replicated as a file.
 *
 *   noted ──the barrier stores it, and the log renames the databases──▶ the files move ──▶ the intent is removed
 *
 * Invariant: a stored version of the files that lacks a part of the move has the intent.
 *
 * Failure cases
 *   - The machine or the program dies at any step: before the next start, the move is finished if the databases have moved.
 *   - The rename fails without a majority, and may still take effect: the intent stays until then, or until the rename is repeated.
 *   - The program's user may not write to the top: the files keep their old names. */
#ifndef DUST_TOOLS_DATABASE_FILE_RENAME_INTENT_H
#define DUST_TOOLS_DATABASE_FILE_RENAME_INTENT_H

/* They do nothing unless both paths are below the directory of --data. */
void rename_intent_note(const char *from, const char *to);
void rename_intent_remove(const char *from);

/* Calls `finish` for each intent, and removes that. No program may be running. */
typedef void (*rename_finish_fn)(const void *ctx, const char *from, const char *to);
void rename_intent_finish_all(rename_finish_fn finish, const void *ctx);

#endif
