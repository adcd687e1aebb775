/* See begin.h.
 *
 * What a start leaves behind if it is cut short, and how it is found again:
 *   1. folder made        a folder without `member`: the next start or join takes it over (leftover.h)
 *   2. `member` written   the start is finished when the database is next opened: it is unmarked, or still at the
 *   3. app.db marked      cluster's first version, and there is no log
 *   4. log begun          a member
 */
#include "ext/member/begin.h"

#include <errno.h>
#include <poll.h>
#include <sodium.h>
#include <sqlite3ext.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "ext/member/added_registry.h"
#include "ext/member/new_cluster.h"
#include "ext/member/kept.h"
#include "ext/member/leftover.h"
#include "ext/member/restoring.h"
#include "ext/member/resume.h"
#include "ext/util/folder.h"
#include "ext/util/pragma.h"
#include "ext/util/sqlite_api.h"
#include "raft/identity/bootstrap_file.h"
#include "raft/identity/root.h"
#include "raft/identity/user_key.h"
#include "raft/membership/superseded.h"
#include "raft/net/own_name.h"
#include "raft/util/address_input.h"
#include "vfs/file/cksumvfs.h"
#include "vfs/format/lineage.h"
#include "vfs/format/mark.h"
#include "vfs/ipc/takeover.h"
#include "vfs/util/clock.h"
#include "vfs/paths/data_dir.h"
#include "vfs/util/file_time.h"
#include "vfs/util/off_stack.h"
#include "vfs/paths/placeholder.h"

#define PREPARE_BUSY_MS 5000
#define PREPARE_RETRY_MS 1000u
#define JOIN_LEAST_MS 1000u
#define STALL_LEAST_MS 5000u

int begin_own_address(const char *text, bool keyed, struct address *a, struct err *e)
{
    int rv;

    if (text == NULL || *text == '\0') {
        return err_set(
            e, DUST_MISUSE, "this member needs an address to listen on, as host:port (for example 127.0.0.1:4001)");
    }
    rv = address_read(text, a, e);
    if (rv == DUST_OK && !keyed && !a->is_name && !address_is_loopback(a)) { /* a name is judged when it resolves */
        return err_set(e, DUST_REFUSED,
            "%s is not a loopback address: without a cluster key, members can only use loopback addresses such as "
            "127.0.0.1. Create a key with `dust key FILE` and pass it with keyfile=FILE (or --keyfile FILE), or put the key into DUST_KEY",
            text);
    }
    return rv;
}

/* How others reach it, and whether they may. */
static int own_addresses(
    const struct start_options *o, struct keys *keys, struct address *bind, struct address *advertise, struct err *e)
{
    const char *source = keys_source(o->keyfile);
    int rv = source != NULL ? keys_read(source, keys, e) : DUST_OK;

    if (rv == DUST_OK) {
        rv = begin_own_address(o->bind, keys_allow_network(keys), bind, e);
    }
    if (rv == DUST_OK && o->advertise != NULL) {
        rv = begin_own_address(o->advertise, keys_allow_network(keys), advertise, e);
    }
    if (rv == DUST_OK && address_is_any(o->advertise != NULL ? advertise : bind)) {
        return err_set(e, DUST_MISUSE,
            "%s is a wildcard address, which other members cannot connect to: set advertise=HOST:PORT to an address "
            "that they can reach",
            (o->advertise != NULL ? advertise : bind)->text);
    }
    return rv;
}

int begin_keep_keys(struct database *db, struct keys *keys, struct err *e)
{
    int rv = keys->n == 0 ? user_key_for(db->path, &db->report, keys, e) : DUST_OK;

    return rv == DUST_OK ? keys_save(db->dir, keys, e) : rv;
}

int begin_check_own(const struct start_options *o, struct err *e)
{
    struct address bind, advertise;
    struct keys keys = {.n = 0};
    int rv = own_addresses(o, &keys, &bind, &advertise, e);

    if (rv == DUST_OK && o->join == NULL && (o->bootstrap_expect > 1 || (o->bootstrap_expect != 0 && o->standby))) {
        return err_set(e, DUST_MISUSE,
            "bootstrap_expect=%u needs `join`: list the addresses of all members there, or a name that stands for them",
            o->bootstrap_expect);
    }
    if (rv == DUST_OK && !keys_allow_network(&keys)) {
        rv = own_name_check_loopback(&bind, e);
        rv = rv == DUST_OK && o->advertise != NULL ? own_name_check_loopback(&advertise, e) : rv;
    }
    return rv;
}

