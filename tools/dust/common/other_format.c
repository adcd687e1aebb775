#include "tools/dust/common/other_format.h"

#include <string.h>
#include <unistd.h>

#define UNPACK "; unpack it first"
#define CONVERT "text in UTF-16; convert it to UTF-8"

const char *other_format(int fd)
{
    static const struct {
        off_t offset;
        const char *magic, *what;
    } formats[] = {
        {0, "\x1f\x8b", "a gzip file" UNPACK},
        {0, "PK\x03\x04", "a zip file" UNPACK},
        {0, "\x28\xb5\x2f\xfd", "a zstd file" UNPACK},
        {0, "\xfd\x37zXZ", "an xz file" UNPACK},
        {0, "BZh", "a bzip2 file" UNPACK},
        {257, "ustar", "a tar file" UNPACK},
        {0, "\xff\xfe", CONVERT},
        {0, "\xfe\xff", CONVERT},
        {0, "\x37\x7f\x06", "a write-ahead log; checkpoint its database, and use the database file"},
    };
    char found[8];

    for (size_t i = 0; i < sizeof formats / sizeof formats[0]; i++) {
        size_t n = strlen(formats[i].magic);

        if (pread(fd, found, n, formats[i].offset) == (ssize_t)n && memcmp(found, formats[i].magic, n) == 0) {
            return formats[i].what;
        }
    }
    return NULL;
}
