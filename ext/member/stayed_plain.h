/* stayed_plain - says on stderr that the DUST_ variables have left a program's database plain.
 *
 * A correct program may open other databases before its member, so the library waits for what the process does next:
 *
 *   nothing noted ──a file stays plain──▶ noted ──exit, or 2 s if it looks like a typing error──▶ said
 *   any ──the process opens a member, or tries to──▶ settled: nothing is said
 *
 * Nor is anything said for a helper of a program: the member that the variables describe is in use, or they come from an
 * ancestor that has loaded dust. The command and `dust run` have messages of their own.
 *
 * Failure: the process is killed first, or ends by _exit(). Then only SQLite's log has the warning. Any thread. */
#ifndef DUST_EXT_MEMBER_STAYED_PLAIN_H
#define DUST_EXT_MEMBER_STAYED_PLAIN_H

#include <stdbool.h>

/* `list` and `bind` are DUST_DB and DUST_BIND, or NULL. It keeps the first file, or the first that `is_typo`. */
void stayed_plain_note(const char *path, const char *why, const char *list, const char *bind, bool is_typo);

void stayed_plain_settle(void);

#endif
