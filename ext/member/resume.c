/* Bringing up a member that exists on disk. See resume.h, and begin.c for what an earlier start may have left behind.
 *
 * Whoever gets the lock on app.db-dust/host hosts the member; whoever does not attaches. When the host ends, an attached
 * process that gets the lock does here what the first one did, on the database object that its connections know. */
#include "ext/member/resume.h"

#include <errno.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "ext/member/added_registry.h"
#include "ext/member/begin.h"
#include "ext/member/first_use.h"
#include "ext/member/relocate.h"
#include "ext/member/replaced.h"
#include "ext/util/folder.h"
#include "ext/util/sqlite_api.h"
#include "raft/health/backup_copy.h"
#include "raft/identity/root.h"
#include "raft/identity/user_key.h"
#include "raft/membership/retire.h"
#include "raft/membership/superseded.h"
#include "raft/storage/storage.h"
#include "vfs/db/overwritten.h"
#include "vfs/disk/unmark.h"
#include "vfs/format/mark.h"
#include "vfs/ipc/attachment.h"
#include "vfs/ipc/takeover.h"
#include "vfs/store/last_change.h"
#include "vfs/util/clock.h"
#include "vfs/paths/data_dir.h"
#include "vfs/util/off_stack.h"
#include "vfs/paths/placeholder.h"
#include "vfs/util/tree.h"

#define ATTACH_MS 15000u /* for a host that is just starting */
#define MADE_MS 1000u    /* for a folder that was made just now to be in use */
#define FREED_MS 1000u   /* for the address of a host that was killed: its lock is free a moment before */

/* Was a start cut short before its log was begun? Then what there is of the log is removed. *yes is set with DUST_OK. */
static int unfinished_start(
    const char *path, const struct member *self, const struct database_content *content, bool *yes, struct err *e)
{
    char name[PATH_SIZE + 300];
    bool log;
    int rv;

    *yes = false;
    if (self->id != 1 || content->n_pages == 0 || content->wal || content->page_size != self->page_size ||
        (content->marked && !vid_equal(&content->id, &self->cluster))) {
        return DUST_OK;
    }
    rv = storage_begun(data_file(name, sizeof name, path, DATA_LOG), &log, e);
    if (rv != DUST_OK || log) {
        return rv;
    }
    for (struct dir_reader d = {.stream = opendir(name)}; dir_read(&d, true);) {
        if (d.name[0] != '.') {
            unlink(data_file(name, sizeof name, path, DATA_LOG "/%s", d.name));
        }
    }
    *yes = true;
    return DUST_OK;
}

/* Another process may be starting the member, or joining: it writes `member` when it has come so far. */
static void wait_for_member(const char *dir)
{
    uint64_t begun = clock_ms();

    while (access(DATA_IN(dir, DATA_MEMBER), F_OK) != 0 && errno == ENOENT && access(dir, F_OK) == 0 &&
           clock_ms() - begun < (folder_in_use(dir) ? ATTACH_MS : MADE_MS)) {
        poll(NULL, 0, 20);
    }
}

/* Who it is, and whether it may be started. */
static int load(const char *path, const char *dir, const struct start_options *o, struct member *self, struct err *e)
{
    struct stat st;
    int rv = member_load(dir, self, e);

    if (rv == DUST_NOTFOUND && stat(dir, &st) != 0) { /* taken for a member's since nobody could tell (registry.c) */
        return err_sys(
            e, errno == ENOENT ? EIO : errno, "cannot check whether the state directory %s exists (try again)", dir);
    }
    if (rv == DUST_NOTFOUND && folder_in_use(dir)) {
        return err_set(e, DUST_BUSY, "another process is making %s a member; try again", path);
    }
    if (rv == DUST_NOTFOUND) {
        return err_set(e, DUST_CORRUPT,
            "%s has no `member` file (a start, join or leave was interrupted, or files were removed): delete %s, then "
            "start or join again. After an interrupted start or join, repeating it is enough",
            dir, dir);
    }
    if (rv != DUST_OK) {
        return rv;
    }
    if (self->retired) {
        return retire_error(self, path, NULL, e);
    }
    if (self->superseded) {
        return superseded_error(self, dir, NULL, e);
    }
    if (self->refused) {
        return err_set(e, DUST_REFUSED,
            "the state directory %s is a clone or an old backup of member %llu: its cluster has rejected it, and it "
            "cannot be started again. Use the original. If the original is lost, run dust_remove(%llu) on another "
            "member, delete this database and its state directory, and join again",
            dir, (unsigned long long)self->id, (unsigned long long)self->id);
    }
    if (!o->refetch && placeholder_stat(path, &st) != 0) {
        return errno == ENOENT ? replaced_error(path, "it is missing", e) : err_sys(e, errno, "cannot open %s", path);
    }
    if (member_is_alone(self) && placeholder_stat(path, &st) == 0 && st.st_size == 0) {
        return replaced_error(path, "it is empty", e);
    }
    return DUST_OK;
}

