/* new_header - the header of a member's database that nothing has been committed to yet.
 *
 * SQLite accepts a page size and an auto-vacuum mode only while the file is empty, but a member's file needs a first
 * page for the header marker. So a cluster that starts on an empty file gets a placeholder page whose change counter is
 * 0, and dust shows that version to SQLite as an empty file (vfs/file/layout.c). SQLite's first commit writes a new
 * page 1 with counter 1. To a plain reader, the placeholder is a database without tables.
 *
 * Pure functions on the first HEADER_SIZE bytes of a database; any thread. */
#ifndef DUST_VFS_FORMAT_NEW_HEADER_H
#define DUST_VFS_FORMAT_NEW_HEADER_H

#include <stdbool.h>
#include <stdint.h>

#define DEFAULT_PAGE_SIZE 4096 /* in most builds of SQLite */

#define EMPTY_BYTES_MAX 65536U /* an empty database has one page */

bool header_is_placeholder(const uint8_t *header);

/* Does it stand for a file of size 0? That is a placeholder, or the page that is left when a program truncates or deletes the file
 * (tools/dust/run/database_file/content.c). The latter has only its counters, and lacks the version number that SQLite writes with each commit. */
bool header_is_empty(const uint8_t *header);

/* Writes a whole placeholder page of this size. */
void header_write_placeholder(uint8_t *page, uint32_t page_size);

/* For a file that was just given its first page by a SQLite with another default page size: notes that the program has
 * not chosen that size. False if the file is not such a one. */
bool header_note_default_size(uint8_t *header);

/* Turns the header into a placeholder if it is that of a file which was just given its first page, with no settings.
 * Returns whether it is a placeholder now. */
bool header_make_placeholder(uint8_t *header);

#endif
