/* body - the body of one request. A long one goes to an unnamed file, so its size does not matter. One thread. */
#ifndef DUST_TOOLS_CHANGES_WEBHOOK_BODY_H
#define DUST_TOOLS_CHANGES_WEBHOOK_BODY_H

#include "tools/dust/archive/util/buffer.h"

/* Begins as zeros but for `dir`. */
struct body {
    const char *dir; /* for the file */
    uint64_t size;
    struct buffer head; /* the first bytes */
    bool has_file;
    int fd; /* the rest */
};

int body_append(struct body *b, const char *text, size_t len, struct err *e);

/* Takes back what was appended after it had this size. */
void body_truncate(struct body *b, uint64_t size);

int body_read(const struct body *b, uint64_t offset, void *out, size_t len, struct err *e);

void body_release(struct body *b);

#endif
