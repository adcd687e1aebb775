#include "raft/health/start_table.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <xxhash.h>

#include "raft/core/health_table.h"
#include "raft/health/programs.h"
#include "raft/identity/start_file.h"
#include "raft/identity/start_values.h"
#include "raft/replication/archivers.h"
#include "raft/util/work.h"
#include "vfs/paths/data_dir.h"
#include "vfs/util/clock.h"

#define PERIOD_MS 1000U
#define URL_LIFETIME_MS 5000U
#define NOTABLE_LAG_MS 3000U /* a smaller one of an archive changes all the time */

struct start_row {
    raft_id id;
    uint64_t hash;
    struct start_records *records;
};

struct stored_records {
    struct start_records services, auxiliary;
};

struct start_table {
    struct start_row rows[MAX_MEMBERS];
    struct stored_records stored;  /* as the files were last read */
    struct stored_records reading; /* written in the thread pool while `is_reading` */
    struct start_records own;      /* `stored`, with the states of the programs */
    uint64_t services_hash;        /* of the services in `own` */
    bool is_reading, has_just_read, has_read;
    uint64_t due_ms;
    struct work work;

    char url[HTTP_URL_MAX]; /* these two are under the node's mutex */
    uint64_t url_expires_ms;
    char values[START_VALUES_SIZE]; /* of the record START_MEMBER */
};

struct start_table *start_table_new(void)
{
    return calloc(1, sizeof(struct start_table));
}

void start_table_deinit(struct node *n)
{
    for (unsigned i = 0; i < MAX_MEMBERS; i++) {
        free(n->start_table->rows[i].records);
    }
}

/* ---- all members ---- */

static uint64_t hash_of(const void *bytes, size_t size)
{
    return size != 0 ? XXH3_64bits(bytes, size) : 0;
}

static struct start_row *find(const struct node *n, raft_id id)
{
    for (unsigned i = 0; i < MAX_MEMBERS; i++) {
        if (n->start_table->rows[i].id == id) {
            return &n->start_table->rows[i];
        }
    }
    return NULL;
}

static uint64_t known_hash(const struct node *n, raft_id id)
{
    const struct start_row *row = find(n, id);

    return row != NULL ? row->hash : 0;
}

/* Stores a copy of a member's start records, unless the same ones are there already. */
void start_table_put(struct node *n, raft_id id, const void *bytes, size_t size)
{
    struct start_row *row = find(n, id);

    if (!node_knows(n, id) || size > START_RECORDS_BYTES || hash_of(bytes, size) == known_hash(n, id)) {
        return;
    }

    /* A member without a row gets one that no present member has. */
    for (unsigned i = 0; row == NULL && i < MAX_MEMBERS; i++) {
        row = node_knows(n, n->start_table->rows[i].id) ? NULL : &n->start_table->rows[i];
    }
    if (row == NULL) {
        return;
    }
    free(row->records);
    *row = (struct start_row){.id = id};
    row->records = size != 0 ? malloc(sizeof *row->records) : NULL;

    /* Without memory the hash stays 0, so the records do not count as current and are asked for again. */
    if (row->records != NULL) {
        memcpy(row->records->bytes, bytes, size);
        row->records->size = size;
        row->hash = hash_of(bytes, size);
    }
}

const struct start_records *start_table_get(const struct node *n, raft_id id)
{
    const struct start_row *row = find(n, id);

    return row != NULL ? row->records : NULL;
}

const char *start_table_values(const struct node *n, raft_id id)
{
    const struct start_records *records = start_table_get(n, id);
    struct start_record record;

    for (size_t offset = 0; records != NULL && start_records_next(records, &offset, &record);) {
        if (start_record_has(&record, START_KIND, START_MEMBER)) {
            return record.field[START_STATUS];
        }
    }
    return "";
}

uint64_t start_table_age_ms(const struct node *n, const struct health_line *line, const char *name)
{
    struct health_line own = {.clock_ms = 0};

    (void)health_table_last(n, n->self.id, &own);
    return start_age_ms(start_table_values(n, line->id), name, health_clock_ahead_ms(line, &own));
}

bool start_table_is_current(const struct node *n, const struct health_line *line)
{
    return line->condition != CONDITION_UNKNOWN && line->starts_hash == known_hash(n, line->id);
}

/* Does another member's recent line name start records that this one does not have? */
static bool lacks_any(const struct node *n)
{
    const struct raft_configuration *conf = &n->raft.configuration;
    struct health_line line;

    for (const struct raft_server *s = conf->servers; s < conf->servers + conf->n; s++) {
        bool has_said =
            s->id != n->self.id && health_table_fresh(n, s->id, &line) && line.condition != CONDITION_UNKNOWN;

        if (has_said && !start_table_is_current(n, &line)) {
            return true;
        }
    }
    return false;
}

/* ---- the URLs of the HTTP servers ---- */

void start_table_set_url(struct node *n, const char *url)
{
    pthread_mutex_lock(&n->mutex);
    snprintf(n->start_table->url, HTTP_URL_MAX, "%s", url);
    n->start_table->url_expires_ms = clock_ms() + URL_LIFETIME_MS;
    pthread_mutex_unlock(&n->mutex);
}