/* The same secret counts as new only if it ends the limit to loopback. */
static bool is_new(const struct keys *given, const struct keys *own)
{
    return !keys_equal(given, own) || (own->is_local && !given->is_local);
}

/* Only the owner's start keeps the key. One `sudo dust status` in the middle of an upgrade would otherwise leave this member with
 * another key than its peers get. */
static int use_first_key(struct database *db, struct keys *keys, struct err *e)
{
    if (user_key_is_for_other_owner(db->path, &(uid_t){0})) {
        return user_key_for(db->path, &db->report, keys, e);
    }
    return begin_keep_keys(db, keys, e);
}

/* Keys that were given take the place of those it has. A member of a release before 0.9.0 may have none yet. */
static int use_keys(struct database *db, const struct keys *given, struct node_options *opt, struct err *e)
{
    struct address bind, advertise;
    int rv = keys_load(db->dir, &opt->keys, e);

    if (given->n != 0 && (rv == DUST_MISUSE || (rv == DUST_OK && is_new(given, &opt->keys)))) {
        rv = keys_save(db->dir, given, e);
        opt->keys = *given;
    }
    if (rv == DUST_OK && !keys_allow_network(&opt->keys) && address_parse(opt->self.bind, &bind, NULL) == DUST_OK &&
        address_parse(opt->self.address, &advertise, NULL) == DUST_OK &&
        !((bind.is_name || address_is_loopback(&bind)) && (advertise.is_name || address_is_loopback(&advertise)))) {
        return err_set(e, DUST_NOTFOUND,
            "%s/key is missing, and without a cluster key members can only use loopback addresses such as 127.0.0.1: "
            "restore the file, or pass the cluster key with keyfile=FILE (or --keyfile FILE). If the cluster has none "
            "yet, create one with `dust key FILE`, and restart every member with it",
            db->dir);
    }
    return rv == DUST_OK && opt->keys.n == 0 ? use_first_key(db, &opt->keys, e) : rv;
}

static void resume_last_change(struct database *db)
{
    uint8_t header[HEADER_SIZE];
    struct stat st;

    if (db->file->pMethods->xRead(db->file, header, sizeof header, 0) == SQLITE_OK &&
        mark_read(header, NULL) == MARK_DUST && placeholder_stat(db->path, &st) == 0) {
        last_change_resume(db->store, header, st.st_mtim);
    }
}

/* The lock is this process's, if it is on the folder that is there now. On failure nothing is left but the database
 * object. */
static int host(
    struct database *db, const struct keys *given, struct node_options *opt, struct node **node, struct err *e)
{
    struct database_content content;
    bool unfinished, fits;
    int rv = database_in_place(db, e);

    if (rv == DUST_OK) {
        rv = overwritten_check(db, e);
    }
    if (rv == DUST_OK) {
        rv = database_host(db, e);
    }
    if (rv == DUST_OK) {
        rv = use_keys(db, given, opt, e);
    }
    if (rv == DUST_OK) {
        database_set_page_size(db, opt->self.page_size); /* the header may name another one */
        rv = database_open_file(db, &content, e);
        if (rv == DUST_CORRUPT && !member_is_alone(&opt->self)) {
            err_add(e, ". Run `dust refetch %s` to get the cluster's data back", db->path);
        }
    }
    if (rv == DUST_OK) { /* the journal of a checkpoint may be gone without that being durable: it would undo it */
        rv = folder_flush_parent(db->path, e);
    }
    if (rv != DUST_OK) {
        goto fail;
    }
    fits = database_set_page_size(db, opt->self.page_size) &&
           (content.n_pages == 0 || content.page_size == opt->self.page_size);
    rv = unfinished_start(db->path, &opt->self, &content, &unfinished, e);
    if (rv == DUST_OK && unfinished) {
        rv = database_reserve(db, &content, e);
    }
    if (rv != DUST_OK) {
        goto fail;
    }
    if (unfinished) {
        opt->mode = NODE_BOOTSTRAP;
        opt->n_pages = content.n_pages;
        content.id = opt->self.cluster;
    } else if (!fits || (content.n_pages != 0 && !content.marked)) {
        rv = replaced_error(db->path, !fits ? "its page size differs" : "it has no dust header marker", e);
        goto fail;
    }
    if (!unfinished && content.marked && backup_copy_is(db, &content.id)) {
        rv = replaced_error(db->path, "it is a backup", e);
        goto fail;
    }
    rv = store_format(db->store, db->page_size, &content.id, 0, content.n_pages, e);
    if (rv == DUST_OK && opt->mode == NODE_BOOTSTRAP) {
        rv = database_sums_open(db, &content.id, 0, e); /* made when the marks are */
    }
    if (rv == DUST_OK) {
        resume_last_change(db);
        atomic_store(&db->caught_up, false);
        (void)sums_stored_version(db->dir, &opt->checkpointed);
        rv = node_start(node, db, opt, e);
    }
    if (rv == DUST_REPLACED) {
        struct err why = *e;

        replaced_error(db->path, why.text, e);
    }
    if (rv == DUST_OK) {
        return DUST_OK;
    }
fail:
    database_unhost(db);
    return rv;
}