static _Thread_local unsigned preparing;

bool begin_is_preparing(void)
{
    return preparing != 0;
}

/* The cache has to be private: with a shared cache, the open that led here holds a mutex that this one would need. */
static int prepare_once(struct sqlite_lib *lib, const char *path, bool *locked, struct err *e)
{
    const sqlite3_api_routines *api = lib->api;
    const int flags = SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE | SQLITE_OPEN_PRIVATECACHE;
    sqlite3 *db = NULL;
    int rv = DUST_OK;

    preparing++;
    if (api->open_v2(path, &db, flags, lib->base->zName) != SQLITE_OK ||
        api->busy_timeout(db, PREPARE_BUSY_MS) != SQLITE_OK ||
        (rv = cksumvfs_check_connection(lib, db, e)) != DUST_OK ||
        pragma_skip_unknown_definitions(lib, db) != SQLITE_OK ||
        api->exec(db, "PRAGMA journal_mode=DELETE", NULL, NULL, NULL) != SQLITE_OK ||
        pragma_create_first_page(lib, db) != SQLITE_OK) {
        int code = api->errcode(db) == SQLITE_NOTADB ? DUST_VERSION : DUST_REFUSED;

        rv = rv != DUST_OK ? rv : err_set(e, code, "%s cannot become a member: %s", path, api->errmsg(db));
    }
    *locked = rv != DUST_OK && api->errcode(db) == SQLITE_BUSY;
    api->close(db);
    preparing--;
    return rv;
}

/* SQLite does not wait for other connections when it leaves WAL mode. Two processes that try at the same time are in
 * each other's way, so each closes its connection and tries again after a pause of its own. */
int begin_prepare_file(struct sqlite_lib *lib, const char *path, struct err *e)
{
    uint64_t until = clock_ms() + PREPARE_RETRY_MS;
    struct timespec changed = file_time_of(path);
    bool locked;
    int rv;

    while ((rv = prepare_once(lib, path, &locked, e)) != DUST_OK && locked && clock_ms() < until) {
        poll(NULL, 0, 5 + (int)(clock_us() % 30));
    }
    if (rv == DUST_OK) {
        file_time_set(path, changed);
    }
    return rv;
}

int begin_prepare(
    struct sqlite_lib *lib, const char *path, const struct start_options *o, bool has_directory, struct err *e)
{
    int rv;

    preparing++;
    rv = new_cluster_fill(lib, path, has_directory, e);
    preparing--;
    return rv == DUST_OK && !o->is_deferred ? begin_prepare_file(lib, path, e) : rv;
}

/* The rest of begin_prepare for a file that was missing, with the host lock. A file that has come since, as from a restore,
 * begins the cluster in place of the placeholder, which is still empty. */
static int prepare_deferred(struct sqlite_lib *lib, const char *path, struct err *e)
{
    OFF_STACK(struct placeholder_hold, hold, 1);
    struct stat st;
    int rv = placeholder_hold(path, hold, e);

    if (rv != DUST_OK) {
        return rv;
    }
    if (hold->dir_fd >= 0 && stat(path, &st) == 0 && st.st_size != 0) {
        rv = unlink(hold->name) == 0 ? folder_flush_parent(hold->name, e)
                                     : err_sys(e, errno, "cannot remove %s", hold->name);
        placeholder_follow(hold->name);
    }
    rv = rv == DUST_OK ? begin_prepare_file(lib, hold->name, e) : rv;
    placeholder_release(hold);
    return rv;
}

