/* run_api - how `dust run` reaches a member without SQL. It is private: the two must be of the same version.
 *
 * The command gets it as it gets archive_api.h, with the pointer type RUN_API_TYPE. The functions work in the host
 * process and in client processes. Those that vfs/file/direct.h describes have the same names there. */
#ifndef DUST_EXT_SQL_RUN_API_H
#define DUST_EXT_SQL_RUN_API_H

#include <sqlite3.h>

#include "raft/databases/name_wait.h"
#include "raft/health/program_report.h"
#include "vfs/db/consistency.h"
#include "vfs/file/direct.h"
#include "vfs/format/lock_table.h"

#define RUN_API_TYPE "dust run api"

struct locks_seen {
    struct lock_table table;
    uint64_t member; /* this one */
    uint64_t index;  /* the token for a grant in the next transaction */
    uint32_t election_ms;
};

struct run_api {
    const char *version; /* of dust */

    /* NULL unless the VFS has opened it as a member's. */
    struct dfile *(*file_of)(sqlite3_file *file);

    enum consistency (*level_of)(struct dfile *f);

    /* Does this member hold the write lease? Whoever waits for the write lock then waits for a writer here. */
    bool (*holds_lease)(struct dfile *f);

    /* Has the database been dropped, or its member left the cluster? */
    bool (*has_left)(struct dfile *f);

    /* As dust_checkpoint(). */
    int (*checkpoint)(struct dfile *f, struct err *e);

    /* As in vfs/file/up_to_date.h. */
    bool (*is_behind)(struct dfile *f);
    int (*bring_up_to_date)(struct dfile *f, bool uses_busy_handler, struct err *e);

    /* The file is dust's own, so a program's last close is the last although this one stays open (vfs/db/users.h). */
    void (*stand_by)(struct dfile *f);

    /* As folder_claims_take_directory, if this is the member's host process. */
    int (*claim_directory)(struct dfile *f, const char *dir, struct err *e);

    /* From now on the file commits only while this token is held; 0: always. */
    void (*set_token)(struct dfile *f, uint64_t token);

    /* As lock_info_note_work, for a program that works in the view, where this library does not see it. */
    void (*note_work)(struct dfile *f);

    int (*pin)(struct dfile *f, struct err *e);
    int (*pin_confirmed)(struct dfile *f, struct err *e);
    int (*queue)(struct dfile *f, uint32_t timeout_ms, struct err *e);
    bool (*ping_host)(struct dfile *f, uint32_t timeout_ms);
    int (*begin)(struct dfile *f, uint32_t timeout_ms, struct err *e);
    void (*release)(struct dfile *f);
    bool (*is_newest)(struct dfile *f);
    uint64_t (*locate)(struct dfile *f, struct head_page *out);
    void (*set_shown)(struct dfile *f, bool is_shown);
    bool (*use_lease)(struct dfile *f);
    void (*set_lock_expiry)(struct dfile *f, uint64_t token, uint64_t until_ms);
    uint64_t (*size)(struct dfile *f);
    int (*read)(struct dfile *f, void *out, size_t n, uint64_t offset, struct err *e);
    int (*write)(struct dfile *f, const void *bytes, size_t n, uint64_t offset, struct err *e);
    void (*describe)(struct dfile *f, const char *text);
    int (*commit)(struct dfile *f, struct err *e);
    void (*changes)(struct dfile *older, struct dfile *newer, direct_changed_fn changed, void *ctx);

    /* Waits until the member has applied an entry after *index, and updates that. */
    int (*wait)(struct dfile *f, uint64_t *index, uint32_t timeout_ms, struct err *e);

    /* As name_wait, and first as node_catch_up if `asks_leader`. */
    int (*await_names)(struct dfile *f, bool asks_leader, uint32_t timeout_ms, struct name_status *out, struct err *e);

    /* As parking_follow_mark. */
    int (*follow_pause)(struct dfile *f, uint64_t *n_left, struct err *e);

    /* As node_locks. To change them, call `begin`, this, and then `commit_locks`. */
    int (*read_locks)(struct dfile *f, struct locks_seen *out, struct err *e);
    int (*commit_locks)(struct dfile *f, const struct lock_table *table, struct err *e);

    /* Starts a round of renewals, and returns the time of the newest one that a majority has confirmed, by
     * clock_boot_ms(). 0: there is none. */
    uint64_t (*renew)(struct dfile *f, uint64_t token);

    /* Starts a round of probes, and returns for how long a majority is known to have heard no renewal. */
    uint64_t (*probe)(struct dfile *f, uint64_t token);

    /* Adds a number to the next rounds of this token. Returns the highest that this member has been given or has heard. */
    uint64_t (*share_progress)(struct dfile *f, uint64_t token, uint64_t progress);

    /* Tells the member how the program is. */
    int (*report_program)(struct dfile *f, const struct program_report *report, struct program_advice *out);
};

/* A member's file without a SQLite connection. All zeros: closed. */
struct member_file {
    const struct run_api *api;
    struct dfile *f;
    sqlite3_file *memory;
    const char *name;
};

extern const struct run_api run_api;

#endif
