/* names_file - the file `databases/names` in a member's data directory: where the files of renamed databases may be
 * (replication/name_records.h). The format is described in names_file.c. Any thread. */
#ifndef DUST_RAFT_STORAGE_NAMES_FILE_H
#define DUST_RAFT_STORAGE_NAMES_FILE_H

#include <stdbool.h>
#include <stdint.h>

#include "raft/identity/database_name.h"

#define NAMES_FILE_HEAD_SIZE 24U

struct stored_name {
    uint64_t id; /* 0: `name` is a directory that was renamed to `to` */
    char name[DATABASE_NAME_MAX + 1], to[DATABASE_NAME_MAX + 1];
};

/* Returns the record's size. `to` is "" for a database. With `out` NULL it writes nothing. Pure. */
size_t stored_name_write(uint64_t id, const char *name, const char *to, uint8_t *out);

/* Reads the record at *at, and moves *at past it. False: there are no more, or the bytes are no record. Pure. */
bool stored_name_read(const uint8_t *bytes, size_t len, size_t *at, struct stored_name *out);

/* Fills in the head, which the records follow, and replaces the file durably. */
int names_file_save(const char *data_dir, uint64_t index, uint8_t *bytes, size_t len, struct err *e);

/* The caller frees *bytes, whose records begin at NAMES_FILE_HEAD_SIZE. DUST_NOTFOUND, DUST_CORRUPT, DUST_IO,
 * DUST_NOMEM. */
int names_file_load(const char *data_dir, uint64_t *index, uint8_t **bytes, size_t *len, struct err *e);

#endif
