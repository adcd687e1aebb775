/* follow - brings a directory to the store's version. The caller has a read transaction on the store, and has read its state. */
#ifndef DUST_TOOLS_FILE_REPLICATION_FOLLOW_H
#define DUST_TOOLS_FILE_REPLICATION_FOLLOW_H

#include "tools/dust/run/files/write_out.h"

struct follow {
    struct write_out out;
    bool keeps_unstored;  /* the large files that this member had not finished storing stay in place */
    bool keeps_deletions; /* a file that the manifest has and the directory lacks stays deleted */
    location_fn watch;    /* called for each directory before it is listed; may be NULL */
    void *ctx;

    bool has_differences; /* the scan has found something that the manifest does not describe */
    int64_t n_seen;
};

/* Writes out the entries that are newer than the manifest. */
void follow_changes(struct sync *s, const struct sync_directory *d, struct follow *f);

/* Writes out every entry that differs from the manifest. */
void follow_all(struct sync *s, const struct sync_directory *d, struct follow *f);

/* After one of those: finds what has been changed on this machine, and undoes that, unless it is to be kept. */
void follow_scan(struct sync *s, const struct sync_directory *d, struct follow *f);

/* Writes out again what the manifest has at this key and below it, and this machine lacks. */
void follow_restore_missing(struct sync *s, const char *key, struct follow *f);

/* Sets aside the stored files that the directory's own are about to replace. */
void follow_save_stored(struct sync *s, const struct sync_directory *d, struct follow *f);

/* Gives the manifest a record for each stored entry that it lacks, without writing the file out. A cut then reads that file,
 * or stores its deletion. */
void follow_assume_stored(struct sync *s, const struct sync_directory *d);

#endif
