/* Bringing members up and down. See registry.h.
 *
 *   listed ──it leaves its cluster──▶ gone ──┐
 *      └─────────────────────────────────────┴──no connection, and deleted or replaced──▶ released ──▶ freed (visit.h)
 *
 * A member whose file was replaced is released by its next open. One whose file or folder was deleted is released before this
 * process brings up another, which may need its port or its descriptors, or else by the reaper (reaper.h). A leave deletes the folder.
 *
 * Three locks, taken in this order. `leaving` for as long as one leaves, and while the process ends. `opening` for as long as it
 * takes to bring a member up, so that two threads that open the same path at once do not both try, and while the folder of one that
 * has left is removed, which a thread that opens the path meanwhile would take for a member's: the lock on it is this process's.
 * `pinning` while a member without connections gets its first one, or is judged. A release holds the first two throughout.
 *
 * Invariants
 *   - The list changes only under `opening`.
 *   - A member is released only while this process has no connection to any of its databases. A deleted one also waits for those
 *     of other processes, unless its path is opened again.
 *   - A release writes nothing into a folder that has taken the place of the member's own.
 *
 * Failure cases
 *   - An open has found the member that is being released: its pin fails, and it begins again.
 *   - A client process attaches meanwhile: it sees the host process end, and finds that the files are gone.
 *   - The process forks meanwhile: the child closes the member's sockets, or they are closed already.
 *   - The process exits meanwhile: the exit waits for the release, and none begins afterwards.
 *
 * At the end of the process each member that leads hands over, and each is checkpointed, so that app.db is complete for
 * plain readers, and stopped. That is when all exit handlers of the program have run, for they may write yet: an exit handler
 * of our own only notes that the end is a regular one. The libraries that we use are taken down after us. */
#include "ext/member/registry.h"

#include <assert.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "ext/member/added_registry.h"
#include "ext/member/begin.h"
#include "ext/member/close_guard.h"
#include "ext/member/departure.h"
#include "ext/member/in_effect.h"
#include "ext/member/leave.h"
#include "ext/member/option_table.h"
#include "ext/member/reaper.h"
#include "ext/member/resume.h"
#include "ext/member/stayed_plain.h"
#include "ext/util/folder.h"
#include "ext/util/sqlite_api.h"
#include "raft/identity/owning_member.h"
#include "raft/databases/last_stop.h"
#include "raft/identity/root.h"
#include "raft/node/database_calls.h"
#include "raft/node/forked.h"
#include "raft/util/address_input.h"
#include "vfs/file/file.h"
#include "vfs/file/journals.h"
#include "vfs/file/up_to_date.h"
#include "vfs/ipc/attachment.h"
#include "vfs/ipc/link.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/patterns.h"
#include "vfs/paths/place.h"

#define HAND_OVER_MS 500u
#define FIRST_SNAPSHOT_MS 5000u
#define SETTLE_MS 5000u /* for the last checkpoints of the added databases */

_Thread_local bool registry_in_function;

static struct {
    pthread_mutex_t opening;
    pthread_mutex_t leaving;
    pthread_mutex_t pinning;
    struct hosted *_Atomic first;  /* readers take no lock (visit.h) */
    struct hosted *_Atomic coming; /* the one that is being brought up; under `opening` */
    struct file_place copied;      /* the folder that dust_recover copies; under `opening` */
    const struct registry_hooks *hooks;
    bool at_fork, at_exit;
    bool ending;
    bool has_ended; /* the members have been stopped for the exit; under `leaving` */
} registry = {.opening = PTHREAD_MUTEX_INITIALIZER,
    .leaving = PTHREAD_MUTEX_INITIALIZER,
    .pinning = PTHREAD_MUTEX_INITIALIZER};

void registry_set_hooks(const struct registry_hooks *hooks)
{
    registry.hooks = hooks;
}

int registry_open_in_host(
    struct hosted *first, const char *name, bool may_create, uint32_t timeout_ms, uint64_t *id, struct err *e)
{
    return atomic_load(&first->node) != NULL ? DUST_EXISTS
                                             : registry.hooks->open_in_host(first, name, may_create, timeout_ms, id, e);
}

