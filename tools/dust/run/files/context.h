/* context - what the files of this folder share: the directories, the two databases, and the first failure.
 *
 * A function that fails sets `error`, and the others then change nothing until it is cleared. Its code is DUST_AGAIN if the cluster
 * may answer later, and PATH_FAILURE if it concerns only one path (skipped.h). One thread. */
#ifndef DUST_TOOLS_FILE_REPLICATION_CONTEXT_H
#define DUST_TOOLS_FILE_REPLICATION_CONTEXT_H

#include <sys/stat.h>

#include "tools/dust/common/progress_line.h"
#include "tools/dust/run/files/settings.h"
#include "tools/dust/run/files/sql.h"
#include "vfs/util/timespec.h"

#define SYNC_ENTRIES_MAX 1000000
#define TOO_MANY_FILES "--files takes at most %d files and directories. Leave some out with --files-exclude"
#define BLOCK_BYTES (256 << 10)
#define SMALLEST_CUT (16 << 10) /* only the last chunk of a file is smaller */
#define HASH_BYTES 32U
#define PACKS_FORMAT 2  /* of the store; see packs.h */
#define DELTAS_FORMAT 3 /* see chunks.h */
#define PATH_FAILURE DUST_EXISTS

/* The condition for the keys below ?1. */
#define BELOW_KEY "path > CAST(?1 || '/' AS BLOB) AND path < CAST(?1 || '0' AS BLOB)"

/* A file, a directory or a symbolic link. All zeros: there is none. */
struct file_entry {
    int64_t mode, uid, gid, mtime_ns, size;
    char *mode_text;  /* the mode with the access control lists (stored_rights.h), or NULL. It is allocated */
    uint8_t *content; /* the hashes of a file's chunks, or a link's target. It is allocated */
    size_t content_bytes;
};

struct sync_directory {
    char name[PATH_MAX], path[PATH_MAX], key[ROOT_KEY_LENGTH + 1];
    int fd;
    struct stat st;
    bool is_given;    /* by --files. Otherwise it was, at an earlier start */
    bool is_seeded;   /* the store has its content */
    bool is_known;    /* the manifest describes it */
    bool is_doubtful; /* it does, but all files in it were replaced (same_disk.h) */
    bool is_offered;  /* it had files when this member made its offer */
};

/* The store's table `state` (store.c). */
struct store_state {
    int64_t id, seq, pruned_seq, epoch, holder, token, n_entries, n_files, bytes, format;
    char names[SYNC_LIST_SIZE], exclusions[SYNC_LIST_SIZE];
};

/* The manifest's (manifest.c). */
struct manifest_state {
    int64_t store_id;
    int64_t seq;         /* the directories have had this version of the store */
    int64_t token;       /* under which this machine has last watched them */
    int64_t is_complete; /* that has ended with a last cut */
    int64_t trusted_ns;  /* while they are watched: a file that was last changed before this time has been read since */
    int64_t flushed_ns;  /* such a file is on the disk */
};

/* How far the reading of a file has come. */
struct sync_progress {
    const char *key; /* NULL: none is being read */
    int64_t done_bytes, size_bytes;
};

struct pack {
    int64_t id; /* 0: it is closed */
    struct sql sql;
};

/* A row of the table `chunk_data`, in a pack or, if that is 0, in the index. */
struct chunk_row {
    int64_t pack, id;
    size_t size;
};

#define PACK_READERS 8

/* See packs.h. */
struct packs {
    struct pack writer, readers[PACK_READERS];
    unsigned n_opened; /* readers, of which the oldest is replaced */
    struct err read_error;
    int64_t full_bytes;     /* of the writer */
    int64_t room_bytes;     /* the writer is surely not full while this is positive */
    int64_t unpacked_bytes; /* of the chunks in the index; it may be too high */
    int64_t recent_bytes;   /* of the chunks since the last version */
    int64_t n_ended_chains; /* of deltas in packs, since this process began */
    uint64_t next_try_ms;   /* after a pack could not be created */
};

/* See chunks.h. */
struct deltas {
    bool was_similar; /* the last chunk that was compared with its base */
    struct known_chunk {
        size_t n; /* 0: it holds none */
        uint8_t hash[HASH_BYTES], bytes[BLOCK_BYTES];
    } recent[2]; /* the last small and large chunks with a delta, which are likely to be the next bases */
    uint8_t delta[BLOCK_BYTES], padded[SMALLEST_CUT];
};

/* See former_files.h. */
struct former_files {
    bool is_leaving; /* nothing is kept, because nothing would expire any more */
    bool has_keeper; /* another member is writing the files out */
    size_t n_chunks; /* that are written of the first listed file. Unless it is 0, the next two are valid */
    int64_t offset;
    int parent;
    int64_t file_bytes; /* the most since the last measurement */
    uint64_t next_look_ms, next_measure_ms;
};

struct sync {
    const struct sync_settings *settings;
    struct sync_directory directories[2 * SYNC_DIRECTORIES_MAX];
    unsigned n_directories;
    struct sql store, manifest;
    struct packs packs;
    struct former_files former;
    struct store_state stored;
    struct manifest_state local;
    int64_t member;
    bool is_collecting;               /* as SYNC_COLLECTING in sync.h */
    uint64_t unopened_ms, unready_ms; /* since when there is no store, and when another member was last starting */
    size_t uncommitted_bytes;         /* of chunks */
    uint64_t n_commits;               /* of chunks that have gone ahead */
    struct err error;
    bool has_skipped, skipped_may_differ; /* skipped.h; the latter: from the store's copy */
    struct block_hashes *block_hashes;
    uint8_t zeros_hash[HASH_BYTES]; /* see block_hashes.h; all zeros until it is needed */
    uint64_t reread_bytes;          /* that block_hashes.h has recognised */
    uint64_t next_times_ms;         /* see database_status_store_times */
    struct crash {
        int64_t began_ns;   /* when this machine first had a manifest; 0: unknown */
        int64_t alive_ns;   /* when that was last written */
        int64_t noticed_ns; /* 0: the last `dust run` has ended in good order */
    } crash;                /* see crash_remains.h */
    struct recent_status {
        int64_t newest, applied; /* rowids: the last one, and the last that was applied */
        uint64_t until_ms;
    } recent_status; /* see database_status_apply_recent */
    struct sync_progress progress;
    struct byte_progress reading, writing; /* of files, during work that may be long */
    int64_t offered_bytes;                 /* in the directories that are offered */

    /* Called often during long work, which it may end by a failure. It may be NULL. */
    void (*keep_alive)(struct sync *s);
    uint8_t block[BLOCK_BYTES];
    struct deltas deltas;
};

static inline bool sync_ok(const struct sync *s)
{
    return s->error.code == DUST_OK;
}

static inline bool sync_is_path_failure(const struct sync *s)
{
    return s->error.code == PATH_FAILURE;
}

/* For a failure. NULL if there has been one already. */
static inline struct err *sync_error(struct sync *s)
{
    return sync_ok(s) ? &s->error : NULL;
}

/* Lets the thread do its other duties in the middle of long work. Returns whether that work may go on. */
static inline bool sync_keep_alive(struct sync *s)
{
    if (s->keep_alive != NULL) {
        s->keep_alive(s);
    }
    return sync_ok(s);
}

#endif
