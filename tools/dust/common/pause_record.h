/* pause_record - what the paused machine remembers of a pause, in its state directory (tools/dust/run/pause/README.md).
 *
 * The file is a series of texts that each end with a NUL: the numbers of struct pause_record with the boot id, its two texts of addresses, and then
 * one for each database.
 *
 * The operator may put an older copy of the state directory back, and a member must not run on that: it would have
 * forgotten its votes and a part of its log. Three signs tell a copy from the original, and chown changes only the last:
 *   - The record names its own inode and time of birth. It is written again at each start and stop.
 *   - The *stamp* is a file that every copy has. A pause gives it a modification time that no earlier copy has.
 *   - The *pulse* is a symbolic link whose time `dust run` keeps setting, so that rsync cannot take it for unchanged. A
 *     file would not do, because tar fails if one changes while it is read.
 *
 * `first` is the member's first database. Any thread and any process, but only `dust run` writes. */
#ifndef DUST_TOOLS_COMMON_PAUSE_RECORD_H
#define DUST_TOOLS_COMMON_PAUSE_RECORD_H

#include <stdint.h>

#include "vfs/paths/hand_out_mark.h"
#include "vfs/util/err.h"

#define PAUSE_RECORD PAUSE_FILE_PREFIX "record"
#define LEFT_RECORD SYNC_FILE_PREFIX "left" /* tools/dust/run/pause/left_databases.h */
#define PAUSE_PULSE PAUSE_FILE_PREFIX "pulse"
#define PAUSE_STAMP SYNC_FILE_PREFIX "exec.lock"
#define PAUSE_TEXT_SIZE 4096

/* The numbers of both are stored. */
enum pause_phase { PAUSE_HANDING_OUT = 0, PAUSE_OPEN = 1, PAUSE_COLLECTING = 2, PAUSE_DISCARDING = 3 };
enum pause_finding { FOUND_UNCHANGED = 0, FOUND_CHANGED = 1, FOUND_DELETED = 2, FOUND_NEW = 3 };

struct paused_database {
    uint64_t id;          /* 0 for a new one */
    uint64_t index;       /* of its last commit when it was handed out */
    uint64_t inode;       /* of the plain copy */
    uint64_t fingerprint; /* likewise; 0 if dust has made none */
    uint64_t compared;    /* the fingerprint of the file that the finding is about */
    enum pause_finding finding;
    char *name; /* its path below the directory */
};

/* What a member that has lost its state needs in order to join again. */
struct pause_peers {
    uint64_t others_have_majority;
    char bind[PAUSE_TEXT_SIZE], others[PAUSE_TEXT_SIZE]; /* the second has commas between the addresses */
};

struct pause_record {
    enum pause_phase phase;
    uint64_t token;        /* of the lock when the record was made */
    uint64_t is_flushed;   /* a power cut cannot have damaged the directory */
    uint64_t is_inherited; /* dust has not handed the directory out, but found it as it is */
    uint64_t had_files;
    uint64_t identity; /* of the record's own file */
    char boot[PAUSE_TEXT_SIZE];
    struct pause_peers peers;
    struct paused_database *databases;
    size_t n_databases;
};

bool pause_record_exists(const char *first);

/* DUST_NOTFOUND: there is none. The record is to be cleared after a failure too. */
int pause_record_load(const char *first, struct pause_record *out, struct err *e);

/* Saves it durably. The first time, that also sets the stamp. */
int pause_record_save(const char *first, struct pause_record *record, struct err *e);

/* The same for another file of this format, without the stamp. */
int pause_record_load_from(const char *first, const char *name, struct pause_record *out, struct err *e);
int pause_record_save_as(const char *first, const char *name, struct pause_record *record, struct err *e);

/* Is the directory open, with plain files? If so, `dust resume` is refused until this process and its children have ended. */
bool pause_keep_open(const char *first);

/* For the resume: returns a descriptor that keeps such processes waiting until it is closed, or -1 if there is one. */
int pause_lock_out_jobs(const char *first);

/* May the machine have lost power since the record was saved, before the directory was flushed? An unknown boot is another one. */
bool pause_record_had_power_cut(const struct pause_record *record);

/* Appends a database with a copy of this name. NULL: out of memory. */
struct paused_database *pause_record_add(struct pause_record *record, const char *name);

void pause_record_clear(struct pause_record *record);

/* Is the stamp as the record with this token has set it? */
bool pause_stamp_is_intact(const char *first, uint64_t token);

/* A copy by `dust backup` has no state directory, but it has a plain file with the name of the member's store of files. */
bool pause_find_saved_store(const char *first, char out[DATA_PATH_SIZE]);

/* A number that no copy of this file or directory has; 0 if it is missing. */
uint64_t pause_identity_of(const char *path);

/* Was the file with this record written by something other than pause_record_save_as? */
bool pause_record_is_copy(const char *first, const char *name, const struct pause_record *record);

/* For a member that is not running: is its state a copy that was made in a pause, or was it overwritten in one? */
bool pause_state_is_suspect(const char *first);

/* Have the other members refused this one as an older copy? */
bool pause_state_is_refused(const char *first);

/* Begins the problem in the start record of a `dust run` that could not hand its directory out. */
#define NOT_PLAIN_TEXT "the databases are not plain files, and need `dust exec`"

/* For a directory that dust has found changed, with its path twice. */
#define FOUND_CHANGED_TEXT                                                                                             \
    "the data in %s was replaced while dust was stopped, so the application does not start on this machine. To make "  \
    "it "                                                                                                              \
    "the cluster's data, run `dust resume %s`. To set it aside and keep the cluster's, add `--use cluster`"

/* For a member with suspect state, likewise. */
#define SUSPECT_STATE_TEXT                                                                                             \
    "dust's own state in %s was deleted or replaced by a copy, so the member does not use it. When the directory is "  \
    "complete and the service is started, run `dust resume %s` on this machine"

#endif