/* Attached to what is there no more: its folder was removed, or another one took its place, while nobody hosted it. */
static bool is_over(struct hosted *h)
{
    return h->db->attachment != NULL && atomic_load(&h->node) == NULL && atomic_load(&h->db->left);
}

/* Has the process that hosts it taken it out of its cluster? Or is it over? */
static bool left_elsewhere(struct hosted *h)
{
    struct store *s;
    bool left;

    if (h->db->attachment == NULL || atomic_load(&h->node) != NULL) {
        return false;
    }
    s = database_bound(h->db);
    if (s == NULL) {
        return true; /* it has just been released */
    }
    left = store_state(s) == STORE_LEFT || is_over(h);
    if (store_state(s) == STORE_LEFT) {
        departure_note(h->db->path, false);
    }
    store_close(s);
    if (left) {
        atomic_store(&h->gone, true);
    }
    return left;
}

struct hosted *registry_find(const char *path, int len)
{
    struct hosted *h;

    visit_begin();
    for (h = atomic_load(&registry.first); h != NULL; h = h->next) {
        if (!atomic_load_explicit(&h->gone, memory_order_relaxed) && strncmp(h->db->path, path, (size_t)len) == 0 &&
            h->db->path[len] == '\0' && !left_elsewhere(h)) {
            break;
        }
    }
    visit_end();
    return h;
}

static bool is_abandoned(struct hosted *h)
{
    return database_is_abandoned(h->db);
}

/* Has it no connection in this process, and does `is_due` say that it is to be released? The caller holds `pinning`. */
static bool may_release(struct hosted *h, bool (*is_due)(struct hosted *h))
{
    return !h->is_released && atomic_load(&h->db->n_files) == 0 && is_due(h) &&
           !added_registry_is_used(h);
}

static bool awaits_release(struct hosted *h)
{
    bool awaits;

    if (atomic_load(&h->db->n_files) != 0) {
        return false;
    }
    pthread_mutex_lock(&registry.pinning);
    awaits = may_release(h, is_abandoned);
    pthread_mutex_unlock(&registry.pinning);
    return awaits;
}

struct hosted *registry_next(struct hosted *h)
{
    h = h != NULL ? atomic_load(&h->next) : atomic_load(&registry.first);
    while (h != NULL && (awaits_release(h) || atomic_load(&h->gone))) {
        h = h->next;
    }
    return h;
}

void registry_notice_leaves(void)
{
    visit_begin();
    for (struct hosted *h = atomic_load(&registry.first); h != NULL; h = h->next) {
        if (!atomic_load(&h->gone)) {
            (void)left_elsewhere(h);
        }
    }
    visit_end();
}

struct hosted *registry_find_folder(const char *path)
{
    const char *name = DATA_FILE(path, DATA_HOST);
    struct hosted *h;

    visit_begin();
    for (h = atomic_load(&registry.first); h != NULL; h = h->next) {
        if (!atomic_load(&h->gone) && place_is(&h->db->host_place, name)) {
            break;
        }
    }
    visit_end();
    return h;
}

struct hosted *registry_of(const struct database *db)
{
    struct hosted *h = db->owner;

    if (atomic_load(&h->gone)) {
        return NULL;
    }
    if (db->first != NULL) {
        return registry_of(db->first) != NULL ? h : NULL;
    }
    return left_elsewhere(h) ? NULL : h;
}

bool registry_is_member_path(const char *path)
{
    return member_has_data_directory(path);
}

static void forget(struct hosted *h)
{
    atomic_store(&h->gone, true);
    h->is_released = true;
    if (!atomic_exchange(&h->is_closed, true)) {
        service_forked(h->service);
        applock_forked(&h->db->app_lock);
        users_forked(&h->db->users);
        forked_close(h->db);
    }
}

/* A forked child has the memory, but neither the threads nor the locks. Whoever held a mutex of ours is not there to give
 * it back; and the lists that they protect are whole at every moment. What is hosted or attached is the parent's: the
 * child is a client of its own when it next uses a connection (vfs/file/forked.h), or opens one. */
