/* The entry point, and the host side of the VFS: which files are members', and with which parameters.
 *
 * sqlite3_dust_init runs once per connection, by .load, load_extension or as an automatic extension, and it may run
 * many times in one connection. The first time in each copy of SQLite it registers the VFS as the default one and an
 * automatic extension; after sqlite3_shutdown() both are gone and are registered again at the next run. It starts no
 * thread. The library is linked so that it is never unloaded, which is why SQLITE_OK will do as an answer: an automatic
 * extension may give no other.
 *
 * Parameters of a database come from its URI and, for programs that cannot be changed, from the environment:
 *   DUST_DB       paths this applies to, as glob patterns with ':' between
 *   DUST_BIND, DUST_JOIN, DUST_KEYFILE as `bind`, `join` and `keyfile` */
#include <dlfcn.h>
#include <fnmatch.h>
#include <pthread.h>
#include <sqlite3ext.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "ext/dust.h"
#include "ext/member/begin.h"
#include "ext/util/lib.h"
#include "ext/util/log.h"
#include "vfs/file/broken.h"
#include "vfs/file/file.h"
#include "vfs/file/forked.h"

#define PREPARE_BUSY_MS 5000

#define EXPORT __attribute__((visibility("default")))

static struct {
    pthread_mutex_t mutex;
    struct sqlite_lib *at[LIBS_MAX];
    unsigned n;
} libs = {.mutex = PTHREAD_MUTEX_INITIALIZER};

struct sqlite_lib *lib_at(unsigned number)
{
    return number < LIBS_MAX ? libs.at[number] : NULL;
}

int lib_int(struct sqlite_lib *lib, sqlite3 *db, const char *sql)
{
    const sqlite3_api_routines *api = lib->api;
    sqlite3_stmt *stmt = NULL;
    int n = 0;

    if (api->prepare_v2(db, sql, -1, &stmt, NULL) == SQLITE_OK && api->step(stmt) == SQLITE_ROW) {
        n = api->column_int(stmt, 0);
    }
    api->finalize(stmt);
    return n;
}

int lib_first_page(struct sqlite_lib *lib, sqlite3 *db)
{
    const sqlite3_api_routines *api = lib->api;
    sqlite3_stmt *stmt = NULL;
    int rc = api->prepare_v2(db, "PRAGMA main.page_count", -1, &stmt, NULL);
    bool empty = rc == SQLITE_OK && api->step(stmt) == SQLITE_ROW && api->column_int(stmt, 0) == 0;

    rc = api->finalize(stmt);
    return rc == SQLITE_OK && empty ? api->exec(db, "PRAGMA main.user_version=0", NULL, NULL, NULL) : rc;
}

static void set_mode(struct sqlite_lib *lib, sqlite3 *db, const char *name, const char *mode)
{
    char *sql = lib->api->mprintf("PRAGMA \"%w\".%s", name, mode);

    if (sql != NULL) {
        lib_int(lib, db, sql);
    }
    lib->api->free(sql);
}

void lib_end_exclusive(struct sqlite_lib *lib, sqlite3 *db, const char *name)
{
    set_mode(lib, db, name, "locking_mode=NORMAL");
}

void lib_have_journal(struct sqlite_lib *lib, sqlite3 *db, const char *name)
{
    set_mode(lib, db, name, "journal_mode=DELETE");
}

void libs_forked(void)
{
    pthread_mutex_init(&libs.mutex, NULL);
}

void log_to_sqlite(void *ctx, int code, const char *text)
{
    const struct sqlite_lib *lib = ctx;

    lib->api->log(code == DUST_OK ? SQLITE_NOTICE : sqlite_code(code), "dust: %s", text);
}

/* ---- parameters ---- */

