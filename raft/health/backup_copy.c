#include "raft/health/backup_copy.h"

#include <stdlib.h>

#include "vfs/format/mark.h"
#include "vfs/format/page_sum.h"
#include "vfs/util/bytes.h"

#define AT_SCHEMA_COOKIE 40

bool backup_copy_may_be(const uint8_t *header)
{
    return header_change_counter(header) == 1 && header_valid_for(header) == 1 &&
           get_be32(header + AT_SCHEMA_COOKIE) == 1;
}

static bool has_new_counters(struct database *db)
{
    uint8_t header[HEADER_SIZE];

    return database_read_raw(db, header, sizeof header, 0) == SQLITE_OK && backup_copy_may_be(header);
}

/* Does page 1 differ from its stored checksum for this version? False if that cannot be told. */
static bool has_other_first_page(struct database *db, const struct vid *version)
{
    uint8_t *page = malloc(db->page_size);
    struct sums_peek *peek = NULL;
    uint64_t sum = 0;
    bool is_known = sums_peek(&peek, db->dir, version, 1, &sum) && sum != 0;
    bool is_read = page != NULL && database_read_raw(db, page, db->page_size, 0) == SQLITE_OK;
    bool differs = is_known && is_read && page_sum(page, db->page_size) != sum;

    sums_peek_free(peek);
    free(page);
    return differs;
}

bool backup_copy_is(struct database *db, const struct vid *version)
{
    return has_new_counters(db) && has_other_first_page(db, version);
}
