/* See begin.h.
 *
 * What a start leaves behind if it is cut short, and how it is found again:
 *   1. folder made        a folder without `member`: refused, with what to delete
 *   2. `member` written   the start is finished when the database is next opened: it is unmarked, or still at the
 *   3. app.db marked      cluster's first version, and there is no log
 *   4. log begun          a member
 */
#include "ext/member/begin.h"

#include <sodium.h>
#include <stdio.h>
#include <string.h>

#include "ext/member/environment.h"
#include "ext/member/kept.h"
#include "ext/member/resume.h"
#include "ext/util/folder.h"
#include "ext/util/sqlite_api.h"
#include "raft/membership/superseded.h"
#include "raft/net/own_name.h"
#include "raft/util/address_input.h"
#include "vfs/file/cksumvfs.h"
#include "vfs/format/mark.h"
#include "vfs/ipc/takeover.h"

int begin_own_address(const char *text, bool keyed, struct address *a, struct err *e)
{
    int rv;

    if (text == NULL || *text == '\0') {
        return err_set(e, DUST_MISUSE,
            "this member needs an address to listen on, as host:port (for example 127.0.0.1:4001)");
    }
    rv = address_read(text, a, e);
    if (rv == DUST_OK && !keyed && !a->is_name && !address_is_loopback(a)) { /* a name is judged when it resolves */
        return err_set(e, DUST_REFUSED,
            "%s is not a loopback address: without a cluster key, members can only use loopback addresses such as "
            "127.0.0.1. Create a key with `dust key FILE` and pass it with keyfile=FILE (or --keyfile FILE)",
            text);
    }
    return rv;
}

/* How others reach it, and whether they may. */
static int own_addresses(const struct start_options *o, struct keys *keys, struct address *bind, struct address *advertise,
    struct err *e)
{
    int rv = o->keyfile != NULL ? keys_read(o->keyfile, keys, e) : DUST_OK;

    if (rv == DUST_OK) {
        rv = begin_own_address(o->bind, keys->n != 0, bind, e);
    }
    if (rv == DUST_OK && o->advertise != NULL) {
        rv = begin_own_address(o->advertise, keys->n != 0, advertise, e);
    }
    if (rv == DUST_OK && address_is_any(o->advertise != NULL ? advertise : bind)) {
        return err_set(e, DUST_MISUSE,
            "%s is a wildcard address, which other members cannot connect to: set advertise=HOST:PORT to an address "
            "that they can reach",
            (o->advertise != NULL ? advertise : bind)->text);
    }
    return rv;
}

int begin_check_own(const struct start_options *o, struct err *e)
{
    struct address bind, advertise;
    struct keys keys = {.n = 0};
    int rv = own_addresses(o, &keys, &bind, &advertise, e);

    if (rv == DUST_OK && keys.n == 0) {
        rv = own_name_check_loopback(&bind, e);
        rv = rv == DUST_OK && o->advertise != NULL ? own_name_check_loopback(&advertise, e) : rv;
    }
    return rv;
}

static int whom_to_join(const char *text, const char *own, struct node_options *opt, struct err *e)
{
    struct err why;
    int rv = address_read_list(text != NULL ? text : "", opt->join, sizeof opt->join / sizeof opt->join[0], &opt->n_join,
        &why);

    if (rv != DUST_OK) {
        return err_set(e, rv, "join: %s", why.text);
    }
    for (unsigned i = 0; i < opt->n_join; i++) {
        if (opt->join[i].port == 0) {
            return err_set(e, DUST_MISUSE, "join: %s has no port", opt->join[i].text);
        }
        if (strcmp(opt->join[i].text, own) == 0) {
            return err_set(e, DUST_MISUSE, "join: %s is this member's own address", opt->join[i].text);
        }
    }
    return opt->n_join != 0 ? DUST_OK
                            : err_set(e, DUST_MISUSE, "join: expected the address of an existing member, as host:port");
}

static int new_database(struct sqlite_lib *lib, const char *path, const struct start_options *o,
    struct database_content *content, struct database **out, struct err *e)
{
    struct database *db;
    int rv = options_check_environment(e);