static void after_fork(void)
{
    struct hosted *coming = atomic_exchange(&registry.coming, NULL);

    pthread_mutex_init(&registry.opening, NULL);
    pthread_mutex_init(&registry.leaving, NULL);
    pthread_mutex_init(&registry.pinning, NULL);
    visit_forked();
    reaper_forked();
    link_forked();
    journals_forked();
    applock_forked_all();
    sqlite_api_forked();
    registry.hooks->forked();
    added_registry_forked();
    registry.copied.known = false;
    for (struct hosted *h = atomic_load(&registry.first); h != NULL; h = h->next) {
        forget(h);
    }
    if (coming != NULL) {
        forget(coming);
    }
}

/* ---- releasing ---- */

static void free_entry(void *entry)
{
    struct hosted *h = entry;

    database_free(h->db);
    free(h->keyfile);
    free(h->join);
    free(h);
}

/* Its own link stays, for a visit that has got so far. */
static void retire(struct hosted *h)
{
    struct hosted *_Atomic *at = &registry.first;

    while (atomic_load(at) != h) {
        at = &atomic_load(at)->next;
    }
    atomic_store(at, atomic_load(&h->next));
    h->retired = (struct retired){.free = free_entry, .entry = h};
    visit_retire(&h->retired);
}

/* Ends the member's threads, and closes its descriptors. */
static void stop(struct hosted *h)
{
    struct node *node;

    added_registry_stop(h);
    attachment_stop(h->db);
    node = atomic_load(&h->node);
    service_stop(h->service);
    if (node != NULL) {
        node_halt(node);
    }

    /* Its sockets are closed now. The rest is about to be freed, so a forked child must not look at it. */
    atomic_store(&h->is_closed, true);
    service_release(h->service);
    node_stop(node);
    atomic_store(&h->node, NULL);
    service_free(atomic_exchange(&h->service, NULL));
    attachment_release(h->db);
    database_release(h->db);
}

/* Takes `leaving` and `opening`. It does not hold the first while it waits for a join, which would hold up the exit. */
static void lock_for_release(void)
{
    pthread_mutex_lock(&registry.leaving);
    while (pthread_mutex_trylock(&registry.opening) != 0) {
        pthread_mutex_unlock(&registry.leaving);
        pthread_mutex_lock(&registry.opening);
        pthread_mutex_unlock(&registry.opening);
        pthread_mutex_lock(&registry.leaving);
    }
}

/* Releases the member if may_release still says so, and returns whether it has. During a visit. */
static bool release(struct hosted *h, bool (*is_due)(struct hosted *h))
{
    bool releases;

    lock_for_release(); /* closing the host lock would also drop that of a successor */
    pthread_mutex_lock(&registry.pinning);
    releases = !registry.has_ended && may_release(h, is_due) && added_registry_close(h);
    h->is_released = h->is_released || releases;
    pthread_mutex_unlock(&registry.pinning);
    if (releases) {
        stop(h);
        retire(h);
    }
    pthread_mutex_unlock(&registry.opening);
    pthread_mutex_unlock(&registry.leaving);
    return releases;
}

/* Releases each member that has neither connections nor files. Returns whether any other has no connection here. */
static bool release_abandoned(void)
{
    bool has_idle = false;

    visit_begin();
    for (struct hosted *h = atomic_load(&registry.first); h != NULL; h = h->next) {
        if (awaits_release(h)) {
            bool had_peers = atomic_load(&h->node) != NULL && !atomic_load(&h->db->alone) && !atomic_load(&h->db->left);

            (void)left_elsewhere(h); /* a leave has to be remembered beyond the entry (departure.h) */
            if (release(h, is_abandoned) && had_peers) {
                report_warning(&h->db->report,
                    "the member has stopped, because %s or its state directory was deleted. Its cluster counts it as "
                    "down: start it again, or run `dust remove` on another member", h->db->path);
            }
        }
        has_idle = has_idle || (!atomic_load(&h->is_closed) && atomic_load(&h->db->n_files) == 0);
    }
    visit_end();
    return has_idle;
}

static bool reap(void)
{
    bool keeps_attachments = added_registry_expire();
    bool has_idle = release_abandoned();

    return keeps_attachments || has_idle;
}

bool registry_wake_reaper(void)
{
    return reaper_wake(reap);
}

/* ---- bringing up ---- */

static void begin_opening(void)
{
    close_guard_start();
    (void)release_abandoned();
    pthread_mutex_lock(&registry.opening);
    if (!registry.at_fork) { /* before there is anything that a child must not have */
        registry.at_fork = true;
        pthread_atfork(NULL, NULL, after_fork);
    }
}

