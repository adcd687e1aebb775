#include "ext/conn/private_conn.h"

#include <pthread.h>
#include <sqlite3ext.h>
#include <stdlib.h>
#include <string.h>
#include <xxhash.h>

#include "ext/conn/listing.h"
#include "vfs/file/snapshot_vfs.h"
#include "vfs/util/bug.h"

#define STATEMENTS_MAX 64U

/* Beyond this, two more runs would hold the write lock for longer than most waits do. */
#define STEPS_MAX 20000

struct private_statement {
    sqlite3_stmt *stmt; /* NULL: the place is free */
    uint64_t listing;   /* 0: not known */
    int n_compiled;     /* how often SQLite had compiled it again when the listing was made */
};

struct private_conn {
    struct private_conn *next;
    struct sqlite_lib *lib;
    const struct database *database;
    unsigned n_references; /* under the list's mutex; what follows is under `mutex` */
    pthread_mutex_t mutex;
    struct snapshot_vfs vfs;
    sqlite3 *db;                                         /* NULL: not open */
    uint8_t lasting[HEADER_LASTING_SIZE];                /* of the header, when it was opened */
    struct private_statement statements[STATEMENTS_MAX]; /* by the hash of their text */
};

static struct {
    pthread_mutex_t mutex;
    struct private_conn *first;
} all = {.mutex = PTHREAD_MUTEX_INITIALIZER};

/* ---- the connection ---- */

static void disconnect(struct private_conn *p)
{
    for (unsigned i = 0; i < STATEMENTS_MAX; i++) {
        p->lib->api->finalize(p->statements[i].stmt);
        p->statements[i].stmt = NULL;
    }
    p->lib->api->close(p->db);
    p->db = NULL;
}

/* It reconnects after a schema change, so that loading the schema does not count against the limits of a run. */
static bool connect_for(struct private_conn *p, const struct dfile *f)
{
    if (p->db != NULL && memcmp(p->lasting, f->lasting, sizeof p->lasting) == 0) {
        return true;
    }
    disconnect(p);
    memcpy(p->lasting, f->lasting, sizeof p->lasting);
    p->db = snapshot_vfs_connect(&p->vfs, p->lib);
    return p->db != NULL;
}

struct private_conn *private_conn_get(const struct dfile *f)
{
    struct private_conn *p;

    pthread_mutex_lock(&all.mutex);
    p = all.first;
    while (p != NULL && (p->lib != f->lib || p->database != f->db)) {
        p = p->next;
    }
    if (p == NULL && (p = calloc(1, sizeof *p)) != NULL) {
        p->lib = f->lib;
        p->database = f->db;
        pthread_mutex_init(&p->mutex, NULL);
        p->next = all.first;
        all.first = p;
    }
    if (p != NULL) {
        p->n_references++;
    }
    pthread_mutex_unlock(&all.mutex);
    return p;
}

void private_conn_put(struct private_conn *p)
{
    struct private_conn **link = &all.first;
    bool is_last;

    if (p == NULL) {
        return;
    }
    pthread_mutex_lock(&all.mutex);
    is_last = --p->n_references == 0;
    if (is_last) {
        while (*link != p) {
            link = &(*link)->next;
        }
        *link = p->next;
    }
    pthread_mutex_unlock(&all.mutex);
    if (is_last) {
        disconnect(p);
        pthread_mutex_destroy(&p->mutex);
        free(p);
    }
}

void private_conns_forked(void)
{
    pthread_mutex_init(&all.mutex, NULL);
    all.first = NULL;
}

/* ---- the two runs ---- */

/* NULL: it cannot be prepared. */
static struct private_statement *statement_for(struct private_conn *p, const char *sql)
{
    const sqlite3_api_routines *api = p->lib->api;
    struct private_statement *s = &p->statements[XXH3_64bits(sql, strlen(sql)) % STATEMENTS_MAX];

    if (s->stmt == NULL || strcmp(api->sql(s->stmt), sql) != 0) {
        api->finalize(s->stmt);
        *s = (struct private_statement){.stmt = NULL};
        api->prepare_v2(p->db, sql, -1, &s->stmt, NULL);
    }
    return s->stmt != NULL ? s : NULL;
}

static int stop(void *unused)
{
    (void)unused;
    return 1;
}

static void begin_run(struct private_conn *p, sqlite3_stmt *stmt, struct snap *snap, struct page_list *pages)
{
    p->vfs.snap = snap;
    p->vfs.read = pages;
    pages->n = 0;
    p->lib->api->stmt_status(stmt, SQLITE_STMTSTATUS_VM_STEP, 1); /* the progress handler counts on from there */
    p->lib->api->progress_handler(p->db, STEPS_MAX, stop, NULL);
}

/* Returns whether the run began with an empty cache. An automatic extension could have left a transaction open. */
static bool end_run(struct private_conn *p)
{
    bool has_read_header = page_list_has(p->vfs.read, 1);

    p->vfs.read = NULL;
    p->lib->api->progress_handler(p->db, 0, NULL, NULL);
    return has_read_header;
}

static bool have_same_rows(struct private_conn *p, struct dfile *f, struct rerun *query, sqlite3_stmt *stmt)
{
    struct early_answer *early = &f->speculation.early;
    uint32_t n_operations;
    bool holds;

    begin_run(p, stmt, &early->committed, &early->pages);
    holds = rerun_record(p->lib, query, stmt);
    if (!end_run(p) || !holds) {
        return false;
    }
    begin_run(p, stmt, &f->snap, &early->pages);
    holds = rerun_gives_same_rows(p->lib, query, stmt, &n_operations) || BUG(EARLY);
    return end_run(p) && holds;
}

/* Of the program that has just run. SQLite compiles some statements again for each set of parameters. */
static uint64_t listing_of(struct private_conn *p, struct private_statement *s, const struct rerun *query)
{
    int n_compiled = p->lib->api->stmt_status(s->stmt, SQLITE_STMTSTATUS_REPREPARE, 0);

    if (s->listing == 0 || s->n_compiled != n_compiled) {
        s->listing = rerun_listing(p->lib, p->db, query);
        s->n_compiled = n_compiled;
    }
    return s->listing;
}

bool private_conn_compare(struct private_conn *p, struct dfile *f, struct rerun *query, uint64_t listing)
{
    struct private_statement *s;
    bool holds;

    if (pthread_mutex_trylock(&p->mutex) != 0) {
        return false;
    }
    p->vfs.file = f;
    p->vfs.snap = &f->speculation.early.committed;
    s = connect_for(p, f) ? statement_for(p, query->sql) : NULL;
    holds = s != NULL && rerun_bind(p->lib, s->stmt, query) && have_same_rows(p, f, query, s->stmt) &&
            listing_of(p, s, query) == listing;
    if (s != NULL) {
        p->lib->api->clear_bindings(s->stmt);
    }
    pthread_mutex_unlock(&p->mutex);
    return holds;
}
