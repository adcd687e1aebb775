#include "tools/dust/cli/member_id.h"

#include <stdlib.h>

#include "raft/net/lookup.h"
#include "raft/util/member_name.h"
#include "tools/dust/cli/query.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/statement.h"

#define LOOKUP_MS 3000u

typedef void (*consider_fn)(struct member_search *s, uint64_t id, const char *address);

static bool read_id(const char *text, uint64_t *id)
{
    char *end;

    *id = strtoull(text, &end, 10);
    return *id != 0 && *end == '\0' && text[0] != '-';
}

int member_id_check(const char *text)
{
    struct member_search search;
    uint64_t id;

    if (read_id(text, &id) || member_search_begin(&search, text)) {
        return EXIT_OK;
    }
    return complain(EXIT_USAGE,
        "invalid member '%s': expected a positive number, an address or a host. `dust members` lists them", text);
}

static int visit_members(sqlite3 *db, consider_fn consider, struct member_search *s)
{
    sqlite3_stmt *rows = NULL;

    if (sqlite3_prepare_v2(db, "SELECT id, address FROM temp.dust_members", -1, &rows, NULL) != SQLITE_OK) {
        return complain_sql(db, NULL);
    }
    while (sqlite3_step(rows) == SQLITE_ROW) {
        consider(s, (uint64_t)sqlite3_column_int64(rows, 0), column_text(rows, 1));
    }
    return sqlite3_finalize(rows) == SQLITE_OK ? EXIT_OK : complain_sql(db, NULL);
}

static void consider_ip_addresses(struct member_search *s, uint64_t id, const char *text)
{
    struct answer found = {.n = 0};
    struct address address;

    if (address_parse(text, &address, NULL) == DUST_OK) {
        lookup_wait(&address, false, LOOKUP_MS, &found);
    }
    for (unsigned i = 0; i < found.n; i++) {
        member_search_consider(s, id, found.addresses[i].text);
    }
}

static int search_by_ip_address(sqlite3 *db, struct member_search *s)
{
    struct answer found = {.n = 0};
    int rv = EXIT_OK;

    lookup_wait(&s->wanted, false, LOOKUP_MS, &found);
    for (unsigned i = 0; rv == EXIT_OK && i < found.n; i++) {
        s->wanted = found.addresses[i];
        rv = visit_members(db, consider_ip_addresses, s);
    }
    return rv;
}

/* Turns an id, an address or a host name into the id of a member. */
int member_id_find(sqlite3 *db, const char *text, uint64_t *id)
{
    struct member_search search;
    struct err e;
    int rv;

    if (read_id(text, id)) {
        return EXIT_OK;
    }
    member_search_begin(&search, text);
    rv = visit_members(db, member_search_consider, &search);

    /* The user may have given a name for a member that is listed by its IP address, or the reverse. */
    if (rv == EXIT_OK && search.id == 0) {
        rv = search_by_ip_address(db, &search);
    }
    if (rv == EXIT_OK && member_search_end(&search, &e) != DUST_OK) {
        return complain(EXIT_FAILED, "%s", e.text);
    }
    *id = search.id;
    return rv;
}
