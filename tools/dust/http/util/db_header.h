/* db_header - the fields of a SQLite file's header that backups and loads use.
 * See https://www.sqlite.org/fileformat2.html#the_database_header. */
#ifndef DUST_TOOLS_HTTP_DB_HEADER_H
#define DUST_TOOLS_HTTP_DB_HEADER_H

#include <stdbool.h>
#include <stdint.h>
#include <string.h>

#include "vfs/format/mark.h"

#define HEADER_BYTES 100
#define PAGE_SIZE_MAX 65536u

enum header_field {
    HEADER_WRITE_VERSION = 18,
    HEADER_READ_VERSION = 19,
    HEADER_ENCODING = 56,
    HEADER_RESERVED = 72, /* dust's marker is here */
    HEADER_VALID_FOR = 92
};

/* Returns 0 if the count was left out of date, as SQLite before 3.7 did. */
static inline uint32_t header_page_count(const uint8_t *header)
{
    return header_change_counter(header) == header_valid_for(header) ? header_n_pages(header) : 0;
}

/* Makes it the header of a plain database in WAL mode or in rollback mode. */
static inline void header_set_journal_mode(uint8_t *header, bool wal)
{
    header[HEADER_WRITE_VERSION] = header[HEADER_READ_VERSION] = wal ? 2 : 1;
    memset(header + HEADER_RESERVED, 0, HEADER_VALID_FOR - HEADER_RESERVED);
}

#endif