int registry_rejoin(struct sqlite_lib *lib, const struct database *inherited, struct database **db, struct err *e)
{
    struct start_options o;
    const struct database *first = inherited->first != NULL ? inherited->first : inherited;
    struct hosted *h = NULL;
    int rv = DUST_OK;

    start_options_init(&o);
    o.db = inherited->options;
    visit_begin();
    for (struct hosted *parent = atomic_load(&registry.first); parent != NULL; parent = parent->next) {
        if (parent->db == first) {
            options_inherit(&o, &parent->options);
        }
    }
    if (registry_is_member_path(first->path)) {
        rv = registry_resume(lib, first->path, &o, &h, e);
    }
    if (rv == DUST_OK && (h == NULL || registry_pin(h, NULL) != DUST_OK)) {
        rv = err_set(e, DUST_CLOSED, "this database has left its cluster: close the connection and open it again");
    }
    visit_end();
    if (rv == DUST_OK && first != inherited) {
        struct hosted *member = h;

        rv = added_registry_open(member, inherited->path, false, &h, e);
        registry_unpin(member->db);
        if (rv == DUST_OK && (h->db->id != inherited->id || place_lost(&inherited->app_place, inherited->path))) {
            added_registry_unpin(h->db);
            rv = DUST_NOTFOUND;
        }
        rv = rv == DUST_NOTFOUND ? err_set(e, DUST_CLOSED, "%s", database_left_text(inherited)) : rv;
    }
    if (rv == DUST_OK) {
        *db = h->db;
    }
    return rv;
}

static void note_exit(void)
{
    registry.ending = true;
}

__attribute__((destructor)) static void at_exit(void)
{
    if (!registry.ending) {
        return;
    }
    if (registry_in_function) { /* exit() in a signal's handler, as the sqlite3 shell has it: what is locked stays so */
        fflush(NULL);
        _exit(EXIT_FAILURE);
    }
    pthread_mutex_lock(&registry.leaving);
    registry.has_ended = true;
    for (struct hosted *h = atomic_load(&registry.first); h != NULL; h = h->next) {
        struct node *node;
        struct err e;

        if (atomic_load(&h->gone) || atomic_load(&h->db->left)) {
            continue;
        }
        added_registry_stop(h);
        attachment_stop(h->db);
        node = atomic_load(&h->node);
        if (node != NULL) {
            service_stop(h->service); /* those attached wait for the next host */
            h->service = NULL;
            node_depart(node, &e);
            node_hand_over(node, HAND_OVER_MS);
            node_checkpoint(h->db, &e);
            if (root_is_fixed(h->db->path)) {
                node_settle_databases(node, SETTLE_MS);
                last_stop_save(node);
            }
            node_halt(node); /* the libraries that it uses are finalized next */
        }
    }
    pthread_mutex_unlock(&registry.leaving);
}

struct hosted *registry_entry(struct sqlite_lib *lib, struct database *db, const struct start_options *o, struct err *e)
{
    struct hosted *h = calloc(1, sizeof *h);

    if (h == NULL) {
        err_set(e, DUST_NOMEM, "out of memory");
        return NULL;
    }
    h->lib = lib;
    h->db = db;
    h->options = *o;
    h->election_ms = o->election_ms;
    h->vote_later = o->vote_later;
    atomic_store(&registry.coming, h);
    return h;
}

void registry_drop(struct hosted *h)
{
    if (h != NULL) {
        atomic_store(&registry.coming, NULL);
        free(h->keyfile);
        free(h->join);
        free(h);
    }
}

int registry_serve(struct hosted *h, struct err *e)
{
    const struct service_calls calls = {.ctx = h, .call = registry.hooks->serve_call};
    struct service *service;
    int rv;

    if (h->first == NULL) {
        in_effect_publish(h);
    }
    rv = service_start(&service, h->db, &calls, e);
    if (rv == DUST_OK) {
        h->service = service;
    }
    return rv;
}

