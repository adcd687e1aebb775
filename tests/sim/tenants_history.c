#include "tests/sim/tenants_history.h"

#include <stdlib.h>
#include <string.h>

#include "tests/sim/coverage.h"
#include "tests/sim/machine.h"
#include "tests/sim/sched.h"
#include "tests/sim/world.h"
#include "vfs/store/store.h"
#include "vfs/util/bytes.h"

#define STORES_MAX 4096
#define VERSIONS_MAX 65536
#define TENANTS_MAX 2048
#define LIST_BASE ((uint64_t)1 << 40) /* beyond every id */
#define WRITES_MAX 65536
#define N(x) (unsigned long long)(x)

struct tenant {
    uint64_t id;
    unsigned name;
    uint64_t opened_at, dropped_at;      /* when that was first known; 0: never */
    uint64_t listed_at;                  /* likewise, of this list */
    uint64_t replaced_from, replaced_at; /* when the last acknowledged replacement began, and ended */
    uint64_t *rows, n_rows, n_acknowledged;
};

static struct {
    uint64_t now;
    struct {
        const struct store *store;
        bool is_added;
    } stores[STORES_MAX];
    struct {
        struct vid id, parent;
    } versions[VERSIONS_MAX];
    struct tenant tenants[TENANTS_MAX];
    unsigned n_stores, n_tenants;
    bool has_drop[TENANT_NAMES];
    unsigned n_open_drops; /* that may have had an effect which nobody was told of */
    struct {
        bool has_departure, has_arrival; /* a rename from there, or to there, has begun */
        unsigned n_open_arrivals;
        uint64_t arrived_at;               /* when the last rename to there ended */
        uint64_t vacated_from, vacated_at; /* when the last acknowledged one from there began, and ended */
    } names[TENANT_NAMES];
    struct {
        uint64_t database;
        bool is_refused, is_read;
    } writes[WRITES_MAX];
    uint64_t n_writes;
} seen;

int __wrap_store_open(struct store **out, const char *path, struct err *e);
int __real_store_open(struct store **out, const char *path, struct err *e);

int __wrap_store_open(struct store **out, const char *path, struct err *e)
{
    int rv = __real_store_open(out, path, e);
    unsigned i = 0;

    while (rv == DUST_OK && i < seen.n_stores && seen.stores[i].store != *out) {
        i++;
    }
    if (i == STORES_MAX) {
        stuck("more than %d page stores", STORES_MAX);
    }
    if (rv == DUST_OK) {
        seen.stores[i].store = *out;
        seen.stores[i].is_added = strstr(path, "/app.db-dust/pages") == NULL;
        seen.n_stores += i == seen.n_stores;
        cover(COVERED_WAKE, seen.stores[i].is_added);
    }
    return rv;
}

bool tenants_own(const struct store *s)
{
    for (unsigned i = 0; i < seen.n_stores; i++) {
        if (seen.stores[i].store == s) {
            return seen.stores[i].is_added;
        }
    }
    return false;
}

/* A version that is known already may have been fetched, on top of any earlier one. */
void tenants_published(const struct vid *id, uint64_t index, const struct vid *parent)
{
    unsigned i = (unsigned)(get64(id->b) % VERSIONS_MAX);

    while (!vid_none(&seen.versions[i].id) && !vid_equal(&seen.versions[i].id, id)) {
        i = (i + 1) % VERSIONS_MAX;
    }
    if (vid_none(&seen.versions[i].id)) {
        seen.versions[i].id = *id;
        seen.versions[i].parent = *parent;
        ondisk_check_majority(task_machine(), index);
    }
    trace('P', task_machine()->number, get64(id->b));
}

uint64_t tenants_now(void)
{
    return ++seen.now;
}

static struct tenant *tenant_of(uint64_t id)
{
    for (unsigned i = 0; i < seen.n_tenants; i++) {
        if (seen.tenants[i].id == id) {
            return &seen.tenants[i];
        }
    }
    if (seen.n_tenants == TENANTS_MAX) {
        stuck("more than %d databases", TENANTS_MAX);
    }
    seen.tenants[seen.n_tenants].id = id;
    return &seen.tenants[seen.n_tenants++];
}

static bool has_left(const struct tenant *t, unsigned name, uint64_t begun)
{
    return t->opened_at != 0 && t->opened_at < seen.names[name].vacated_from && seen.names[name].vacated_at < begun &&
           seen.names[name].n_open_arrivals == 0 && seen.names[name].arrived_at < seen.names[name].vacated_from;
}

void tenants_opened(unsigned name, uint64_t id, uint64_t begun)
{
    struct tenant *t = tenant_of(id);

    if (t->opened_at != 0 && t->name != name && !(seen.names[t->name].has_departure && seen.names[name].has_arrival) &&
        !(seen.names[name].has_departure && seen.names[t->name].has_arrival)) {
        violation("database %llu has the names %u and %u", N(id), t->name, name);
    }
    if (has_left(t, name, begun)) {
        violation("database %llu is read under the name %u after its rename was acknowledged", N(id), name);
    }
    if (t->dropped_at != 0 && t->dropped_at < begun) {
        violation("database %llu is read after its drop was acknowledged", N(id));
    }
    for (const struct tenant *other = seen.tenants; other < seen.tenants + seen.n_tenants; other++) {
        if (other == t || other->opened_at == 0 || other->name != name) {
            continue;
        }
        if ((!seen.has_drop[name] && !seen.names[name].has_departure) ||
            (other->id > id && other->opened_at < begun && !seen.names[name].has_arrival)) {
            violation("the name %u has the databases %llu and %llu", name, N(id), N(other->id));
        }
        cover(COVERED_NAME_REUSED, t->opened_at == 0);
    }
    t->name = name;
    t->opened_at = t->opened_at != 0 ? t->opened_at : tenants_now();
}