    rv = rv == DUST_OK ? kept_create(path, o, e) : rv;
    rv = rv == DUST_OK ? database_new(&db, lib->base, path, &o->db, e) : rv;
    if (rv != DUST_OK) {
        return rv;
    }
    db->report.log = sqlite_api_log;
    db->report.log_ctx = lib;
    rv = database_open_file(db, content, e);
    if (rv != DUST_OK) {
        database_free(db);
        return rv;
    }
    *out = db;
    return DUST_OK;
}

/* Take the marks off again, if a start that failed got as far as to make them. False: they may still be there. */
static bool unmark(struct database *db)
{
    return db->file == NULL || db->file->pMethods == NULL || store_page_size(db->store) == 0 ||
           database_end(db, NULL) == DUST_OK;
}

/* A new one, just started or joined. It works without those that would attach, too. */
static void enlist(struct hosted *h, struct node *node)
{
    struct node_view view;
    struct err e;

    node_view(node, &view);
    if (registry_serve(h, &e) != DUST_OK) {
        report_err(&h->db->report, &e);
    }
    atomic_store(&h->node, node);
    registry_add(h, view.address);
}

/* Where it is, and by which keys it is known, as its folder has them. */
static int set_addresses_and_keys(struct node_options *opt, const struct address *bind, const struct address *advertise,
    const char *dir, struct err *e)
{
    memcpy(opt->self.bind, bind->text, sizeof opt->self.bind);
    if (advertise != NULL) {
        memcpy(opt->self.address, advertise->text, sizeof opt->self.address);
    }
    return opt->keys.n != 0 ? keys_save(dir, &opt->keys, e) : DUST_OK;
}

int begin_cluster(struct sqlite_lib *lib, const char *path, const struct start_options *o, struct hosted **out,
    struct err *e)
{
    struct node_options opt = {.mode = NODE_BOOTSTRAP, .election_ms = o->election_ms};
    struct database_content content;
    struct hosted *h = NULL;
    struct database *db = NULL;
    struct node *node;
    struct address bind, advertise;
    int rv;

    rv = own_addresses(o, &opt.keys, &bind, &advertise, e);
    if (rv == DUST_OK) {
        rv = folder_make(path, e);
    }
    if (rv != DUST_OK) {
        return rv;
    }
    rv = new_database(lib, path, o, &content, &db, e);
    rv = rv == DUST_OK ? database_reserve(db, &content, e) : rv;
    rv = rv == DUST_OK ? cksumvfs_check_file(db->file, path, e) : rv;
    if (rv != DUST_OK) {
        goto fail;
    }
    if (content.n_pages == 0 || content.wal || content.marked) {
        rv = err_set(e, DUST_REFUSED, "%s %s", path,
            content.marked ? "is a copy of a member's database, so a cluster cannot be started on it: first make a "
                             "plain database from it with dust_recover(src, dest) or `dust restore`"
            : content.wal  ? "is in WAL mode, and another connection prevents leaving that mode: close that connection "
                             "and try again"
                           : "is empty");
        goto fail;
    }
    rv = set_addresses_and_keys(&opt, &bind, o->advertise != NULL ? &advertise : NULL, db->dir, e);
    if (rv != DUST_OK) {
        goto fail;
    }
    opt.self.id = 1;
    opt.self.starts = 1;
    opt.self.page_size = content.page_size;
    if (sodium_init() < 0) {
        rv = err_set(e, DUST_IO, "cannot initialize the random number generator");
        goto fail;
    }
    randombytes_buf(opt.self.cluster.b, sizeof opt.self.cluster.b);
    opt.n_pages = content.n_pages;
    superseded_watch(&opt.self, content.n_pages > 1);
    rv = store_format(db->store, content.page_size, &opt.self.cluster, 0, content.n_pages, e);
    if (rv == DUST_OK) {
        rv = database_sums_open(db, &opt.self.cluster, 0, e); /* made when the marks are */
    }
    if (rv == DUST_OK && (h = registry_entry(lib, db, o, e)) == NULL) {
        rv = DUST_NOMEM;
    }
    if (rv == DUST_OK) {
        rv = node_start(&node, db, &opt, e);
    }
    if (rv != DUST_OK) {
        goto fail;
    }
    enlist(h, node);
    *out = h;
    return DUST_OK;
fail:
    registry_drop(h);
    if (db == NULL || opt.n_pages == 0 || unmark(db)) {
        folder_undo(path, e); /* with the lock: whoever gets it would finish the start */
    } else {
        err_add(e,
            "; the partly created cluster could not be removed, so its creation will be completed when the database is "
            "next opened");
    }
    database_free(db);
    return rv;
}

