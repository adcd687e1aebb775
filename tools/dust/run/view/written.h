/* written - checks what a program writes to its database, its WAL and its journal, before the view uses a number from it.
 *
 * Each check returns NULL, or the reason to refuse the write. Pure functions; any thread. */
#ifndef DUST_TOOLS_VIEW_WRITTEN_H
#define DUST_TOOLS_VIEW_WRITTEN_H

#include <limits.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define JOURNAL_MAGIC_BYTES 8U
#define SUPER_TRAILER_BYTES 16U /* after a super-journal's path: its length, its checksum and the magic number */

/* For a write to the database. If it passes and the offset is 0, it has a header with a valid page size. */
const char *written_check_page(const uint8_t *bytes, size_t n, uint64_t offset);

/* For the size that a commit gives the database. `backed_bytes` is how large the program's writes can have made it. */
const char *written_check_size(uint32_t n_pages, uint32_t page_size, uint64_t backed_bytes);

/* For a write to the WAL. If it passes, it is the WAL's header, or lies within one frame whose number is below UINT32_MAX. */
const char *written_check_wal(const uint8_t *bytes, size_t n, uint64_t offset, uint32_t page_size);

/* For a frame of a commit, with its header. */
const char *written_check_frame(const uint8_t *frame, uint32_t page_size);

/* Do these last bytes of a journal name a super-journal? `name` then gets its file name, without the directory. */
bool written_names_super_journal(const uint8_t *bytes, size_t n, char name[NAME_MAX + 1]);

#endif