uint64_t tenants_list_seen(uint64_t id, uint64_t version, uint64_t begun)
{
    const struct tenant *t = tenant_of(id);
    struct tenant *list = tenant_of(version != 0 ? LIST_BASE + version : id);

    if (version != 0 &&
        (version > seen.n_writes || seen.writes[version].database != id || seen.writes[version].is_refused)) {
        violation("database %llu has the content of tx %llu, which was refused or is another's", N(id), N(version));
    }
    if (t->replaced_at != 0 && t->replaced_at < begun &&
        (version == 0 || (list->listed_at != 0 && list->listed_at < t->replaced_from))) {
        violation("database %llu has the content of tx %llu after its replacement was acknowledged", N(id), N(version));
    }
    seen.writes[version].is_read = true;
    list->listed_at = list->listed_at != 0 ? list->listed_at : tenants_now();
    return list->id;
}

void tenants_replaced(uint64_t id, uint64_t tx, uint64_t begun)
{
    struct tenant *t = tenant_of(id);

    (void)tenants_list_seen(id, tx, 0);
    t->replaced_from = begun;
    t->replaced_at = tenants_now();
}

void tenants_drop_begins(unsigned name)
{
    seen.has_drop[name] = true;
    seen.n_open_drops++;
}

void tenants_dropped(uint64_t id)
{
    struct tenant *t = id != 0 ? tenant_of(id) : NULL;

    seen.n_open_drops--;
    if (t != NULL && t->dropped_at == 0) {
        t->dropped_at = tenants_now();
    }
}

void tenants_rename_begins(unsigned from, unsigned to)
{
    seen.names[from].has_departure = seen.names[to].has_arrival = true;
    seen.names[to].n_open_arrivals++;
}

void tenants_rename_ends(unsigned from, unsigned to, uint64_t begun, bool has_moved)
{
    seen.names[to].n_open_arrivals--;
    seen.names[to].arrived_at = tenants_now();
    if (has_moved) {
        seen.names[from].vacated_from = begun;
        seen.names[from].vacated_at = tenants_now();
    }
}

uint64_t tenants_acknowledged(uint64_t id)
{
    return tenant_of(id)->n_acknowledged;
}

uint64_t tenants_begin_write(uint64_t id)
{
    if (++seen.n_writes == WRITES_MAX) {
        stuck("more than %d transactions", WRITES_MAX);
    }
    seen.writes[seen.n_writes].database = id;
    return seen.n_writes;
}

void tenants_write_refused(uint64_t tx)
{
    if (seen.writes[tx].is_read) {
        violation("tx %llu of database %llu is refused, but was read", N(tx), N(seen.writes[tx].database));
    }
    seen.writes[tx].is_refused = true;
}

void tenants_row_read(uint64_t id, uint64_t place, uint64_t tx)
{
    struct tenant *t = tenant_of(id);

    if (tx == 0 || tx > seen.n_writes || seen.writes[tx].database != id || seen.writes[tx].is_refused) {
        violation("database %llu has tx %llu, which was refused or is another's", N(id), N(tx));
    }
    while (t->n_rows < place) { /* commits may be acknowledged in another order */
        t->rows = must(realloc(t->rows, (t->n_rows + 1) * sizeof *t->rows));
        t->rows[t->n_rows++] = 0;
    }
    if (place == 0 || (t->rows[place - 1] != 0 && t->rows[place - 1] != tx)) {
        violation(
            "database %llu has tx %llu at place %llu, and others have seen something else", N(id), N(tx), N(place));
    }
    t->rows[place - 1] = tx;
    seen.writes[tx].is_read = true;
}

void tenants_write_acknowledged(uint64_t id, uint64_t place, uint64_t tx)
{
    struct tenant *t = tenant_of(id);

    tenants_row_read(id, place, tx);
    t->n_acknowledged = place > t->n_acknowledged ? place : t->n_acknowledged;
}

void tenants_check_last(const uint64_t *ids, unsigned n)
{
    unsigned n_gone = 0;

    for (const struct tenant *t = seen.tenants; t < seen.tenants + seen.n_tenants; t++) {
        unsigned n_names = 0;

        for (unsigned name = 0; name < n; name++) {
            n_names += ids[name] == t->id;
        }
        if (n_names > 1) {
            violation("database %llu has %u names at the end", N(t->id), n_names);
        }
        if (t->opened_at == 0 || t->dropped_at != 0 || n_names != 0) {
            continue;
        }
        if (++n_gone > seen.n_open_drops || (!seen.has_drop[t->name] && !seen.names[t->name].has_departure)) {
            violation("database %llu is gone, and nobody has dropped it", N(t->id));
        }
    }
}