/* What has come of the cluster's database is taken out again, so that another try finds the file as this one did. */
static void empty_again(struct database *db)
{
    const sqlite3_io_methods *m = db->file->pMethods;
    uint8_t header[HEADER_SIZE] = {0};

    if (m->xRead(db->file, header, sizeof header, 0) == SQLITE_OK && mark_read(header, NULL) == MARK_DUST &&
        m->xLock(db->file, SQLITE_LOCK_SHARED) == SQLITE_OK && m->xLock(db->file, SQLITE_LOCK_RESERVED) == SQLITE_OK &&
        m->xLock(db->file, SQLITE_LOCK_EXCLUSIVE) == SQLITE_OK) {
        m->xTruncate(db->file, 0);
    }
    m->xUnlock(db->file, SQLITE_LOCK_NONE);
}

int begin_joined(struct sqlite_lib *lib, const char *path, const struct start_options *o, struct hosted **out,
    struct err *e)
{
    bool counted_on = false;
    struct node_options opt = {.mode = NODE_JOIN, .election_ms = o->election_ms, .standby = o->standby,
        .vote_later = o->vote_later, .join_patterns = o->patterns,
        .counted_on = &counted_on, .join_timeout_ms = 15000, .join_stall_ms = 3 * o->db.timeout_ms + 5000};
    struct database_content content = {.n_pages = 0};
    struct hosted *h = NULL;
    struct database *db = NULL;
    struct node *node;
    struct address bind, advertise;
    int rv;

    rv = own_addresses(o, &opt.keys, &bind, &advertise, e);
    if (rv == DUST_OK) {
        rv = whom_to_join(o->join, bind.text, &opt, e);
    }
    if (rv == DUST_OK) {
        rv = folder_make(path, e);
    }
    if (rv != DUST_OK) {
        return rv;
    }
    rv = environment_check_join(path, o, e);
    rv = rv == DUST_OK ? new_database(lib, path, o, &content, &db, e) : rv;
    if (rv != DUST_OK) {
        goto fail;
    }
    if (content.n_pages != 0) {
        rv = err_set(e, DUST_REFUSED,
            "%s is not empty, and joining would replace its contents: join with a new, empty database, or start a "
            "cluster on this one",
            path);
        goto fail;
    }
    rv = set_addresses_and_keys(&opt, &bind, o->advertise != NULL ? &advertise : NULL, db->dir, e);
    if (rv != DUST_OK) {
        goto fail;
    }
    rv = database_sums_open(db, &content.id, 0, e); /* made when the pages have come */
    if (rv != DUST_OK) {
        goto fail;
    }
    opt.self.role = o->standby ? MEMBER_STANDBY : MEMBER_VOTER;
    opt.self.starts = 1;
    h = registry_entry(lib, db, o, e);
    rv = h != NULL ? node_start(&node, db, &opt, e) : DUST_NOMEM;
    if (rv != DUST_OK) {
        goto fail;
    }
    environment_joined(path, o);
    enlist(h, node);
    *out = h;
    return DUST_OK;
fail:
    registry_drop(h);
    if (!counted_on && db != NULL && content.n_pages == 0) {
        empty_again(db); /* as long as there is the folder, with its lock: then somebody else may begin here */
    }
    if (!counted_on) {
        folder_undo(path, e);
    }
    database_free(db);
    return rv;
}
