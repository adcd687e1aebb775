/* module - what the command and the archive code know of each other.
 *
 * The archive code is a library of its own, libdust-archive.so, which the command loads only when it is needed. The
 * rest of the command therefore runs without libcurl and zstd. The library uses the command's copy of SQLite.
 *
 * The functions return dust's result codes, with DUST_MISUSE for a bad URL. Their errors do not repeat the URL. */
#ifndef DUST_TOOLS_ARCHIVE_MODULE_H
#define DUST_TOOLS_ARCHIVE_MODULE_H

#include <sys/types.h>

#include "ext/sql/archive_api.h"
#include "raft/identity/database_name.h"
#include "raft/identity/key.h"
#include "tools/dust/archive/aws/http_client.h"
#include "tools/dust/archive/aws/http_relay.h"
#include "tools/dust/archive/target/target.h"
#include "tools/dust/common/selection.h"

#define ARCHIVE_MODULE_FILE "libdust-archive.so"
#define ARCHIVE_MODULE_SYMBOL "dust_archive_module"
#define ARCHIVE_TARGETS_MAX 8

typedef void (*say_fn)(const char *line);

/* `what` is under way, and `done` of `total` are done. */
typedef void (*progress_fn)(const char *what, uint64_t done, uint64_t total);

static inline void say_nothing(const char *line)
{
    (void)line;
}

static inline void show_nothing(const char *what, uint64_t done, uint64_t total)
{
    (void)what, (void)done, (void)total;
}

/* Everything that it points to must stay valid until the archiver has stopped. */
struct archiver_options {
    const char *urls[ARCHIVE_TARGETS_MAX];
    unsigned n_urls;
    struct keys keys;
    uint64_t interval_ms;
    uint64_t keep_ms, snapshot_every_ms; /* 0: not given */
    bool restores; /* with --restore-if-empty, which relies on an archive that is where it should be */
    const struct archive_api *api;
    const char *path; /* of the member, absolute */
    say_fn log;       /* any thread */

    const char *key_path; /* unless NULL: the file that has to keep the key, and how it is read. Any thread */
    int (*read_keys)(const char *path, struct keys *out, struct err *e);

    /* Unless NULL: told now and then from when on a target can restore, if that is wanted. False: it is to be told again soon. */
    bool (*wants_history)(const char *member);
    bool (*note_history)(const char *member, const char *url, uint64_t since_us, uint64_t keep_ms);
};

/* How an archive is read. */
struct reader {
    const char *url;
    const struct keys *keys;
    struct retries retries;
};

/* Of an archive's current generation. */
struct summary {
    bool admits; /* the cluster that was asked about has a generation, or may begin one */

    /* Only if no cluster was asked about: whose it is, and its last transaction. Zeros if its log is damaged. */
    struct vid cluster;
    uint64_t index, time_us;
};

enum wanted { WANTED_END, WANTED_INDEX, WANTED_TIME, WANTED_BEFORE };

struct restore_request {
    struct reader from;
    enum wanted wanted;
    uint64_t value;      /* the index, or the time in microseconds */
    const char *text;    /* for WANTED_BEFORE */
    unsigned generation; /* 0: choose it */
    bool force;          /* do without damaged objects that hold no data */
    mode_t mode;
    say_fn say, warn;
    progress_fn progress;

    /* If the member had never had an added database at the point, the result is the new file `path`; if that is NULL,
     * the restore fails. Otherwise it creates the directory `work`, with a file for each database, named by its id. */
    const char *path, *work;
    const struct selection *databases; /* unless NULL: only those of these names are restored, to `work` */

    /* Unless NULL: only the database with this id is restored, to `path` or to `work`. DUST_VOID: it does not exist at
     * the point. */
    const uint64_t *database_id;

    /* Unless NULL: only the databases that it accepts are restored. It is asked about each, last in its state at the point,
     * and a name may be "" until then. DUST_VOID: it has accepted none, or there is a single one and no `path`. */
    bool (*accepts)(void *user, uint64_t id, const char *name, bool is_dropped);
    void *user;

    unsigned downloads; /* unless 0: at most so many objects are fetched at a time, which saves memory */
};

#define SQL_SHOWN_MAX 400
#define UNDO_MARK "/* dust undo " /* begins the SQL of an undo; tools/dust/changes/undo_marks.h has the rest */
#define UNDO_MARK_SIZE 352

struct archived_transaction {
    uint64_t index, time_us, member, database;
    struct vid id;
    unsigned requests;                /* how many HTTP requests share it; 0 unless they are several */
    bool is_shared;                   /* the member had several databases */
    char name[DATABASE_NAME_MAX + 1]; /* of the database; "" if that is not known */
    char sql[SQL_SHOWN_MAX];          /* its beginning */
};

struct found_transaction {
    struct archived_transaction transaction;
    struct vid cluster;
    unsigned generation;
    uint64_t earlier_matches, earlier_match; /* for WANTED_BEFORE: how many were seen, and the index of the last */
};

struct archived_undo {
    uint64_t index;
    char mark[UNDO_MARK_SIZE]; /* the beginning of its SQL */
};

/* The transactions after one point, up to another. Those that change no page are left out. */
struct span {
    uint64_t after, up_to; /* the indexes of the two points */
    uint64_t n, batches;   /* how many there are, and how many of them are shared by several requests */
    struct archived_transaction first, last;
    struct archived_transaction stranger; /* one of another database than the first; its index is 0 if there is none */
    uint64_t gap_end;                     /* where the last gap or damage between the points ends, or 0 */

