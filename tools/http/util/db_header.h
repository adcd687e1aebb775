/* db_header - the fields of a SQLite file's header that backups and loads use.
 * See https://www.sqlite.org/fileformat2.html#the_database_header. */
#ifndef DUST_TOOLS_HTTP_DB_HEADER_H
#define DUST_TOOLS_HTTP_DB_HEADER_H

#include <stdbool.h>
#include <stdint.h>
#include <string.h>

#define HEADER_BYTES 100
#define PAGE_SIZE_MAX 65536u

enum header_field {
    HEADER_PAGE_SIZE = 16,
    HEADER_WRITE_VERSION = 18,
    HEADER_READ_VERSION = 19,
    HEADER_CHANGE_COUNTER = 24,
    HEADER_PAGE_COUNT = 28,
    HEADER_ENCODING = 56,
    HEADER_RESERVED = 72, /* dust's marker is here */
    HEADER_VALID_FOR = 92
};

static inline uint32_t header_number(const uint8_t *header, enum header_field field)
{
    const uint8_t *p = header + field;

    return (uint32_t)p[0] << 24 | (uint32_t)p[1] << 16 | (uint32_t)p[2] << 8 | p[3];
}

/* Returns 0 if the field is not a valid page size. */
static inline uint32_t header_page_bytes(const uint8_t *header)
{
    uint32_t size = header_number(header, HEADER_PAGE_SIZE) >> 16;

    if (size == 1) {
        return PAGE_SIZE_MAX;
    }
    return size >= 512 && (size & (size - 1)) == 0 ? size : 0;
}

/* Returns 0 if the count was left out of date, as SQLite before 3.7 did. */
static inline uint32_t header_page_count(const uint8_t *header)
{
    bool valid = header_number(header, HEADER_CHANGE_COUNTER) == header_number(header, HEADER_VALID_FOR);

    return valid ? header_number(header, HEADER_PAGE_COUNT) : 0;
}

/* Makes it the header of a plain database in WAL mode or in rollback mode. */
static inline void header_set_journal_mode(uint8_t *header, bool wal)
{
    header[HEADER_WRITE_VERSION] = header[HEADER_READ_VERSION] = wal ? 2 : 1;
    memset(header + HEADER_RESERVED, 0, HEADER_VALID_FOR - HEADER_RESERVED);
}

#endif
