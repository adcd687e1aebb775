#include "tools/dust/run/file_digest.h"

#include <fcntl.h>
#include <sodium.h>
#include <string.h>
#include <unistd.h>

#include "vfs/util/fd.h"

#define READ_BYTES_MAX ((off_t)1 << 30)
#define CACHE_SIZE 2048U

/* All that changes when a file's content does. */
struct stamp {
    uint64_t device, inode, size, changed_s, changed_ns;
};

static struct digest digest_of_bytes(const void *bytes, size_t size)
{
    struct digest d;

    crypto_generichash(d.bytes, sizeof d.bytes, bytes, size, NULL, 0);
    return d;
}

struct digest digest_of_text(const char *text)
{
    return digest_of_bytes(text, strlen(text));
}

struct digest digest_join(struct digest first, struct digest second)
{
    const struct digest both[] = {first, second};

    return digest_of_bytes(both, sizeof both);
}

static bool read_digest(const char *path, struct digest *out)
{
    static uint8_t bytes[1 << 16];
    int fd = open(path, O_RDONLY | O_NONBLOCK | O_NOCTTY | O_CLOEXEC);
    crypto_generichash_state state;
    ssize_t n = -1;

    crypto_generichash_init(&state, NULL, 0, sizeof out->bytes);
    while (fd >= 0 && (n = read(fd, bytes, sizeof bytes)) > 0) {
        crypto_generichash_update(&state, bytes, (size_t)n);
    }
    crypto_generichash_final(&state, out->bytes, sizeof out->bytes);
    fd_close(fd);
    return n == 0;
}

struct digest digest_of_file(const char *path, const struct stat *st)
{
    static struct {
        struct stamp stamp;
        struct digest digest;
    } cache[CACHE_SIZE];
    const struct stamp stamp = {
        st->st_dev, st->st_ino, (uint64_t)st->st_size, (uint64_t)st->st_ctim.tv_sec, (uint64_t)st->st_ctim.tv_nsec};
    typeof(cache[0]) *known = &cache[stamp.inode % CACHE_SIZE];
    struct digest d;

    if (memcmp(&known->stamp, &stamp, sizeof stamp) == 0) {
        return known->digest;
    }
    if (st->st_size > READ_BYTES_MAX || !read_digest(path, &d)) {
        return digest_of_bytes(&stamp.size, sizeof stamp.size);
    }
    known->stamp = stamp;
    known->digest = d;
    return d;
}
