#include "ext/conn/listing.h"

#include <sqlite3ext.h>
#include <string.h>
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

static bool is_plain(const struct instruction *in)
{
    static const char *const aggregates[] = {"count(", "min(", "max(", "sum(", "total(", "avg("};

    if (in->opcode == NULL || has_prefix(in->opcode, "Function") || has_prefix(in->opcode, "PureFunc") ||
        strcmp(in->opcode, "VOpen") == 0) {
        return false;
    }
    if (is_transaction(in)) {
        return in->numbers[0] == 0; /* the number of the main database */
    }
    if (!has_prefix(in->opcode, "Agg")) {
        return true;
    }
    for (size_t i = 0; in->operand != NULL && i < sizeof aggregates / sizeof aggregates[0]; i++) {
        if (has_prefix(in->operand, aggregates[i])) {
            return true;
        }
    }
    return false;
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

uint64_t listing_hash(struct sqlite_lib *lib, sqlite3_stmt *listing)
{
    uint64_t hash = 0;
    int rc;

    if (listing == NULL) {
        return 0;
    }
    while ((rc = lib->api->step(listing)) == SQLITE_ROW) {
        struct instruction in = read_instruction(lib->api, listing);

        if (!is_plain(&in)) {
            break;
        }
        hash = add_to_hash(hash, &in);
    }
    lib->api->finalize(listing);
    return rc == SQLITE_DONE ? hash | 1 : 0;
}
