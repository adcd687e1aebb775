#include "ext/conn/listing.h"

#include <sqlite3ext.h>
#include <string.h>
#include <strings.h>
#include <xxhash.h>

#include "vfs/util/text_match.h"

enum { OPCODE = 1, P1, P2, P3, P4, P5 }; /* the columns of a listing */

struct instruction {
    const char *opcode;
    int numbers[4];      /* P1, P2, P3 and P5 */
    const char *operand; /* P4; may be NULL */
};

static struct instruction read_instruction(const sqlite3_api_routines *api, sqlite3_stmt *listing)
{
    return (struct instruction){
        .opcode = (const char *)api->column_text(listing, OPCODE),
        .numbers = {api->column_int(listing, P1), api->column_int(listing, P2), api->column_int(listing, P3),
            api->column_int(listing, P5)},
        .operand = (const char *)api->column_text(listing, P4),
    };
}

static bool is_transaction(const struct instruction *in)
{
    return strcmp(in->opcode, "Transaction") == 0;
}

/* `name` may go on with the number of arguments, as in count(1). */
static bool is_plain_aggregate(const char *name)
{
    static const char *const aggregates[] = {"count", "min", "max", "sum", "total", "avg"};
    size_t n = name != NULL ? strcspn(name, "(") : 0;

    for (size_t i = 0; n != 0 && i < sizeof aggregates / sizeof aggregates[0]; i++) {
        if (strlen(aggregates[i]) == n && strncasecmp(name, aggregates[i], n) == 0) {
            return true;
        }
    }
    return false;
}

static bool is_plain(const struct instruction *in)
{
    if (in->opcode == NULL || has_prefix(in->opcode, "Function") || has_prefix(in->opcode, "PureFunc") ||
        strcmp(in->opcode, "VOpen") == 0) {
        return false;
    }
    if (is_transaction(in)) {
        return in->numbers[0] == 0; /* the number of the main database */
    }
    return !has_prefix(in->opcode, "Agg") || is_plain_aggregate(in->operand);
}

/* A key is shown as k(3,B,-B,), with an optional order and a collation for each column. B stands for BINARY. */
static bool is_binary_key(const char *key)
{
    for (const char *column = strchr(key, ','); column != NULL; column = strchr(column, ',')) {
        column++;
        column += *column == '-';
        column += has_prefix(column, "N.") ? strlen("N.") : 0;
        column += *column == 'B';
        if (*column != ',' && *column != ')') {
            return false;
        }
    }
    return true;
}

static bool compares_by_binary(const struct instruction *in)
{
    static const char *const comparisons[] = {"CollSeq", "Eq", "Ne", "Lt", "Le", "Gt", "Ge"};

    if (in->operand == NULL || in->operand[0] == '\0') {
        return true;
    }
    for (size_t i = 0; i < sizeof comparisons / sizeof comparisons[0]; i++) {
        if (strcmp(in->opcode, comparisons[i]) == 0) {
            return has_prefix(in->operand, "BINARY-") || strcmp(in->operand, "(BINARY)") == 0;
        }
    }
    return !has_prefix(in->operand, "k(") || is_binary_key(in->operand);
}

/* False also if this SQLite cannot list its functions. */
static bool has_own_aggregates(const sqlite3_api_routines *api, sqlite3 *db)
{
    enum { NAME, IS_BUILT_IN };
    sqlite3_stmt *list = NULL;
    bool has_any = false;
    int rc = api->prepare_v2(db, "PRAGMA function_list", -1, &list, NULL);

    while (rc == SQLITE_OK && (rc = api->step(list)) == SQLITE_ROW) {
        has_any = true;
        if (api->column_int(list, IS_BUILT_IN) != 0 ||
            !is_plain_aggregate((const char *)api->column_text(list, NAME))) {
            rc = SQLITE_OK;
        }
    }
    api->finalize(list);
    return rc == SQLITE_DONE && has_any;
}

static uint64_t add_to_hash(uint64_t hash, const struct instruction *in)
{
    hash = XXH3_64bits_withSeed(in->opcode, strlen(in->opcode), hash);
    hash = XXH3_64bits_withSeed(in->numbers, sizeof in->numbers, hash);

    /* The operand of a Transaction counts how often the connection has loaded the schema. */
    if (in->operand != NULL && !is_transaction(in)) {
        hash = XXH3_64bits_withSeed(in->operand, strlen(in->operand), hash);
    }
    return hash;
}

sqlite3_stmt *listing_prepare(struct sqlite_lib *lib, sqlite3 *db, const char *sql)
{
    char *explain = lib->api->mprintf("EXPLAIN %s", sql);
    sqlite3_stmt *listing = NULL;

    if (explain != NULL) {
        lib->api->prepare_v2(db, explain, -1, &listing, NULL);
    }
    lib->api->free(explain);
    return listing;
}

struct verdict {
    bool is_plain, is_binary, has_aggregate;
    uint64_t hash;
};

static struct verdict judge(const sqlite3_api_routines *api, sqlite3_stmt *listing)
{
    struct verdict v = {.is_binary = true};
    int rc = SQLITE_ERROR;

    while (listing != NULL && (rc = api->step(listing)) == SQLITE_ROW) {
        struct instruction in = read_instruction(api, listing);

        if (!is_plain(&in)) {
            break;
        }
        v.is_binary = v.is_binary && compares_by_binary(&in);
        v.has_aggregate = v.has_aggregate || has_prefix(in.opcode, "Agg");
        v.hash = add_to_hash(v.hash, &in);
    }
    api->finalize(listing);
    v.is_plain = rc == SQLITE_DONE;
    return v;
}

bool listing_is_plain(struct sqlite_lib *lib, sqlite3_stmt *listing)
{
    return judge(lib->api, listing).is_plain;
}

uint64_t listing_portable_hash(struct sqlite_lib *lib, sqlite3_stmt *listing)
{
    sqlite3 *db = lib->api->db_handle(listing);
    struct verdict v = judge(lib->api, listing);
    bool is_portable = v.is_plain && v.is_binary && (!v.has_aggregate || has_own_aggregates(lib->api, db));

    return is_portable ? v.hash | 1 : 0;
}