void registry_add(struct hosted *h, const char *address)
{
    assert(h->first == NULL); /* added databases have a registry of their own */
    assert(h->next == NULL);
    stayed_plain_settle();
    snprintf(h->address, sizeof h->address, "%s", address);
    h->db->owner = h;
    users_open(&h->db->users, h->db->dir);
    h->next = atomic_load(&registry.first);
    atomic_store(&registry.first, h);
    atomic_store(&registry.coming, NULL);
    if (!registry.at_exit) {
        registry.at_exit = true;
        atexit(note_exit);
    }
}

static bool is_copied(const char *path)
{
    return place_is(&registry.copied, DATA_DIR(path));
}

int registry_begin_copy(const char *path, struct err *e)
{
    const char *dir = DATA_DIR(path);
    int rv = DUST_OK;

    begin_opening();
    if (registry_find(path, (int)strlen(path)) != NULL || registry_find_folder(path) != NULL) {
        rv = err_set(e, DUST_BUSY,
            "cannot recover %s: it is open in this process. A member keeps running until the program that opened it "
            "exits, so exit this program and recover from another one",
            path);
    } else if (registry.copied.known) {
        rv = err_set(e, DUST_BUSY, "this process is already recovering another member; try again");
    } else {
        place_note(&registry.copied, dir);
    }
    pthread_mutex_unlock(&registry.opening);
    return rv;
}

void registry_end_copy(void)
{
    pthread_mutex_lock(&registry.opening);
    registry.copied.known = false;
    pthread_mutex_unlock(&registry.opening);
}

int registry_resume(
    struct sqlite_lib *lib, const char *path, const struct start_options *o, struct hosted **out, struct err *e)
{
    int rv = DUST_OK;

    *out = registry_find(path, (int)strlen(path));
    if (*out != NULL) {
        in_effect_reopened(*out, o);
        return DUST_OK;
    }
    begin_opening();
    *out = registry_find(path, (int)strlen(path));
    if (*out == NULL) {
        const struct hosted *same = registry_find_folder(path);

        if (same != NULL) {
            rv = err_set(
                e, DUST_EXISTS, "%s is already open in this process as %s: open it by that name", path, same->db->path);
        } else if (is_copied(path)) {
            rv = err_set(e, DUST_BUSY, "%s is being copied by dust_recover in this process", path);
        } else {
            rv = resume_member(lib, path, o, out, e);
        }
        if (rv == DUST_OK && *out != NULL) {
            in_effect_resumed(*out, o);
        }
        if (rv != DUST_OK && !registry_is_member_path(path)) {
            rv = DUST_OK; /* another process has made it leave meanwhile */
        }
    }
    pthread_mutex_unlock(&registry.opening);
    return rv;
}

bool registry_is_claimed(const char *path)
{
    bool claimed;

    begin_opening(); /* looking at a host lock of this process would release it */
    claimed = registry_find_folder(path) != NULL || (!is_copied(path) && folder_in_use(DATA_DIR(path)));
    pthread_mutex_unlock(&registry.opening);
    return claimed;
}

/* Pins a member that has no connection, unless it is gone (DUST_AGAIN) or is to be released (DUST_REPLACED). */
static int pin_idle(struct hosted *h, bool (*replaced)(struct hosted *h))
{
    int rv = DUST_OK;

    pthread_mutex_lock(&registry.pinning);
    if (atomic_load(&h->gone)) {
        rv = DUST_AGAIN;
    } else if (replaced != NULL && may_release(h, replaced)) {
        rv = DUST_REPLACED;
    } else {
        atomic_fetch_add(&h->db->n_files, 1);
    }
    pthread_mutex_unlock(&registry.pinning);
    return rv;
}

int registry_pin(struct hosted *h, bool (*replaced)(struct hosted *h))
{
    int pins = atomic_load(&h->db->n_files), rv;

    while (pins > 0) {
        if (atomic_compare_exchange_weak(&h->db->n_files, &pins, pins + 1)) {
            return DUST_OK;
        }
    }
    rv = pin_idle(h, replaced);
    if (rv == DUST_REPLACED && !release(h, replaced)) {
        return pin_idle(h, NULL); /* another thread was first, or it is in use after all */
    }
    return rv;
}

void registry_unpin(struct database *db)
{
    assert(atomic_load(&db->n_files) > 0);
    if (db->id != 0) {
        added_registry_unpin(db);
    } else if (atomic_fetch_sub(&db->n_files, 1) == 1) {
        (void)registry_wake_reaper();
    }
}