static int host_and_serve(struct hosted *h, struct node_options *opt, struct err *e)
{
    struct node *node;
    int rv;

    opt->hooks = added_registry_hooks(h);
    rv = host(h->db, &h->given, opt, &node, e);

    if (rv != DUST_OK) {
        return rv;
    }
    rv = registry_serve(h, e);
    if (rv != DUST_OK) {
        node_stop(node);
        database_unhost(h->db);
        return rv;
    }
    atomic_store(&h->node, node);
    return DUST_OK;
}

static bool is_malformed(struct database *db)
{
    struct database_content content;
    struct err e;
    int rv = database_open_file(db, &content, &e);

    database_unhost(db);
    return rv == DUST_CORRUPT;
}

/* As host_and_serve; but if app.db is lost, replaced or no database, set it aside and fetch the pages from the others. */
static int host_or_refetch(struct hosted *h, const struct start_options *o, struct node_options *opt, struct err *e)
{
    bool is_missing = !placeholder_exists(h->db->path) && unmark_inspect(h->db->base, h->db->path).kind == FILE_MISSING;
    OFF_STACK(struct node_options, again, 1);
    struct stat st;
    bool has_content;
    int rv;

    *again = *opt;
    rv = is_missing ? replaced_error(h->db->path, "it is missing", e) : host_and_serve(h, opt, e);
    if ((rv != DUST_REPLACED && !(rv == DUST_CORRUPT && is_malformed(h->db))) || member_is_alone(&again->self)) {
        return rv;
    }
    rv = placeholder_use(h->db->path, e);
    has_content = stat(h->db->path, &st) == 0 && st.st_size != 0;
    rv = rv == DUST_OK ? replaced_make_room(h->db->path, e) : rv;
    if (rv != DUST_OK) {
        return rv;
    }
    h->db->page_size = 0; /* it may be that of the file that was set aside; no connection has seen it */
    turn_refuse(&h->db->turn, DUST_OK);
    again->refetch = true;
    again->join_stall_ms = 3 * o->db.timeout_ms + 5000;
    rv = host_and_serve(h, again, e);
    if (rv != DUST_OK && has_content) {
        replaced_undo_room(h->db->path);
    }
    return rv;
}

/* takeover.take_over */
static int take_over(void *ctx, struct database *db, struct err *e)
{
    struct hosted *h = ctx;
    OFF_STACK(struct node_options, opt, 1);
    struct start_options none;
    int rv;

    opt->mode = NODE_RESUME;
    opt->election_ms = h->election_ms;
    opt->vote_later = h->vote_later;
    opt->taking_over = true;
    start_options_init(&none);
    if (h->given.n != 0 && h->keyfile != NULL) {
        keys_read(h->keyfile, &h->given, NULL); /* they may have been replaced since */
    }
    rv = load(db->path, db->dir, &none, &opt->self, e);
    rv = rv == DUST_OK ? relocate_seeds(h->join, opt, e) : rv;
    return rv == DUST_OK ? host_and_serve(h, opt, e) : rv;
}