void begin_set_limits(const struct start_options *o, struct node_options *opt)
{
    opt->join_timeout_ms = JOIN_DEFAULT_MS;
    opt->join_stall_ms = 3 * o->db.timeout_ms + STALL_LEAST_MS;
    if (options_given(o, "join_timeout")) {
        opt->join_timeout_ms = o->join_timeout_ms != 0 ? o->join_timeout_ms : JOIN_NO_LIMIT;
    } else if (options_given(o, "timeout")) { /* a limit that suits a commit must not cut short a join under way */
        opt->join_timeout_ms = o->db.timeout_ms > JOIN_LEAST_MS ? o->db.timeout_ms : JOIN_LEAST_MS;
        opt->join_answered_ms = JOIN_DEFAULT_MS;
    }
}

static int whom_to_join(
    const char *text, const char *own, const char *advertised, struct node_options *opt, struct err *e)
{
    unsigned others = 0;
    struct err why;
    int rv = address_read_list(
        text != NULL ? text : "", opt->join, sizeof opt->join / sizeof opt->join[0], &opt->n_join, &why);

    if (rv != DUST_OK) {
        return err_set(e, rv, "join: %s", why.text);
    }
    for (unsigned i = 0; i < opt->n_join; i++) {
        if (opt->join[i].port == 0) {
            return err_set(e, DUST_MISUSE, "join: %s has no port", opt->join[i].text);
        }
        others += strcmp(opt->join[i].text, own) != 0 && strcmp(opt->join[i].text, advertised) != 0;
    }
    if (opt->n_join != 0 && others == 0 && opt->bootstrap_expect == 0) {
        return err_set(e, DUST_MISUSE,
            "join: %s is this member's own address: add the address of another member, or set bootstrap_expect=1 to "
            "begin a cluster",
            opt->join[0].text);
    }
    return opt->n_join != 0 ? DUST_OK
                            : err_set(e, DUST_MISUSE, "join: expected the address of an existing member, as host:port");
}

static int taken(const char *path, struct err *e)
{
    return err_set(e, DUST_BUSY, "another process is making %s a member; try again", path);
}

static bool has_member_file(const struct database *db)
{
    OFF_STACK(char, name, PATH_SIZE + 16);

    return access(data_in(name, PATH_SIZE + 16, db->dir, DATA_MEMBER), F_OK) == 0;
}

/* Create the data directory, or reuse one from an interrupted start, and take its host lock. Returns DUST_BUSY if
 * another process holds the lock, and DUST_AGAIN if another process has just removed the directory. */
static int claim(
    struct sqlite_lib *lib, const char *path, const struct start_options *o, struct database **out, struct err *e)
{
    OFF_STACK(char, host, PATH_SIZE + 16);
    struct database *db = NULL;
    bool existed = registry_is_member_path(path);
    int rv = existed && leftover_is(path) ? DUST_OK : folder_make(path, e);

    if (rv != DUST_OK) {
        return rv == DUST_EXISTS && leftover_is(path) ? taken(path, e) : rv;
    }
    data_file(host, PATH_SIZE + 16, path, DATA_HOST);
    rv = database_prepare(&db, lib->base, path, &o->db, e);
    rv = rv == DUST_OK ? hostlock_take(&db->lock, db->dir, e) : rv;
    if (rv == DUST_BUSY) {
        taken(path, e);
    } else if (rv == DUST_OK ? existed && !place_is(&db->host_place, host) : !registry_is_member_path(path)) {
        rv = err_set(e, DUST_AGAIN, "another process has just removed %s-dust; try again", path);
    } else if (rv == DUST_OK) {
        db->report.log = sqlite_api_log;
        db->report.log_ctx = lib;
        rv = existed || has_member_file(db) ? leftover_clear(db, e) : DUST_OK;
    }
    if (rv == DUST_OK && o->is_deferred && access(path, F_OK) != 0) {
        rv = placeholder_create(path, e);
    }
    if (rv == DUST_OK) {
        *out = db;
        return DUST_OK;
    }
    if (!existed && rv != DUST_BUSY && rv != DUST_AGAIN && rv != DUST_EXISTS) {
        folder_undo(path, e);
    }
    database_free(db);
    return rv;
}

/* With the host lock. `bootstrapping`: what an earlier try has promised still holds. */
static int open_database(struct database *db, const struct start_options *o, bool bootstrapping,
    struct database_content *content, struct err *e)
{
    struct bootstrap_file file;
    int rv = options_check_environment(e);