static int number_of(const char *name, const char *text, uint32_t min, uint32_t max, uint32_t *out, struct err *e)
{
    char *end;
    unsigned long v = strtoul(text, &end, 10);

    if (*text < '0' || *text > '9' || *end != '\0' || v < min || v > max) {
        return err_set(e, DUST_MISUSE, "%s: \"%s\" is not a number from %u to %u", name, text, min, max);
    }
    *out = (uint32_t)v;
    return DUST_OK;
}

static int choice_of(const char *name, const char *text, const char *const *names, unsigned n, unsigned *out,
    struct err *e)
{
    char all[128] = "";

    for (unsigned i = 0; i < n; i++) {
        if (strcasecmp(text, names[i]) == 0) {
            *out = i;
            return DUST_OK;
        }
        snprintf(all + strlen(all), sizeof all - strlen(all), "%s%s", i == 0 ? "" : ", ", names[i]);
    }
    return err_set(e, DUST_MISUSE, "%s: \"%s\" is none of %s", name, text, all);
}

static int set_parameter(struct start_options *o, const char *name, const char *value, struct err *e)
{
    static const char *const roles[] = {"voter", "standby", "later"};
    static const char *const consistencies[] = {"stale", "local", "fresh", "linearizable"};
    static const char *const statements[] = {"off", "text", "expanded"};
    unsigned choice = 0;
    int rv;

    if (strcmp(name, "bind") == 0) {
        o->bind = value;
    } else if (strcmp(name, "join") == 0) {
        o->join = value;
    } else if (strcmp(name, "advertise") == 0) {
        o->advertise = value;
    } else if (strcmp(name, "role") == 0) {
        rv = choice_of(name, value, roles, 3, &choice, e);
        o->standby = rv == DUST_OK && choice == 1;
        o->vote_later = rv == DUST_OK && choice == 2;
        return rv;
    } else if (strcmp(name, "consistency") == 0) {
        rv = choice_of(name, value, consistencies, 4, &choice, e);
        o->db.consistency = rv == DUST_OK ? (enum consistency)choice : o->db.consistency;
        return rv;
    } else if (strcmp(name, "statements") == 0) {
        rv = choice_of(name, value, statements, 3, &choice, e);
        o->db.statements = rv == DUST_OK ? (enum statements)choice : o->db.statements;
        return rv;
    } else if (strcmp(name, "timeout") == 0) {
        return number_of(name, value, 1, 3600000, &o->db.timeout_ms, e);
    } else if (strcmp(name, "election") == 0) {
        return number_of(name, value, 50, 60000, &o->election_ms, e);
    } else if (strcmp(name, "keyfile") == 0) {
        o->keyfile = value;
    } else {
        return err_set(e, DUST_MISUSE,
            "unknown parameter \"%s\": dust knows bind, join, advertise, role, timeout, consistency, statements, "
            "election, keyfile",
            name);
    }
    return DUST_OK;
}

static bool is_sqlites(const char *name)
{
    static const char *const own[] = {"vfs", "mode", "cache", "immutable", "nolock", "psow", "modeof", "8_3_names"};

    for (size_t i = 0; i < sizeof own / sizeof own[0]; i++) {
        if (strcmp(name, own[i]) == 0) {
            return true;
        }
    }
    return false;
}

/* Read the URI's parameters. A typing error in one must not pass silently where dust is meant; any other program may have
 * parameters of its own. */
static int read_parameters(struct sqlite_lib *lib, const char *name, struct start_options *o, struct err *e)
{
    const char *key, *vfs = lib->api->uri_parameter(name, "vfs");
    struct err first = {0};

    for (int i = 0; (key = lib->api->uri_key(name, i)) != NULL; i++) {
        struct err one;

        if (!is_sqlites(key) && set_parameter(o, key, lib->api->uri_parameter(name, key), &one) != DUST_OK &&
            first.code == DUST_OK) {
            first = one;
        }
    }
    if (first.code != DUST_OK && (o->bind != NULL || o->join != NULL || (vfs != NULL && strcmp(vfs, "dust") == 0))) {
        *e = first;
        return first.code;
    }
    if (o->join != NULL && o->bind == NULL) {
        return err_set(e, DUST_MISUSE, "join needs bind: the own address, as host:port");
    }
    return DUST_OK;
}

