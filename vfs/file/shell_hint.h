/* shell_hint - tells the user of the sqlite3 shell what the shell itself does not.
 *
 * A VFS cannot supply the text of an error, so the shell shows only "database is locked" or "disk I/O error". If a
 * majority is missing, dust says so: only in a program named sqlite3 whose standard input and standard error are both
 * terminals, and once for each statement, however often a busy handler retries. */
#ifndef DUST_VFS_SHELL_HINT_H
#define DUST_VFS_SHELL_HINT_H

struct dfile;

/* Prints the hint for the failure in f->last, which the caller knows to be due to a missing majority. */
void shell_hint_no_majority(struct dfile *f);

/* The statement `sql` has lost its transaction. Prints why, also without a terminal, if it is the COMMIT of the shell's
 * .import, whose result the shell ignores. */
void shell_hint_failed_commit(const struct dfile *f, const char *sql);

#endif