    if (rv == DUST_OK && !bootstrapping && bootstrap_file_load(db->dir, &file, NULL) != DUST_NOTFOUND) {
        rv = bootstrap_file_remove(db->dir, e);
    }
    rv = rv == DUST_OK ? kept_create(db->path, o, e) : rv;
    rv = rv == DUST_OK && o->root != NULL ? root_raise(db->path, o->root, e) : rv;
    rv = rv == DUST_OK ? database_host(db, e) : rv;
    return rv == DUST_OK ? database_open_file(db, content, e) : rv;
}

/* Take the marks off again, if a start that failed got as far as to make them. False: they may still be there. */
static bool unmark(struct database *db)
{
    return db->file == NULL || db->file->pMethods == NULL || store_page_size(db->store) == 0 ||
           database_end(db, NULL) == DUST_OK;
}

/* Before the data directory is emptied. SQLite warns of a file that is deleted while it is open. */
static void close_placeholder(struct database *db)
{
    if (placeholder_exists(db->path)) {
        database_unhost(db);
    }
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

static void set_addresses(struct node_options *opt, const struct address *bind, const struct address *advertise)
{
    memcpy(opt->self.bind, bind->text, sizeof opt->self.bind);
    if (advertise != NULL) {
        memcpy(opt->self.address, advertise->text, sizeof opt->self.address);
    }
}

/* Begin a cluster on `db`, which has the host lock and is freed on failure. opt has the keys and the addresses.
 * `bootstrapping`: other new members have chosen this one to begin it. */
static int found(struct sqlite_lib *lib, struct database *db, const struct start_options *o, struct node_options *opt,
    bool bootstrapping, struct hosted **out, struct err *e)
{
    const char *path = db->path;
    struct database_content content;
    struct hosted *h = NULL;
    struct node *node;
    struct vid origin = {{0}};
    int rv = restoring_check(path, e);

    rv = rv == DUST_OK && bootstrapping ? begin_prepare(lib, path, o, true, e) : rv;
    rv = rv == DUST_OK && o->is_deferred ? prepare_deferred(lib, path, e) : rv;
    if (bootstrapping) {
        db->page_size = 0; /* a restore may have changed it */
    }
    rv = rv == DUST_OK ? open_database(db, o, opt->bootstrap_expect != 0, NULL, e) : rv;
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
    rv = begin_keep_keys(db, &opt->keys, e);
    if (rv != DUST_OK) {
        goto fail;
    }
    opt->self.id = 1;
    opt->self.starts = 1;
    opt->self.page_size = content.page_size;
    if (sodium_init() < 0) {
        rv = err_set(e, DUST_IO, "cannot initialize the random number generator");
        goto fail;
    }
    origin = new_cluster_origin(db->file);
    opt->self.cluster = new_cluster_choose_id(&origin);
    opt->n_pages = content.n_pages;
    if (origin_is_recovery(&origin)) {
        opt->self.recovered_from = origin;
    }
    if (opt->bootstrap_expect == 0) {
        superseded_watch(&opt->self, content.n_pages > 1 || new_cluster_has_databases(path));
    }
    opt->listens = !bootstrapping && !o->follows_single && superseded_may_be_called(&opt->self);
    rv = store_format(db->store, content.page_size, &opt->self.cluster, 0, content.n_pages, e);
    if (rv == DUST_OK) {
        rv = database_sums_open(db, &opt->self.cluster, 0, e); /* made when the marks are */
    }
    if (rv == DUST_OK && (h = registry_entry(lib, db, o, e)) == NULL) {
        rv = DUST_NOMEM;
    }
    if (rv == DUST_OK) {
        opt->hooks = added_registry_hooks(h);
        rv = node_start(&node, db, opt, e);
    }
    if (rv != DUST_OK) {
        goto fail;
    }
    h->is_new = true;
    enlist(h, node);
    *out = h;
    return DUST_OK;
fail:
    registry_drop(h);
    if (bootstrapping && has_member_file(db)) {
        database_free(db); /* the others may have joined it: the next open goes on from here */
        return rv;
    }
    if (opt->n_pages == 0 || unmark(db)) {
        if (!vid_none(&origin)) {
            new_cluster_record_origin(db->base, path, &origin, NULL, NULL); /* the header marker has overwritten it */
        }
        close_placeholder(db);
        folder_undo(path, e); /* with the lock: whoever gets it would finish the start */
    } else {
        err_add(e,
            "; the partly created cluster could not be removed, so its creation will be completed when the database is "
            "next opened");
    }
    database_free(db);
    return rv;
}

int begin_cluster(
    struct sqlite_lib *lib, const char *path, const struct start_options *o, struct hosted **out, struct err *e)
{
    OFF_STACK(struct node_options, opt, 1);
    struct address bind, advertise;
    struct database *db = NULL;
    int rv = own_addresses(o, &opt->keys, &bind, &advertise, e);

    opt->mode = NODE_BOOTSTRAP;
    opt->election_ms = o->election_ms;
    rv = rv == DUST_OK ? claim(lib, path, o, &db, e) : rv;
    if (rv != DUST_OK) {
        return rv;
    }
    set_addresses(opt, &bind, o->advertise != NULL ? &advertise : NULL);
    return found(lib, db, o, opt, false, out, e);
}

/* Is it only a first page, with nothing that the application has stored? An interrupted founder leaves such a file.
 * One with an origin was restored or recovered, and may stand for a whole directory. */
static bool is_blank(struct database *db, const struct database_content *content)
{
    static const uint8_t zeros[4] = {0};
    uint8_t page[HEADER_SIZE + 8];
    struct vid origin = new_cluster_origin(db->file);
    char wal[PATH_SIZE + 8];
    struct stat st;

    snprintf(wal, sizeof wal, "%s-wal", db->path);
    return content->n_pages == 1 && !content->marked && vid_none(&origin) && stat(wal, &st) != 0 &&
           db->file->pMethods->xRead(db->file, page, sizeof page, 0) == SQLITE_OK &&
           memcmp(page + 60, zeros, 4) == 0 &&            /* user_version */
           memcmp(page + 68, zeros, 4) == 0 &&            /* application_id */
           memcmp(page + HEADER_SIZE + 3, zeros, 2) == 0; /* the number of rows in the schema */
}

/* Plain SQLite would apply it to the cluster's pages. */
static bool has_wal(const struct database *db)
{
    char wal[PATH_SIZE + 8];
    struct stat st;

    snprintf(wal, sizeof wal, "%s-wal", db->path);
    return stat(wal, &st) == 0 && st.st_size != 0;
}

/* Only an empty database can join. With bootstrap_expect, a database with data can begin the cluster instead. */
static int check_content(struct database *db, struct database_content *content, struct node_options *opt, struct err *e)
{
    if (is_blank(db, content)) {
        *content = (struct database_content){.n_pages = 0};
        db->page_size = 0;
        return leftover_empty_database(db, e);
    }
    opt->has_data = content->n_pages != 0;
    opt->origin = new_cluster_origin(db->file);
    if (!opt->has_data && has_wal(db)) {
        return err_set(e, DUST_REFUSED,
            "%s-wal is left over from an earlier database, and may hold its last transactions: put it back beside that "
            "database, or delete it, and join again",
            db->path);
    }
    if (opt->has_data && (opt->bootstrap_expect == 0 || content->marked)) {
        return err_set(e, DUST_REFUSED,
            content->marked && opt->bootstrap_expect != 0
                ? "%s is a copy of a member's database, without its state directory. To join the cluster, move the file "
                  "away. To begin a new cluster with it, first make a plain database from it with `dust restore` "
                  "or `dust recover`"
                : "%s is not empty, and joining would replace its contents: join with a new, empty database, or start "
                  "a cluster on this one, without --join or with --bootstrap-expect. If its data is newer than the "
                  "cluster's, see `dust recover --help`",
            db->path);
    }
    return DUST_OK;
}

/* Another try is to find the files as this one did, except for what this one has promised or seen. `was_empty`: what
 * is in the database has come from the cluster. */
static void undo_join(struct database *db, bool was_empty, struct err *e)
{
    uint8_t header[HEADER_SIZE] = {0};
    struct bootstrap_file file;

    if (was_empty && has_member_file(db)) {
        abandoned_mark(db->dir, NULL); /* in case this is interrupted; it has to work on a full disk too */
    }
    if (was_empty && db->file->pMethods->xRead(db->file, header, sizeof header, 0) == SQLITE_OK &&
        mark_read(header, NULL) == MARK_DUST) {
        leftover_empty_database(db, NULL);
    }
    close_placeholder(db);
    if (bootstrap_file_load(db->dir, &file, NULL) == DUST_OK && (file.formed || file.founder != 0)) {
        folder_clear(db->path, NULL);
    } else {
        folder_undo(db->path, e);
    }
}

int begin_joined(
    struct sqlite_lib *lib, const char *path, const struct start_options *o, struct hosted **out, struct err *e)
{
    bool counted_on = false, was_empty = false;
    OFF_STACK(struct member, founder, 1);
    OFF_STACK(struct node_options, opt, 1);
    struct database_content content = {.n_pages = 0};
    struct hosted *h = NULL;
    struct database *db = NULL;
    struct node *node;
    struct address bind, advertise;
    OFF_STACK(struct root, root, 1);
    int rv;

    opt->mode = NODE_JOIN;
    opt->election_ms = o->election_ms;
    opt->standby = o->standby;
    opt->vote_later = o->vote_later;
    opt->must_vote = options_ask_for_vote(o);
    opt->join_patterns = o->patterns != NULL && o->member == NULL ? "*" : o->patterns; /* environment.h */
    opt->first_name = o->first_name;
    opt->counted_on = &counted_on;
    opt->bootstrap_expect = o->standby ? 0 : o->bootstrap_expect;
    opt->founder = founder;
    begin_set_limits(o, opt);
    rv = own_addresses(o, &opt->keys, &bind, &advertise, e);
    if (rv == DUST_OK) {
        rv = whom_to_join(o->join, bind.text, o->advertise != NULL ? advertise.text : "", opt, e);
        if (rv != DUST_OK && o->standby && o->bootstrap_expect != 0) {
            err_add(e, ". With this `role`, bootstrap_expect has no effect: only a voter begins a cluster");
        }
    }
    if (rv == DUST_OK) {
        rv = claim(lib, path, o, &db, e);
    }
    if (rv != DUST_OK) {
        return rv;
    }
    rv = open_database(db, o, opt->bootstrap_expect != 0, &content, e);
    rv = rv == DUST_OK ? check_content(db, &content, opt, e) : rv;
    rv = rv == DUST_OK ? root_load(path, root, e) : rv;
    if (rv != DUST_OK) {
        goto fail;
    }
    was_empty = !opt->has_data;
    set_addresses(opt, &bind, o->advertise != NULL ? &advertise : NULL);
    rv = begin_keep_keys(db, &opt->keys, e);
    if (rv != DUST_OK) {
        goto fail;
    }
    rv = database_sums_open(db, &content.id, 0, e); /* made when the pages have come */
    if (rv != DUST_OK) {
        goto fail;
    }
    opt->self.role = o->db.is_spare ? MEMBER_SPARE : o->standby ? MEMBER_STANDBY : MEMBER_VOTER;
    opt->self.starts = 1;
    opt->join_name = root->first;
    h = registry_entry(lib, db, o, e);
    opt->hooks = added_registry_hooks(h);
    rv = h != NULL ? node_start(&node, db, opt, e) : DUST_NOMEM;
    if (rv != DUST_OK) {
        goto fail;
    }
    if (founder->bind[0] != '\0') {
        node_stop(node);
        registry_drop(h);
        database_unhost(db);
        opt->mode = NODE_BOOTSTRAP;
        opt->self = *founder;
        opt->counted_on = NULL;
        opt->founder = NULL;
        if (opt->has_data && origin_is_restored(&opt->origin)) {
            opt->bootstrap_expect = 0; /* it takes writes without waiting for more voters, which may be lost */
        }
        return found(lib, db, o, opt, true, out, e);
    }
    enlist(h, node);
    *out = h;
    return DUST_OK;
fail:
    registry_drop(h);
    if (!counted_on) {
        undo_join(db, was_empty, e); /* with the lock: then somebody else may begin here */
    }
    database_free(db);
    return rv;
}