/* The read level that a connection asks for in its URI; -1: none. An unknown one is an error: it would not read what it asked
 * for. */
static int level_of(struct sqlite_lib *lib, const char *name, int *level, struct err *e)
{
    const char *text = lib->api->uri_parameter(name, "consistency");
    struct start_options o = {.bind = NULL};
    int rv = text != NULL ? set_parameter(&o, "consistency", text, e) : DUST_OK;

    *level = text != NULL && rv == DUST_OK ? (int)o.db.consistency : -1;
    return rv;
}

int lib_check_uri(struct sqlite_lib *lib, const char *name, struct err *e)
{
    const char *cache = lib->api->uri_parameter(name, "cache");
    int level;

    if (cache != NULL && strcmp(cache, "shared") == 0) {
        return err_set(e, DUST_MISUSE,
            "cache=shared: a member's database cannot be opened with a shared cache; leave it out: its readers and writers "
            "do not hold up each other");
    }
    for (const char *const *p = (const char *const[]){"immutable", "nolock", NULL}; *p != NULL; p++) {
        if (lib->api->uri_boolean(name, *p, 0)) {
            return err_set(e, DUST_MISUSE,
                "%s: a member's database cannot be opened so: others change it, and without a lock a reader has no "
                "snapshot; mode=ro opens it for reading only",
                *p);
        }
    }
    return level_of(lib, name, &level, e);
}

static void read_environment(const char *path, struct start_options *o)
{
    const char *list = getenv("DUST_DB"), *bind = getenv("DUST_BIND"), *join = getenv("DUST_JOIN"),
               *keyfile = getenv("DUST_KEYFILE");
    char pattern[4096];

    while (bind != NULL && list != NULL && *list != '\0') {
        size_t n = strcspn(list, ":");

        if (n < sizeof pattern) {
            memcpy(pattern, list, n);
            pattern[n] = '\0';
            if (fnmatch(pattern, path, 0) == 0) {
                o->bind = bind;
                o->join = join != NULL && *join != '\0' ? join : NULL;
                o->keyfile = keyfile != NULL && *keyfile != '\0' ? keyfile : NULL;
                return;
            }
        }
        list += n + (list[n] == ':');
    }
}

/* Give a new cluster's database its first page, and bring it out of WAL mode, by way of the VFS underneath. */
static int prepare(struct sqlite_lib *lib, const char *path, struct err *e)
{
    const sqlite3_api_routines *api = lib->api;
    sqlite3 *db = NULL;
    int rv = DUST_OK;

    if (api->open_v2(path, &db, SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE, lib->base->zName) != SQLITE_OK ||
        api->busy_timeout(db, PREPARE_BUSY_MS) != SQLITE_OK ||
        api->exec(db, "PRAGMA journal_mode=DELETE", NULL, NULL, NULL) != SQLITE_OK ||
        lib_first_page(lib, db) != SQLITE_OK) {
        rv = err_set(e, DUST_REFUSED, "%s cannot become a member: %s", path, api->errmsg(db));
    }
    api->close(db);
    return rv;
}

/* ---- the host side of the VFS ---- */

