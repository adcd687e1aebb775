/* handover - when root gives a directory to the application's user, the databases in it follow.
 *
 * Where the application runs first, it creates its databases and owns them. On a waiting member, dust has created them
 * for root before the entrypoint ran. The member's first database is given first, because those that arrive later get
 * its owner.
 *
 * Invariants
 *   - Only root gives, only what belongs to root, and only this member's databases. No mode changes.
 *   - A database that not everybody may read stays root's. The exception is one with the mode of a hidden first database that is
 *     given in the same step, because dust creates them so, and whoever has the first database can reach all others.
 *   - A subdirectory follows only if it holds nothing but such databases and dust's own files.
 *   - The new owner can change the directory meanwhile. So the file that was examined is changed through its descriptor, no symbolic
 *     link is followed, and a file with hard links stays as it is.
 *
 * After a failure or a crash a file still belongs to root, and the next handover tries again. `patterns` may be NULL. */
#ifndef DUST_TOOLS_DATABASE_FILE_HANDOVER_H
#define DUST_TOOLS_DATABASE_FILE_HANDOVER_H

/* The program has just set the owner of `dir`. Paths are absolute, without symbolic links. Any thread. */
void handover_directory(const char *patterns, const char *member, const char *dir);

/* For a change that no library sees, as by a static `chown` or from outside. `dust run` calls the first once at its start. The second
 * hands over if the member's directory was root's then, and is another user's now. Any thread. */
void handover_watch(const char *patterns, const char *member);
void handover_if_changed(void);

#endif
