/* The formats are described in https://www.sqlite.org/fileformat2.html. */
#include "tools/dust/run/view/written.h"

#include <string.h>

#include "tools/dust/run/view/sqlite_file.h"
#include "vfs/format/mark.h"
#include "vfs/util/bytes.h"

#define PAGE_SIZE_MIN 512U
#define WAL_MAGIC 0x377f0682U /* the lowest bit is the byte order of the checksums */

enum { AT_FRACTIONS = 21, AT_PAGE_TYPE = HEADER_BYTES, AT_CELL_COUNT = HEADER_BYTES + 3, AT_WAL_PAGE_SIZE = 8 };
enum { TABLE_INTERIOR = 5, TABLE_LEAF = 13, INTERIOR_HEADER_BYTES = 12, LEAF_HEADER_BYTES = 8 };

#define NO_ENCRYPTION                                                                                                  \
    "dust cannot replicate an encrypted or compressed database. Turn that off in the program and encrypt the disk "    \
    "instead, or leave the file out of --db"

static const char unknown_page[] =
    "a write was refused, because the first page is not in SQLite's format. " NO_ENCRYPTION;
static const char unknown_wal[] = "a write was refused, because the WAL is not in SQLite's format. " NO_ENCRYPTION;
static const char wrong_size[] =
    "a write was refused, because its number of pages does not fit what the program has written. " NO_ENCRYPTION;

/* Returns whether the first page continues with a plausible root of the schema table. Some ciphers leave the header
 * readable, so what follows it counts too. While the page size changes, n is the old one. */
static bool has_schema_root(const uint8_t *page, size_t n)
{
    bool is_leaf = page[AT_PAGE_TYPE] == TABLE_LEAF;
    size_t page_size = header_page_size(page);
    size_t first = HEADER_BYTES + (is_leaf ? LEAF_HEADER_BYTES : INTERIOR_HEADER_BYTES);
    size_t end = first + 2 * get_be16(page + AT_CELL_COUNT);

    if ((!is_leaf && page[AT_PAGE_TYPE] != TABLE_INTERIOR) || end > page_size) {
        return false;
    }

    /* Each cell pointer has to lead into the page, behind the array of pointers. */
    for (size_t at = first; at < end && at + 2 <= n; at += 2) {
        size_t cell = get_be16(page + at);

        if (cell < end || cell >= page_size) {
            return false;
        }
    }
    return true;
}

const char *written_check_page(const uint8_t *bytes, size_t n, uint64_t offset)
{
    static const uint8_t fractions[] = {64, 32, 32};

    if (offset >= PAGE_SIZE_MIN) {
        return NULL;
    }
    if (offset != 0 || n < PAGE_SIZE_MIN || !header_valid(bytes)) {
        return unknown_page;
    }
    if (memcmp(bytes + AT_FRACTIONS, fractions, sizeof fractions) != 0 || !has_schema_root(bytes, n)) {
        return unknown_page;
    }
    return NULL;
}

/* SQLite never writes the page that has its locks. */
const char *written_check_size(uint32_t n_pages, uint32_t page_size, uint64_t backed_bytes)
{
    return n_pages != 0 && (uint64_t)n_pages * page_size <= backed_bytes + PAGE_SIZE_MAX ? NULL : wrong_size;
}

static bool is_wal_header(const uint8_t *bytes, size_t n, uint32_t page_size)
{
    return n == WAL_HEADER_BYTES && (get_be32(bytes) & ~1U) == WAL_MAGIC &&
           get_be32(bytes + AT_WAL_PAGE_SIZE) == page_size;
}

const char *written_check_wal(const uint8_t *bytes, size_t n, uint64_t offset, uint32_t page_size)
{
    uint64_t frame_bytes = WAL_FRAME_HEADER_BYTES + page_size;

    if (offset < WAL_HEADER_BYTES) {
        return offset == 0 && is_wal_header(bytes, n, page_size) ? NULL : unknown_wal;
    }
    offset -= WAL_HEADER_BYTES;
    return offset / frame_bytes < UINT32_MAX - 1 && offset % frame_bytes + n <= frame_bytes ? NULL : unknown_wal;
}

const char *written_check_frame(const uint8_t *frame, uint32_t page_size)
{
    const uint8_t *page = frame + WAL_FRAME_HEADER_BYTES;
    uint32_t pgno = get_be32(frame);

    if (pgno == 0) {
        return unknown_wal;
    }
    if (pgno == 1 && header_page_size(page) != page_size) {
        return unknown_page;
    }
    return written_check_page(page, page_size, (uint64_t)(pgno - 1) * page_size);
}

/* Recognises the record with which SQLite ends a journal that has a super-journal, and extracts that one's file
 * name. */
bool written_names_super_journal(const uint8_t *bytes, size_t n, char name[NAME_MAX + 1])
{
    static const uint8_t magic[JOURNAL_MAGIC_BYTES] = {0xd9, 0xd5, 0x05, 0xf9, 0x20, 0xa1, 0x63, 0xd7};
    size_t end, path_length, length = 0;

    if (n < SUPER_TRAILER_BYTES || memcmp(bytes + n - sizeof magic, magic, sizeof magic) != 0) {
        return false;
    }
    end = n - SUPER_TRAILER_BYTES;
    path_length = get_be32(bytes + end);

    /* Go back from the end of the path to its last slash. */
    while (length < path_length && length < end && bytes[end - length - 1] != '/') {
        length++;
    }
    if (length == 0 || length > NAME_MAX) {
        return false;
    }
    memcpy(name, bytes + end - length, length);
    name[length] = '\0';
    return true;
}