static int host_open(struct sqlite_lib *lib, const char *name, struct database **db, int *consistency, struct err *e)
{
    struct start_options o;
    struct hosted *h = NULL;
    bool member;
    int rv;

    start_options_init(&o);
    rv = read_parameters(lib, name, &o, e);
    if (rv != DUST_OK) {
        return rv;
    }
    member = registry_find(name, (int)strlen(name)) != NULL || registry_is_member_path(name);
    if (!member && o.bind == NULL) {
        read_environment(name, &o);
    }
    if (!member && o.bind == NULL) {
        return DUST_OK; /* an ordinary file */
    }
    rv = lib_check_uri(lib, name, e);
    rv = rv == DUST_OK ? level_of(lib, name, consistency, e) : rv;
    if (rv != DUST_OK) {
        return rv;
    }
    o.db.consistency = CONSISTENCY_LOCAL; /* of the process's other connections */
    if (member) {
        rv = registry_resume(lib, name, &o, &h, e);
    } else {
        if (o.join != NULL) {
            rv = registry_join(lib, name, &o, &h, e);
        } else {
            rv = begin_check_own(&o, e);
            if (rv == DUST_OK) {
                rv = prepare(lib, name, e);
            }
            if (rv == DUST_OK) {
                rv = registry_start(lib, name, &o, &h, e);
            }
        }
        if (rv != DUST_OK && registry_is_member_path(name)) { /* several begin at once, and another one was faster */
            rv = registry_resume(lib, name, &o, &h, e);
        }
    }
    if (rv == DUST_OK && h == NULL) {
        return host_open(lib, name, db, consistency, e); /* what it is now: an ordinary file, or to be a new member */
    }
    if (rv == DUST_OK) {
        *db = h->db;
    }
    return rv;
}

static void host_close(struct database *db)
{
    (void)db; /* a member stays up until the process ends */
}

static bool host_is_member(const char *path, int len)
{
    return registry_find(path, len) != NULL;
}

static void host_failed(struct sqlite_lib *lib, int rc, const struct err *e)
{
    lib->api->log(rc, "dust: %s", e->text);
}

static const struct host host = {
    .open = host_open,
    .rejoin = registry_rejoin,
    .close = host_close,
    .is_member = host_is_member,
    .connected = conn_connected,
    .files_of = conn_files,
    .closing = conn_closing,
    .failed = host_failed,
};

/* ---- adoption ---- */

struct dfile *lib_main_file(struct conn *c)
{
    sqlite3_file *file = NULL;

    if (c->lib->api->file_control(c->db, "main", SQLITE_FCNTL_FILE_POINTER, &file) == SQLITE_OK && file_of(file) != NULL) {
        return file_of(file);
    }
    return c->files != NULL && c->files->next == NULL ? c->files : NULL;
}

struct hosted *lib_member(struct conn *c)
{
    struct dfile *f = lib_main_file(c);
    struct err e;

    if (f != NULL) {
        (void)file_rejoin(f, &e); /* if it cannot be now, it is as if it were none */
    }
    return f != NULL ? registry_of(f->db) : NULL;
}

int lib_adopt(struct conn *c, struct hosted *h, struct err *e)
{
    const sqlite3_api_routines *api = c->lib->api;
    sqlite3_file *file = NULL;
    sqlite3_stmt *stmt = NULL;
    bool memory = false;
    int level, rv;

    if (api->file_control(c->db, "main", SQLITE_FCNTL_FILE_POINTER, &file) != SQLITE_OK || file == NULL ||
        file->pMethods == NULL) {
        return err_set(e, DUST_MISUSE, "the connection has no file for its main database");
    }
    if (file_of(file) != NULL) {
        return DUST_OK;
    }
    if (api->get_autocommit(c->db) == 0) {
        return err_set(e, DUST_MISUSE, "a transaction is open on this connection: end it first");
    }
    if (api->db_readonly(c->db, "main") != 0) {
        return err_set(e, DUST_MISUSE,
            "this connection has read the database as a read-only one already: load dust before using it, or open it "
            "again");
    }
    rv = lib_check_uri(c->lib, api->db_filename(c->db, "main"), e);
    if (rv != DUST_OK) {
        return rv;
    }
    rv = level_of(c->lib, api->db_filename(c->db, "main"), &level, e);
    if (rv != DUST_OK) {
        return rv;
    }
    /* The methods first: reading the schema, as the PRAGMA does, must not see the mark. */
    rv = file_adopt(c->lib, h->db, file, c->db, e);
    if (rv != DUST_OK) {
        return rv;
    }
    c->inside = true; /* the hook would take the turn for what is not a write */
    lib_end_exclusive(c->lib, c->db, "main");
    if (api->prepare_v2(c->db, "PRAGMA main.journal_mode=MEMORY", -1, &stmt, NULL) == SQLITE_OK &&
        api->step(stmt) == SQLITE_ROW) {
        const char *mode = (const char *)api->column_text(stmt, 0);

        memory = mode != NULL && strcasecmp(mode, "memory") == 0;
    }
    api->finalize(stmt);
    c->inside = false;
    if (!memory) {
        rv = err_set(e, DUST_MISUSE, "this connection is in use (%s): finish its statements, or open it again",
            api->errmsg(c->db));
        api->db_release_memory(c->db); /* page 1 without the mark: SQLite would write this file by itself */
    } else if (level >= 0) {
        file_of(file)->consistency = level;
    }
    file_adopted(file, memory);
    return rv;
}