/* Only the process that starts a member can move it. */
static int check_same_place(struct hosted *h, const struct start_options *o, struct member *self, struct err *e)
{
    struct member wanted;
    bool moved = false;
    int rv = member_load(h->db->dir, self, e); /* the host may have moved it just now */

    wanted = *self;
    rv = rv == DUST_OK ? relocate_self(o, &wanted, &moved, e) : rv;
    if (rv == DUST_OK && moved) {
        rv = err_set(e, DUST_EXISTS,
            "this member is running in another process, where it listens on %s and advertises %s. To move it to %s, "
            "first stop every process that has the database open",
            self->bind, self->address, wanted.address);
    }
    if (rv != DUST_OK) {
        attachment_stop(h->db);
        service_release(h->service); /* this process may have taken over meanwhile */
        node_stop(atomic_exchange(&h->node, NULL));
    }
    return rv;
}

/* Whoever is the host by then. */
static int attach_or_host(
    struct hosted *h, const char *path, const struct start_options *o, struct node_options *opt, struct err *e)
{
    uint64_t until = clock_ms() + FREED_MS;
    bool moved;

    for (;;) {
        int rv = attachment_open(h->db, &(struct takeover){.ctx = h, .take_over = take_over}, ATTACH_MS, e);

        if (rv != DUST_AGAIN) {
            /* A variable, or `advertise` alone, only gets a warning (in_effect.h): many programs share an environment. */
            return rv == DUST_OK && options_in_uri(o, "bind") ? check_same_place(h, o, &opt->self, e) : rv;
        }
        /* Nobody hosts it: we do. Who did until now may have written `member` since it was read. */
        memset(opt, 0, sizeof *opt);
        opt->mode = NODE_RESUME;
        opt->election_ms = o->election_ms;
        opt->vote_later = o->vote_later;
        opt->must_vote = options_ask_for_vote(o);
        begin_set_limits(o, opt);
        rv = load(path, h->db->dir, o, &opt->self, e);
        rv = rv == DUST_OK ? relocate_self(o, &opt->self, &moved, e) : rv;
        rv = rv == DUST_OK ? relocate_seeds(o->join, opt, e) : rv;
        rv = rv == DUST_OK ? first_use_migrate(h->db, e) : rv;
        if (rv != DUST_OK) {
            return rv;
        }
        rv = o->refetch ? host_or_refetch(h, o, opt, e) : host_and_serve(h, opt, e);
        if (rv != DUST_EXISTS || clock_ms() >= until) {
            return rv;
        }
        hostlock_drop(&h->db->lock);
        poll(NULL, 0, 100);
    }
}

int resume_member(
    struct sqlite_lib *lib, const char *path, const struct start_options *o, struct hosted **out, struct err *e)
{
    OFF_STACK(struct node_options, opt, 1);
    struct keys given = {.n = 0}, own;
    struct hosted *h = NULL;
    struct database *db;
    OFF_STACK(char, dir, PATH_SIZE);
    int rv;

    opt->mode = NODE_RESUME;
    opt->election_ms = o->election_ms;
    opt->vote_later = o->vote_later;
    opt->must_vote = options_ask_for_vote(o);
    wait_for_member(data_dir(dir, PATH_SIZE, path));
    rv = load(path, dir, o, &opt->self, e);
    if (rv == DUST_OK && o->keyfile != NULL) {
        rv = keys_read(o->keyfile, &given, e);
        if (rv == DUST_NOTFOUND && keys_load(dir, &own, NULL) == DUST_OK && keys_allow_network(&own)) {
            rv = DUST_OK; /* it is not needed any more */
        }
        if (keys_load(dir, &own, NULL) == DUST_OK && !is_new(&given, &own)) {
            given.n = 0; /* it has them; when this process takes over, it may have newer ones */
        }
    }
    rv = rv == DUST_OK ? options_check_environment(e) : rv;
    rv = rv == DUST_OK && o->root != NULL ? root_raise(path, o->root, e) : rv;
    if (rv == DUST_OK) {
        rv = database_prepare(&db, lib->base, path, &o->db, e);
    }
    if (rv != DUST_OK) {
        return rv;
    }
    db->report.log = sqlite_api_log;
    db->report.log_ctx = lib;
    h = registry_entry(lib, db, o, e);
    if (h == NULL) {
        database_free(db);
        return DUST_NOMEM;
    }
    h->given = given;
    h->keyfile = given.n != 0 ? realpath(o->keyfile, NULL) : NULL;
    h->join = o->join != NULL ? strdup(o->join) : NULL;
    rv = attach_or_host(h, path, o, opt, e);
    if (rv != DUST_OK) {
        registry_drop(h);
        database_free(db);
        return rv;
    }
    registry_add(h, opt->self.address);
    *out = h;
    return DUST_OK;
}
