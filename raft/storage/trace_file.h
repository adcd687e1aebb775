/* trace_file - the file `databases/names` in a member's data directory: where the files of renamed databases may be
 * (replication/traces.h). The format is described in trace_file.c. Any thread. */
#ifndef DUST_RAFT_STORAGE_TRACE_FILE_H
#define DUST_RAFT_STORAGE_TRACE_FILE_H

#include <stdbool.h>
#include <stdint.h>

#include "raft/identity/database_name.h"

#define TRACE_FILE_HEAD_SIZE 24U

struct trace_record {
    uint64_t id; /* 0: `name` is a directory that was renamed to `to` */
    char name[DATABASE_NAME_MAX + 1], to[DATABASE_NAME_MAX + 1];
};

/* Returns the record's size. `to` is "" for a database. With `out` NULL it writes nothing. Pure. */
size_t trace_record_write(uint64_t id, const char *name, const char *to, uint8_t *out);

/* Reads the record at *at, and moves *at past it. False: there are no more, or the bytes are no record. Pure. */
bool trace_record_read(const uint8_t *bytes, size_t len, size_t *at, struct trace_record *out);

/* Fills in the head, which the records follow, and replaces the file durably. */
int trace_file_save(const char *data_dir, uint64_t index, uint8_t *bytes, size_t len, struct err *e);

/* The caller frees *bytes, whose records begin at TRACE_FILE_HEAD_SIZE. DUST_NOTFOUND, DUST_CORRUPT, DUST_IO,
 * DUST_NOMEM. */
int trace_file_load(const char *data_dir, uint64_t *index, uint8_t **bytes, size_t *len, struct err *e);

#endif