    /* The undos in the database of `first`, from there to the end of the archive. The array is from malloc. */
    struct archived_undo *undos;
    size_t n_undos;
    uint64_t end;
};

/* Where a cluster's log ends in an archive. */
struct archive_end {
    unsigned generation;
    uint64_t index;
    struct vid head;
};

struct restored_file {
    uint64_t id;
    struct vid head;
    char name[DATABASE_NAME_MAX + 1]; /* checked, as in database_name.h */
};

/* What a restore has left in its work directory. It has no files if it has written `path` instead. */
struct restored {
    struct vid cluster;
    struct restored_file *files; /* by ascending id, so the first database is first; from malloc */
    size_t n;
    unsigned generation; /* these three are the point */
    uint64_t index, time_us;
};

/* The versions of a database before and after one transaction. It is valid during the call that gets it. */
struct version_pair {
    void **state; /* the counter's, for this database: NULL, or as the call for the previous transaction has left it */
    uint64_t old_size, new_size;
    int (*read_old)(void *user, uint64_t offset, void *out, size_t len, struct err *e);
    int (*read_new)(void *user, uint64_t offset, void *out, size_t len, struct err *e);
    void *user;
    const uint64_t *pages; /* those that were written, counted from 0 */
    size_t n_pages;
    uint32_t page_size;
};

/* What a transaction has done to one table. */
struct table_change {
    uint64_t inserts, updates, deletes;
    char other[SQL_SHOWN_MAX]; /* a change that is not one of rows, such as "drop table t", or "" */
};

/* A store of files (tools/dust/run/files/store.h) at one point, without its packs. */
struct store_version {
    const char *name, *file; /* the file is a plain database. It is missing while the store is empty */
    unsigned generation;
    uint64_t index, time_us;
};

/* The decoder of rows is a part of the command. */
struct table_counter {
    int (*count)(void *user, const struct version_pair *pair, struct table_change *out, struct err *e);
    void (*free_state)(void *state);
    void *user;
    const char *dir; /* an empty directory for a copy of each database, which the caller removes */

    /* In place of `count`: the history follows only the stores of files, and prints nothing. This gets a store before and after
     * each of its transactions. */
    int (*look)(void *user, const struct store_version *version, bool is_after, struct err *e);
};

struct history_request {
    struct restore_request end; /* the archive, the databases, the generation, and the point at which the list ends */
    const struct selection *texts; /* the SQL has one of them. NULL: all transactions */
    uint64_t since_us;             /* 0: from the beginning */
    const uint64_t *after_index;   /* NULL: from the beginning */
    bool json;
    say_fn warn;
    const struct table_counter *table; /* unless NULL: only the transactions in which it finds a change */

    /* Unless NULL, the log is read from one snapshot to the next, the newest part first, until this has become true. */
    const bool *is_found;
};

struct archiver;

struct archive_module {
    const char *version; /* of dust; it has to be the command's */

    int (*check_url)(const char *url, struct err *e);

    /* Starts the threads that archive an open member. */
    int (*start)(const struct archiver_options *options, struct archiver **out, struct err *e);

    /* Does every target belong to another cluster or history, or need another key? */
    bool (*is_refused)(struct archiver *a);

    /* Has every target belonged to another cluster since the archiver started? */
    bool (*is_foreign)(struct archiver *a);

    /* Has the archiver upload, without delay, all that is committed now. With `is_thorough` it also takes a snapshot
     * that is due, and applies the retention. Call it repeatedly: it waits briefly, and returns DUST_AGAIN until every
     * target is done (DUST_OK) or has failed (DUST_IO). Without `is_thorough` this is the last upload: an outage is no
     * failure, so the caller needs a time limit, and DUST_MOVED says that the rest is left to another member. */
    int (*finish)(struct archiver *a, bool is_thorough);

    void (*stop)(struct archiver *a);

    /* `cluster` may be zeros. DUST_NOTFOUND: there is certainly no archive. */
    int (*summarize)(const struct reader *r, const struct vid *cluster, struct summary *out, struct err *e);

    int (*restore)(const struct restore_request *r, struct restored *out, struct err *e);

    /* Finds the transaction at the request's index, the one that matches its text, or else the last one up to its point.
     * Without `is_exact`, an index is such a point too. Of the request, only what chooses the point is used. */
    int (*find)(const struct restore_request *r, bool is_exact, struct found_transaction *out, struct err *e);

    /* Looks at the transactions after the point that `since` and `value` choose, up to the request's point: those of the
     * request's database_id, or of all databases. The request has a generation. out->undos is to be freed in any case. */
    int (*survey)(const struct restore_request *r, enum wanted since, uint64_t value, struct span *out, struct err *e);

    /* DUST_REFUSED: this cluster has no generation in the archive. */
    int (*find_end)(const struct reader *r, const struct vid *cluster, struct archive_end *out, struct err *e);

    /* The process is about to end: removes the file that a restore is writing, if that has a name. Any thread. */
    void (*abandon_restore)(void);

    /* These two print to stdout. DUST_CORRUPT: they have reported damage. */
    int (*history)(const struct history_request *r, struct err *e);
    int (*verify)(const struct reader *r, progress_fn progress, struct err *e);

    struct http_client_functions http; /* for the webhook, because only this library has libcurl */
    http_relay_fn *relay;
};

#endif
