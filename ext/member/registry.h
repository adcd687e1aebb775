/* registry - the members that this process hosts, or is attached to: one per database path, for as long as the process
 * lives, or until it has neither connections nor files.
 *
 * An entry that a function returns is valid during the caller's visit (visit.h), and while its database is pinned. */
#ifndef DUST_EXT_REGISTRY_H
#define DUST_EXT_REGISTRY_H

#include <stdatomic.h>

#include "ext/member/options.h"
#include "ext/member/visit.h"
#include "raft/node/node.h"
#include "vfs/file/lib.h"
#include "vfs/ipc/service.h"

/* Did a new member get its address from the one whose database was deleted or replaced, rather than from its options? */
enum inherited { INHERITED_NOT, INHERITED_EMPTY, INHERITED_CONTENT };

struct hosted {
    struct hosted *_Atomic next;
    struct hosted *first; /* of an added database (added_registry.h): its member; else NULL */
    struct database *db;
    struct node *_Atomic node;       /* NULL: another process hosts it (ARCHITECTURE.md, "Several processes") */
    struct service *_Atomic service; /* for those attached; set before `node`, but in an added database on demand */
    struct sqlite_lib *lib;          /* by whose means it is hosted */
    uint32_t election_ms;
    bool vote_later;                  /* as struct start_options has it */
    struct start_options options;     /* of the first open in this process; do not use its strings */
    _Atomic uint64_t options_checked; /* a hash of the options that in_effect.c checked last */
    struct keys given;                /* with keyfile=, for when this process hosts it; none: the member has its own */
    char *keyfile;                    /* their full path; NULL: none, or it is not known */
    char *join;                       /* as struct start_options has it, for when this process hosts it */
    _Atomic int inherited;            /* enum inherited; says too whether the file was empty */
    _Atomic bool gone;                /* it has left its cluster, or is released; or this is a forked child, and it is its parent's */
    bool is_released; /* its release has begun, or it is the parent's; under `pinning` */
    _Atomic bool is_closed; /* a forked child has nothing to close of it */
    _Atomic bool is_new; /* it has begun its cluster, and has had no last close yet */
    struct retired retired;
    char address[ADDRESS_TEXT_MAX];
};

/* What the registry needs from the folders above it. */
struct registry_hooks {
    /* Answers a client process's call of a SQL function or table: `service_calls.call`, with a struct hosted as `ctx`. */
    int (*serve_call)(void *ctx, const uint8_t *body, size_t n, struct service_reply *r, struct err *e);
    /* Asks the host process for a checkpoint, through this connection. */
    int (*checkpoint)(struct hosted *h, struct dfile *f, struct err *e);
    /* Has the host process call added_registry_serve. DUST_EXISTS: that is this process. */
    int (*open_in_host)(
        struct hosted *first, const char *name, bool may_create, uint32_t timeout_ms, uint64_t *id, struct err *e);
    /* Runs in a forked child, before the registry forgets the parent's members. */
    void (*forked)(void);
};

/* Call this once, before any member is started. *hooks must stay valid until the process ends. */
void registry_set_hooks(const struct registry_hooks *hooks);

/* Calls the hook of that name. */
int registry_open_in_host(
    struct hosted *first, const char *name, bool may_create, uint32_t timeout_ms, uint64_t *id, struct err *e);

/* The entry of the member's first database. */
static inline struct hosted *member_of(struct hosted *h)
{
    return h->first != NULL ? h->first : h;
}

/* The member at this full path, if this process hosts it. Any thread. */
struct hosted *registry_find(const char *path, int len);
struct hosted *registry_of(const struct database *db);

/* The member after this one in this process, or the first for NULL. It skips one that only waits to be released. */
struct hosted *registry_next(struct hosted *h);

/* Looks whether other processes have taken members of this one out of their clusters (departure.h). */
void registry_notice_leaves(void);

/* The member whose folder is beside this path, under whatever name this process has it. No file of such a folder may be
 * opened once more: with its descriptor, the lock that says who hosts the member would be lost (vfs/disk/hostlock.h). */
struct hosted *registry_find_folder(const char *path);

/* Is there a member's folder beside the database at this path? */
bool registry_is_member_path(const char *path);

/* Bring up the member at `path` that exists on disk already, or attach to the process that hosts it. Finds it if it is up.
 * *out is NULL if it has left its cluster meanwhile: an ordinary database. DUST_BUSY: that process does not answer. */
int registry_resume(
    struct sqlite_lib *lib, const char *path, const struct start_options *o, struct hosted **out, struct err *e);

/* Is a process at work in the data directory of this path? Waits while another thread brings a member up. */
bool registry_is_claimed(const char *path);

/* Keep the member from being released, for a connection that is about to use it. If it has no other connection in this
 * process and `replaced` says so, it is released instead: DUST_REPLACED. DUST_AGAIN: it is gone already. `replaced` may be
 * NULL. */
int registry_pin(struct hosted *h, bool (*replaced)(struct hosted *h));
void registry_unpin(struct database *db);

/* Has the reaper make a round soon (reaper.h). Returns false if it has no thread. */
bool registry_wake_reaper(void);

/* host.last_closing: bring app.db up to date. A failure is only logged, because the commits are safe in the log. */
void registry_last_closing(struct dfile *f);

/* host.checkpoint: as dust_checkpoint(). */
int registry_checkpoint(struct dfile *f, struct err *e);

/* Copy the folder of the member at `path`, until registry_end_copy: nobody opens it meanwhile in this process, for which its
 * lock is none. One at a time. DUST_BUSY: it is open; or another one is copied. */
int registry_begin_copy(const char *path, struct err *e);
void registry_end_copy(void);

/* host.rejoin. */
int registry_rejoin(struct sqlite_lib *lib, const struct database *inherited, struct database **db, struct err *e);

/* Make the database at `path`, which has at least one page and is not in WAL mode, the first member of a new cluster. */
int registry_start(
    struct sqlite_lib *lib, const char *path, const struct start_options *o, struct hosted **out, struct err *e);

/* Make the empty database at `path` a member of an existing cluster. Returns when it is one and has caught up. */
int registry_join(
    struct sqlite_lib *lib, const char *path, const struct start_options *o, struct hosted **out, struct err *e);

/* Take the member out of its cluster, and make its file an ordinary database again. */
int registry_leave(struct hosted *h, struct err *e);

/* Its file is an ordinary database now, and is opened as one: its folder goes. For leave_cluster. */
int registry_part(struct hosted *h, struct err *e);

/* Is this thread in one of the SQL functions? If it ends the program from there, what they hold stays locked. */
extern _Thread_local bool registry_in_function;

#endif
