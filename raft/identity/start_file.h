/* start_file - the file in which a process keeps a start record (start_record.h), and so publishes its named values. The member
 * reads these files once a second, and the other members get what has changed. Any process that may write to the member can keep one.
 *
 *   closed ──a write──▶ open and locked: `alive` ──the process ends, or its time is over──▶ `stopped`, with its last values
 *                             └──start_file_remove──▶ closed, and there is no file
 *
 * The file has two copies of the record. The first has no values, and changes only by replacing the file. The second is at
 * START_RECORD_BYTES, after its hash. It has its blocks from the beginning, and is overwritten in place.
 *
 * Invariants
 *   - A file is never written or replaced while another process has it locked. Writers take turns by a lock on DATA_STARTED.
 *   - A record that has not changed is not written.
 *
 * Failure cases
 *   - The disk is full: the second copy goes on changing, also in the file of an earlier process. A new file has to wait for
 *     room, and so does every change on a file system that never overwrites in place.
 *   - A reader meets a write: it reads again. A crash cuts a write: the first copy counts.
 *   - A crash leaves the file empty: it counts as missing.
 *
 * One thread at a time for each file. The functions block. */
#ifndef DUST_RAFT_IDENTITY_START_FILE_H
#define DUST_RAFT_IDENTITY_START_FILE_H

#include <stdint.h>

#include "raft/identity/start_record.h"
#include "vfs/paths/data_dir.h"

/* All zeros: closed. */
struct start_file {
    bool is_open;
    int fd;
    uint64_t first_hash, second_hash; /* of the copies as they were written */
    char path[DATA_PATH_SIZE];
};

/* `dir` is the member's data directory. The kind and the name have no slash, and stay the same while the file is open. False:
 * the record is too long, another process keeps one of this kind and name, or it cannot be written now. Try again later. */
bool start_file_write(struct start_file *file, const char *dir, const struct start_record *record);

/* For a process that may hang: its record counts as stopped unless it calls this again in time. It writes nothing. */
void start_file_renew(struct start_file *file, unsigned for_ms);

void start_file_remove(struct start_file *file);

/* Removes the file of a record whose process has ended. */
void start_file_remove_if_stopped(const char *dir, const struct start_record *record);

/* The services' records in a data directory, each as START_ALIVE or START_STOPPED. What cannot be read is left out. */
void start_records_load(const char *dir, struct start_records *out);

/* The same for the auxiliary records. */
void start_records_load_auxiliary(const char *dir, struct start_records *out);

#endif
