/* file_digest - the hash of a file's content, which is read again only when the file has changed. One thread. */
#ifndef DUST_TOOLS_RUN_FILE_DIGEST_H
#define DUST_TOOLS_RUN_FILE_DIGEST_H

#include <stdint.h>
#include <sys/stat.h>

#define DIGEST_BYTES 16U

struct digest {
    uint8_t bytes[DIGEST_BYTES];
};

struct digest digest_of_text(const char *text);

/* `st` is that of the regular file. One that this user may not read, or of over 1 GiB, is known only by its size.
 * The file must not be a database of this process, whose locks the close would release. */
struct digest digest_of_file(const char *path, const struct stat *st);

/* The hash of both, in this order. */
struct digest digest_join(struct digest first, struct digest second);

#endif
