/* spool - bytes that are collected before they are used: a request's body, or a response that must be complete before
 * it is sent.
 *
 * The first SPOOL_MEMORY_MAX bytes are kept in memory. Beyond that everything moves to a file without a name, so
 * nothing is left behind after a crash. One thread at a time. */
#ifndef DUST_TOOLS_HTTP_SPOOL_H
#define DUST_TOOLS_HTTP_SPOOL_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define SPOOL_MEMORY_MAX ((size_t)128 << 10)

struct spool {
    const char *dir;
    char *buffer; /* the bytes that are not in the file */
    size_t buffered, room;
    int fd;        /* -1 while there is no file */
    uint64_t size; /* all bytes */
    int error;     /* the errno of the first failure, after which nothing is added; 0 if there was none */
    void *map;
};

/* `dir` must outlive the spool. */
void spool_init(struct spool *s, const char *dir);
void spool_free(struct spool *s);

/* Returns false if this or an earlier call has failed. */
bool spool_add(struct spool *s, const void *data, size_t n);

/* Has its file taken more than half of the disk's free space? */
bool spool_crowds_disk(const struct spool *s);

/* Drops the bytes beyond the first `size`. */
void spool_cut(struct spool *s, uint64_t size);

/* Moves everything to the file, and returns its descriptor, which the spool still owns. Returns -1 on failure. */
int spool_file(struct spool *s);

/* Returns all `size` bytes, followed by a NUL, or NULL on failure. Nothing can be added afterwards. A file is mapped
 * for this, so read a very large spool through spool_file instead. */
const char *spool_bytes(struct spool *s);

#endif
