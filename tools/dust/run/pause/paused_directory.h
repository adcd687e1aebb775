/* paused_directory - the directory of a pause, and what its steps share (README.md). The functions block, and return
 * dust's codes. One thread at a time. */
#ifndef DUST_TOOLS_PAUSE_PAUSED_DIRECTORY_H
#define DUST_TOOLS_PAUSE_PAUSED_DIRECTORY_H

#include <sqlite3.h>

#include "tools/dust/common/pause_record.h"
#include "tools/dust/run/database_file/content.h"
#include "tools/dust/run/pause/resume_request.h"

#define PAUSE_PATH_SIZE (2 * PAUSE_TEXT_SIZE + 64)
#define COMMITTED_MARK PAUSE_FILE_PREFIX "committed" /* see reopen.h */
#define STILL_WRITTEN "%s is still being written. Run `dust resume` again afterwards"

struct paused_directory {
    char path[PAUSE_TEXT_SIZE], first[PAUSE_TEXT_SIZE];
    struct file_rules rules; /* with the lock's token */
    sqlite3 *member;         /* open during a step */
    struct pause_record record;
    struct resume_request request;
    struct err e;
};

/* The path of a database in the directory, with a suffix such as "-wal". */
const char *paused_path(
    const struct paused_directory *p, const struct paused_database *d, const char *suffix, char out[PAUSE_PATH_SIZE]);
#define OWN_PATH(p, d, suffix) paused_path(p, d, suffix, (char[PAUSE_PATH_SIZE]){0})

/* The path in the state directory where its plain file waits on the way out or in. */
const char *paused_staged_path(
    const struct paused_directory *p, const struct paused_database *d, const char *suffix, char out[PAUSE_PATH_SIZE]);
#define STAGED_PATH(p, d, suffix) paused_staged_path(p, d, suffix, (char[PAUSE_PATH_SIZE]){0})

/* Looks the database up by its id, and gives its present path and the index of its last commit. DUST_NOTFOUND: it was
 * dropped. */
int paused_look_up(struct paused_directory *p, uint64_t id, char path[PAUSE_PATH_SIZE], uint64_t *index);

/* Does a journal or a WAL with content lie beside its file? */
bool paused_has_journal(const struct paused_directory *p, const struct paused_database *d);

/* The first two go by a plain file's header. */
bool paused_is_database(const char *path);
bool paused_is_in_wal_mode(const char *path);
void paused_set_wal_mode(int fd, bool is_wal);

/* Refuses a file that any process has open. */
int paused_check_unused(const char *path, struct err *e);

/* Of its file and its WAL; 0 if it is gone. */
uint64_t paused_fingerprint(const struct paused_directory *p, const struct paused_database *d);

/* Is its file still the copy that was handed out? */
bool paused_is_untouched(const struct paused_directory *p, const struct paused_database *d);

/* Deletes a plain database with its journal and its WAL. */
void paused_delete_database(const char *path);

/* Renames a file, or copies it to another file system. DUST_EXISTS: `to` is taken. */
int paused_move(const char *from, const char *to, struct err *e);

/* Runs the step for each database with this finding, until it fails. */
typedef int (*paused_step_fn)(struct paused_directory *p, struct paused_database *d);
int paused_for_each(struct paused_directory *p, enum pause_finding finding, paused_step_fn step);

/* Has the comparison found any database changed, moved or deleted? */
bool paused_has_changes(const struct paused_directory *p);

int paused_save(struct paused_directory *p, enum pause_phase phase);

/* Flushes the directory's file system, and records that. */
int paused_flush(struct paused_directory *p);

/* Creates or removes the mark (vfs/paths/hand_out_mark.h), and waits until the member follows it. */
int paused_set_mark(struct paused_directory *p, bool is_marked);

/* Deletes the staged files. The second function also deletes the record. */
void paused_clear_stage(const struct paused_directory *p);
void paused_forget(struct paused_directory *p);

/* Is this a file or a directory of the member's own at the top of the directory, such as .member-dust? */
bool paused_is_state(const char *path);

/* Calls `visit` for each of the user's files, and for each state directory among them. It stops if that returns false. */
typedef bool (*paused_visit_fn)(void *ctx, const char *path, bool is_state_directory);
void paused_visit(const char *directory, paused_visit_fn visit, void *ctx);

/* Has the user any file there, apart from hidden ones at the top, which the pattern of a shell leaves behind? With
 * `skips_members`, a member's databases do not count either. */
bool paused_has_files(const char *directory, bool skips_members);

/* Makes plain files of the databases that a copy of a running member has brought. The member must have none there. */
void paused_strip_labels(const char *directory, const struct resume_request *request);

#endif
