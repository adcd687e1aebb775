#include "tools/dust/http/core/gzip.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <zlib.h>

#define BUFFER_BYTES (64u << 10)
#define GZIP_WINDOW (MAX_WBITS + 16) /* zlib's way to ask for the gzip format */
#define MEMORY_LEVEL 8

struct packer {
    struct stream source;
    z_stream z;
    bool source_ended, ended;
    char buffer[BUFFER_BYTES];
};

/* The `read` of a compressed stream: pulls from the source until `out` is full or the gzip file has ended. */
static ssize_t packer_read(void *ctx, char *out, size_t max)
{
    struct packer *p = ctx;
    uInt room = max < BUFFER_BYTES ? (uInt)max : BUFFER_BYTES;

    p->z.next_out = (Bytef *)out;
    p->z.avail_out = room;

    /* zlib can take much input before it gives any output, and a stream must not return 0 bytes. */
    while (p->z.avail_out > 0 && !p->ended) {
        if (p->z.avail_in == 0 && !p->source_ended) {
            ssize_t n = p->source.read(p->source.ctx, p->buffer, sizeof p->buffer);

            if (n == STREAM_FAILED) {
                return STREAM_FAILED;
            }
            p->source_ended = n == STREAM_END;
            p->z.next_in = (Bytef *)p->buffer;
            p->z.avail_in = p->source_ended ? 0 : (uInt)n;
        }
        p->ended = deflate(&p->z, p->source_ended ? Z_FINISH : Z_NO_FLUSH) == Z_STREAM_END;
    }
    return p->z.avail_out < room ? (ssize_t)(room - p->z.avail_out) : STREAM_END;
}

static void packer_done(void *ctx)
{
    struct packer *p = ctx;

    p->source.done(p->source.ctx);
    deflateEnd(&p->z);
    free(p);
}

bool gzip_stream(struct stream *stream)
{
    struct packer *p = calloc(1, sizeof *p);

    if (p == NULL ||
        deflateInit2(&p->z, Z_BEST_SPEED, Z_DEFLATED, GZIP_WINDOW, MEMORY_LEVEL, Z_DEFAULT_STRATEGY) != Z_OK) {
        free(p);
        return false;
    }
    p->source = *stream;
    *stream = (struct stream){packer_read, packer_done, p};
    return true;
}

struct unpacker {
    int fd;
    uint64_t offset; /* the file has been read up to here */
    bool has_stream_ended;
    z_stream z;
    Bytef in[BUFFER_BYTES], out[BUFFER_BYTES];
};

/* Reads more of the file if zlib has used up its input. Returns 0 or an errno. */
static int refill_input(struct unpacker *u)
{
    ssize_t n;

    if (u->z.avail_in != 0) {
        return 0;
    }
    n = pread(u->fd, u->in, sizeof u->in, (off_t)u->offset);
    if (n < 0) {
        return errno;
    }
    u->offset += (uint64_t)n;
    u->z.next_in = u->in;
    u->z.avail_in = (uInt)n;
    return 0;
}

/* Adds at most one buffer of output to the spool. Returns the same codes as unpack. */
static int unpack_buffer(struct unpacker *u, struct spool *to, uint64_t limit)
{
    size_t size;
    bool is_stored;
    int error, rc;

    if (u->has_stream_ended) {
        inflateReset(&u->z); /* gzip files may be concatenated */
    }
    error = refill_input(u);
    if (error != 0) {
        return error;
    }
    u->z.next_out = u->out;
    u->z.avail_out = sizeof u->out;
    rc = inflate(&u->z, Z_NO_FLUSH);
    if (rc == Z_MEM_ERROR) {
        return ENOMEM;
    }
    if (rc != Z_OK && rc != Z_STREAM_END) {
        return EBADMSG;
    }
    u->has_stream_ended = rc == Z_STREAM_END;
    size = sizeof u->out - u->z.avail_out;
    if (to->size + size > limit) {
        return EMSGSIZE;
    }
    is_stored = spool_add(to, u->out, size);
    if (!is_stored) {
        return to->error;
    }
    return 0;
}

static bool has_input_left(const struct unpacker *u, uint64_t file_size)
{
    return u->z.avail_in > 0 || u->offset < file_size;
}

/* Unpacks the request's whole body into `to`. Returns 0, or an errno: EBADMSG for damaged input, EMSGSIZE for too much
 * output. */
static int unpack(struct unpacker *u, struct http_request *r, struct spool *to, uint64_t limit)
{
    u->fd = spool_file(&r->body);
    if (u->fd < 0) {
        return r->body.error;
    }

    /* Input after the end of a stream is a further gzip file. A stream that is cut short makes inflate fail. */
    while (!u->has_stream_ended || has_input_left(u, r->body.size)) {
        int error = unpack_buffer(u, to, limit);

        if (error != 0) {
            return error;
        }
        if (atomic_load(&r->server->stopping)) {
            return ECANCELED;
        }
    }
    return 0;
}

/* Unpacks a gzip upload into a new spool, which then becomes the request's body. */
bool gzip_unpack_body(struct http_request *r, uint64_t limit)
{
    struct unpacker *u = calloc(1, sizeof *u);
    struct spool plain;
    int error = ENOMEM;

    spool_init(&plain, r->server->dir);
    if (u != NULL && inflateInit2(&u->z, GZIP_WINDOW) == Z_OK) {
        error = unpack(u, r, &plain, limit);
        inflateEnd(&u->z);
    }
    free(u);
    if (error == 0) {
        spool_free(&r->body);
        r->body = plain;
        return true;
    }
    spool_free(&plain);
    if (error == EBADMSG) {
        reply_error(r, 400, "the gzip file is damaged or incomplete; nothing was loaded");
    } else if (error == EMSGSIZE) {
        reply_error(r, 413, "the gzip file unpacks to more than %" PRIu64 " bytes; raise --http-max-load", limit);
    } else {
        reply_error(r, 500, "cannot unpack the gzip file: %s", strerror(error));
    }
    return false;
}