/* A connection whose main database, opened before dust was loaded, is a member's. */
static int adopt_main(struct conn *c, struct err *e)
{
    const char *path = c->lib->api->db_filename(c->db, "main");
    struct start_options o;
    struct hosted *h;
    int rv;

    if (path == NULL || *path == '\0' || c->files != NULL || !registry_is_member_path(path)) {
        return DUST_OK;
    }
    start_options_init(&o);
    rv = read_parameters(c->lib, path, &o, e);
    if (rv != DUST_OK) {
        return rv;
    }
    o.db.consistency = CONSISTENCY_LOCAL; /* of the process's other connections */
    rv = registry_resume(c->lib, path, &o, &h, e);
    return rv == DUST_OK && h != NULL ? lib_adopt(c, h, e) : rv;
}

/* ---- entry ---- */

/* The connection is open, but its main database may be one that cannot be used (vfs/file/broken.h). */
static int why_not_open(struct conn *c, char **error)
{
    const struct err *why = NULL;
    sqlite3_file *file = NULL;
    int rc = SQLITE_OK;

    if (c->lib->api->file_control(c->db, "main", SQLITE_FCNTL_FILE_POINTER, &file) == SQLITE_OK && file != NULL) {
        why = broken_why(file, &rc);
        if (file_of(file) != NULL && file_of(file)->shared) {
            why = &file_of(file)->last;
            rc = SQLITE_CANTOPEN;
        }
    }
    if (why != NULL) {
        *error = c->lib->api->mprintf("%s", why->text);
    }
    return rc;
}

static int set_up(struct conn *c, char **error)
{
    struct err e;
    int rc;

    if (!c->set_up) {
        rc = functions_register(c);
        if (rc == SQLITE_OK) {
            rc = tables_register(c);
        }
        if (rc != SQLITE_OK) {
            return rc;
        }
        c->set_up = true;
    }
    rc = why_not_open(c, error);
    if (rc != SQLITE_OK) {
        return rc;
    }
    if (adopt_main(c, &e) != DUST_OK) {
        *error = c->lib->api->mprintf("%s", e.text);
        rc = sqlite_code(e.code);
        return rc;
    }
    return SQLITE_OK;
}

static struct sqlite_lib *find_lib(const sqlite3_api_routines *api)
{
    for (unsigned i = 0; i < libs.n; i++) {
        if (libs.at[i]->api == api) {
            return libs.at[i];
        }
    }
    return NULL;
}

static int on_open(sqlite3 *db, char **error, const sqlite3_api_routines *api);

/* Find or make the copy's struct, and see to it that VFS and automatic extension are registered. */
static struct sqlite_lib *lib_of(const sqlite3_api_routines *api)
{
    struct sqlite_lib *lib;