void registry_last_closing(struct dfile *f)
{
    struct hosted *h = registry_of(f->db);
    struct err e;
    int rv;

    /* The program may delete the directory next, which fails if a file comes or goes in it meanwhile. */
    if (h != NULL && atomic_exchange(&h->is_new, false)) {
        node_await_first_snapshot(h->node, FIRST_SNAPSHOT_MS);
    }
    if (h == NULL || !file_is_behind(f)) {
        return;
    }
    rv = atomic_load(&h->node) == NULL ? registry.hooks->checkpoint(h, f, &e) : database_checkpoint(h->db, NULL, &e);
    if (rv != DUST_OK) {
        report_err(&h->db->report, &e);
    }
}

int registry_checkpoint(struct dfile *f, struct err *e)
{
    struct hosted *h = registry_of(f->db);

    return h != NULL ? registry.hooks->checkpoint(h, f, e) : DUST_OK; /* a member that has left has a complete file */
}

/* Creating a member has failed with DUST_EXISTS. If its address is in use, add to the error what is using it. */
static void explain_taken_address(const char *path, const struct start_options *o, struct err *e)
{
    struct address a;
    struct member other;

    if (e == NULL || registry_is_member_path(path) || o->bind == NULL || address_read(o->bind, &a, NULL) != DUST_OK) {
        return;
    }
    for (struct hosted *h = atomic_load(&registry.first); h != NULL; h = h->next) {
        if (!atomic_load(&h->gone) && member_load(h->db->dir, &other, NULL) == DUST_OK &&
            strcmp(other.bind, a.text) == 0) {
            err_set(e, DUST_EXISTS,
                "the address %s is in use by the member %s. To add %s to that member, open it with member=%s "
                "instead of `bind`. For a cluster of its own, give it another port",
                a.text, h->db->path, path, h->db->path);
        }
    }
    if (o->source[option_named("bind") - option_table] == SOURCE_ENVIRONMENT) {
        err_add(e, ". If %s is not to be replicated, set DUST_DB so that it does not match", patterns_file_name(path));
    }
}

int registry_start(
    struct sqlite_lib *lib, const char *path, const struct start_options *o, struct hosted **out, struct err *e)
{
    int rv;

    begin_opening();
    rv = registry_find(path, (int)strlen(path)) != NULL
             ? err_set(e, DUST_EXISTS, "%s is already a member of a cluster", path)
             : begin_cluster(lib, path, o, out, e);
    if (rv == DUST_OK) {
        in_effect_started(*out, o);
    } else if (rv == DUST_EXISTS) {
        explain_taken_address(path, o, e);
    }
    pthread_mutex_unlock(&registry.opening);
    return rv;
}

int registry_join(
    struct sqlite_lib *lib, const char *path, const struct start_options *o, struct hosted **out, struct err *e)
{
    int rv;

    begin_opening();
    rv = registry_find(path, (int)strlen(path)) != NULL
             ? err_set(e, DUST_EXISTS, "%s is already a member of a cluster", path)
             : begin_joined(lib, path, o, out, e);
    if (rv == DUST_OK) {
        in_effect_joined(*out, o);
    } else if (rv == DUST_EXISTS) {
        explain_taken_address(path, o, e);
    }
    pthread_mutex_unlock(&registry.opening);
    return rv;
}

int registry_part(struct hosted *h, struct err *e)
{
    int rv;

    pthread_mutex_lock(&registry.opening);
    atomic_store(&h->gone, true);
    store_set_state(h->db->store, STORE_LEFT); /* for those attached */
    /* Connections that are open keep pointing at the database and the node: they stay, and answer with an error. */
    rv = folder_remove(h->db->path, e);
    if (rv != DUST_OK) {
        hostlock_drop(&h->db->lock); /* else whoever opens it next would wait for us, not be told what to delete */
    }
    pthread_mutex_unlock(&registry.opening);
    return rv;
}

int registry_leave(struct hosted *h, struct err *e)
{
    int rv;

    pthread_mutex_lock(&registry.leaving);
    rv = leave_cluster(h, e);
    pthread_mutex_unlock(&registry.leaving);
    return rv;
}
