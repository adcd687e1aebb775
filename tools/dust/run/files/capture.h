/* capture - reads a changed path on the holder: its new chunks go to the store, and its entry becomes a dirty record of the
 * manifest. A path that cannot be read is skipped (skipped.h). */
#ifndef DUST_TOOLS_FILE_REPLICATION_CAPTURE_H
#define DUST_TOOLS_FILE_REPLICATION_CAPTURE_H

#include "tools/dust/run/files/databases.h"
#include "tools/dust/run/files/file_uses.h"
#include "tools/dust/run/files/large_files.h"

#define COSTLY_FILES_MAX 16

/* A file that is stored again and again. */
struct costly_file {
    char key[KEY_SIZE];
    uint64_t times, cost;
};

struct capture {
    struct watcher watcher;
    struct large_files large;
    struct file_uses uses;
    struct imports imports;
    struct costly_file costly[COSTLY_FILES_MAX];
    bool omits_nothing;   /* files over --files-max are read too */
    bool defers;          /* but not those that deferral.h leaves out */
    bool has_listed;      /* a directory, since the caller has cleared this */
    bool has_read_link;   /* a file with several names, since the caller has cleared this */
    bool may_have_missed; /* a name was created, written and deleted unseen. It may have been a hard link */
    int64_t n_unchanged;
};

/* `mask` has the events on it. Returns whether it existed both before and after it was read. */
bool capture_path(struct sync *s, struct capture *c, const char *key, uint32_t mask);

/* The file may have changed without an event. Marks `path`, which need not be replicated, and all its other names. */
void capture_mark_file(struct sync *s, struct capture *c, const char *path, dev_t device, ino_t inode);

#endif