void start_table_get_url(struct node *n, raft_id id, char out[HTTP_URL_MAX])
{
    bool has_leader = node_is_led(n) && node_leader(n, NULL) != 0;
    struct health_line line;

    out[0] = '\0';
    if (id == n->self.id) {
        pthread_mutex_lock(&n->mutex);
        snprintf(out, HTTP_URL_MAX, "%s", clock_ms() < n->start_table->url_expires_ms ? n->start_table->url : "");
        pthread_mutex_unlock(&n->mutex);
        return;
    }
    if (!health_table_last(n, id, &line) || (line.age_ms >= URL_LIFETIME_MS && has_leader)) {
        return;
    }
    start_value(start_table_values(n, id), "url", out, HTTP_URL_MAX);

    /* It goes into HTTP headers, and another member has written it. */
    if (!http_url_is_valid(out, strlen(out))) {
        out[0] = '\0';
    }
}

/* ---- this member ---- */

/* A feed or a webhook that has ended with an earlier host process may not be wanted any more. */
static void remove_leftovers(struct start_table *t, const char *dir)
{
    struct start_record record;

    start_records_load_auxiliary(dir, &t->reading.auxiliary);
    for (size_t offset = 0; start_records_next(&t->reading.auxiliary, &offset, &record);) {
        if (start_record_has(&record, START_KIND, START_FEED) || start_record_has(&record, START_KIND, START_WEBHOOK)) {
            start_file_remove_if_stopped(dir, &record);
        }
    }
}

static void read_run(struct work *work)
{
    struct node *n = work->data;

    if (!n->start_table->has_read) {
        remove_leftovers(n->start_table, n->db->dir);
    }
    start_records_load(n->db->dir, &n->start_table->reading.services);
    start_records_load_auxiliary(n->db->dir, &n->start_table->reading.auxiliary);
}

static void read_done(struct work *work)
{
    struct start_table *t = ((struct node *)work->data)->start_table;

    t->is_reading = false;
    t->has_just_read = t->has_read = true;
    t->stored = t->reading;
}

/* Starts reading this member's records in the thread pool, once a second. */
static void read_if_due(struct node *n)
{
    struct start_table *t = n->start_table;

    if (t->is_reading || n->stopping || node_now(n) < t->due_ms) {
        return;
    }
    t->due_ms = node_now(n) + PERIOD_MS;

    /* A member that no command has ever started has no records, and opens nothing in its application to look for
     * them. */
    if (t->stored.services.size + t->stored.auxiliary.size != 0 ||
        access(DATA_IN(n->db->dir, DATA_STARTED), F_OK) == 0) {
        t->work.data = n;
        t->is_reading = true;
        work_queue(&n->loop, &t->work, read_run, read_done);
    } else {
        t->has_read = true;
    }
}

static void update_values(struct node *n, char values[START_VALUES_SIZE])
{
    char url[HTTP_URL_MAX];
    uint64_t lag_ms;

    start_table_get_url(n, n->self.id, url);
    (void)start_values_set(values, "url", url);
    (void)archivers_lag(n, &lag_ms);
    (void)start_values_set_age(values, ARCHIVE_LAG_VALUE, lag_ms >= NOTABLE_LAG_MS ? lag_ms : 0);
    programs_publish(n, values);
}

/* Appends the auxiliary records that fit. The member's comes first, because clients depend on its URL. */
static void add_auxiliary(struct node *n)
{
    struct start_table *t = n->start_table;
    struct start_record record = {
        {[START_KIND] = START_MEMBER, [START_STATE] = START_ALIVE, [START_STATUS] = t->values}};

    update_values(n, t->values);
    if ((t->values[0] == '\0' && t->stored.auxiliary.size == 0) || !start_records_end_services(&t->own)) {
        return;
    }
    if (t->values[0] != '\0') {
        (void)start_records_add(&t->own, &record);
    }
    for (size_t offset = 0; start_records_next(&t->stored.auxiliary, &offset, &record);) {
        (void)start_records_add(&t->own, &record);
    }
}

void start_table_summarize(struct node *n, struct health_line *line)
{
    struct start_table *t = n->start_table;

    programs_describe_starts(n, &t->stored.services, &t->own);

    /* A program that changes its state changes its record too. What a reading brings is no reason for another, so
     * values that change all the time are sent once a second. */
    if (t->services_hash != hash_of(t->own.bytes, t->own.size) && !t->has_just_read) {
        t->due_ms = 0;
    }
    t->services_hash = hash_of(t->own.bytes, t->own.size);
    t->has_just_read = false;
    add_auxiliary(n);
    line->starts_hash = hash_of(t->own.bytes, t->own.size);
    line->lacks_starts = lacks_any(n);
    if (line->starts_hash != known_hash(n, n->self.id)) {
        start_table_put(n, n->self.id, t->own.bytes, t->own.size);
    }
    read_if_due(n);
}