    pthread_mutex_lock(&libs.mutex);
    lib = find_lib(api);
    if (lib == NULL && libs.n < LIBS_MAX && api->vfs_find("dust") == NULL) {
        lib = calloc(1, sizeof *lib);
        if (lib != NULL) {
            lib->api = api;
            lib->host = &host;
            lib->number = libs.n;
            lib->base = api->vfs_find(NULL);
            vfs_init(lib);
            libs.at[libs.n++] = lib;
        }
    }
    pthread_mutex_unlock(&libs.mutex);
    if (lib != NULL) {
        /* The first time, or after sqlite3_shutdown, which puts the default VFS back and forgets the automatic
         * extensions. A default that somebody has put on top of ours meanwhile stays. */
        if (api->vfs_find(NULL) == lib->base) {
            api->vfs_register(&lib->vfs, 1);
        }
        api->auto_extension((void (*)(void))on_open); /* again: no effect */
    }
    return lib;
}

static int on_open(sqlite3 *db, char **error, const sqlite3_api_routines *api)
{
    struct sqlite_lib *lib;
    struct conn *c;
    int rc;

    if (api->libversion_number() < 3031000) {
        *error = api->mprintf("dust needs SQLite 3.31 or later; this one is %s", api->libversion());
        return SQLITE_ERROR;
    }
    lib = lib_of(api);
    if (lib == NULL) {
        *error = api->vfs_find("dust") != NULL
                     ? api->mprintf("dust has been loaded into this program from another file: use that one")
                     : api->mprintf("dust: out of memory, or more than %d copies of SQLite in one process", LIBS_MAX);
        return SQLITE_ERROR;
    }
    c = conn_of(lib, db);
    if (c == NULL) {
        return SQLITE_NOMEM;
    }
    rc = set_up(c, error);
    if (!c->end_told && c->files == NULL) {
        conn_forget(c); /* nothing else would */
    }
    return rc;
}

typedef int (*entry_fn)(sqlite3 *db, char **error, const sqlite3_api_routines *api);

/* The library may be in a process twice, from two files. Both would host a member, for the lock on it is the process's; so
 * the first one does all the work. SQLite loads libraries with their symbols for all, by which it is found. */
static entry_fn first_copy(void)
{
    entry_fn first = (entry_fn)dlsym(RTLD_DEFAULT, "sqlite3_dust_init");
    Dl_info its, own;

    return first != NULL && dladdr((void *)first, &its) != 0 && dladdr(&libs, &own) != 0 && its.dli_fbase != own.dli_fbase
               ? first
               : on_open;
}

EXPORT int sqlite3_dust_init(sqlite3 *db, char **error, const sqlite3_api_routines *api)
{
    /* In a program at a fixed address that names it, this function has an address of the program's, which leads here. */
    static _Thread_local bool asked;
    entry_fn entry = asked ? on_open : first_copy();
    int rc;

    asked = true;
    rc = entry(db, error, api);
    asked = false;
    return rc;
}

/* ---- for programs that link libdust ---- */

extern int sqlite3_auto_extension_of_host(void (*entry)(void)) __asm__("sqlite3_auto_extension") __attribute__((weak));
extern int sqlite3_open_of_host(const char *name, void **db) __asm__("sqlite3_open") __attribute__((weak));
extern int sqlite3_close_of_host(void *db) __asm__("sqlite3_close") __attribute__((weak));

EXPORT int dust_register(void)
{
    void *db = NULL;
    int rc;

    if (sqlite3_auto_extension_of_host == NULL || sqlite3_open_of_host == NULL || sqlite3_close_of_host == NULL) {
        return SQLITE_ERROR;
    }
    rc = sqlite3_auto_extension_of_host((void (*)(void))first_copy());
    if (rc == SQLITE_OK) {
        rc = sqlite3_open_of_host(":memory:", &db); /* runs on_open, which registers the VFS */
        sqlite3_close_of_host(db);
    }
    return rc;
}
