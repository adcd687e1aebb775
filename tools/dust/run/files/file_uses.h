/* file_uses - what the holder knows of how the programs on its machine use a large file.
 *
 * The kernel does not report where a file was written. Only its end has to be read if all its writers append. That is known from a
 * look at every process's descriptors before the file is read whole, and from the notices of later opens (requests.h).
 *
 *   unknown ──a look finds no other writer, and one has appended──▶ appended to ──any other open for writing──▶ unknown
 *
 * Failure cases
 *   - A writer is not seen, because it belongs to another user or runs without dust: large_files.h finds its change later.
 *   - The table is full, or a notice may have been missed: files become unknown, and are read whole. */
#ifndef DUST_TOOLS_FILE_REPLICATION_FILE_USES_H
#define DUST_TOOLS_FILE_REPLICATION_FILE_USES_H

#include "tools/dust/run/database_file/flush_request.h"
#include "tools/dust/run/database_file/mappings.h"

#define FILE_USES_MAX 256U

struct file_use {
    uint64_t device, inode;
    uint64_t used_ms, next_look_ms;
    uint64_t opened_ms; /* at the last notice of another open than for appending */
    bool has_appender, is_only_appended_to;
    bool was_opened_write_only; /* so its next close cannot end a mapping */
    bool was_flushed;
    uint64_t flushed_size;
};

struct file_uses {
    struct file_use files[FILE_USES_MAX];
    uint64_t next_look_ms;
};

/* NULL: nothing is known. */
struct file_use *file_uses_find(struct file_uses *all, uint64_t device, uint64_t inode);

/* For a notice of an open, and for a flush that is answered. */
void file_uses_note(struct file_uses *all, const struct flush_request *r);

/* Before the file is read whole. `has_grown`: the manifest has it as a large file, and with fewer bytes. */
void file_uses_before_reading(struct file_uses *all, const struct stat *st, bool has_grown);

/* The inode may be another file's now. */
void file_uses_forget_flush(struct file_uses *all, const struct stat *st);
void file_uses_forget_writers(struct file_uses *all, const struct stat *st);
void file_uses_forget_all_writers(struct file_uses *all);

/* Visits the writable mappings of all processes that can be inspected, or only of the program's. */
void file_uses_visit_mappings(bool only_programs, void (*visit)(const struct mapping *m, void *ctx), void *ctx);

#endif
