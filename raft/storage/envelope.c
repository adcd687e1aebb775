/* A chunk of the first database has no envelope, so a cluster with one database has the log that it has always had.
 * Every other entry begins with 16 bytes, little-endian:
 *     0   3  magic "dle"
 *     3   1  format 3
 *     4   1  kind
 *     5   1  how many zeros follow the body, to make the entry a multiple of 8 bytes
 *     6   2  zeros
 *     8   8  database id */
#include "raft/storage/envelope.h"

#include <string.h>

#include "vfs/util/bytes.h"

#define MAGIC "dle"
#define FORMAT 3

enum { OFF_FORMAT = 3, OFF_KIND = 4, OFF_PADDING = 5 };

static bool is_bare(const struct envelope *v)
{
    return v->kind == ENVELOPE_CHUNK && v->database == 0;
}

size_t envelope_size(const struct envelope *v)
{
    return is_bare(v) ? v->len : ENVELOPE_HEAD_SIZE + (v->len + 7) / 8 * 8;
}

void envelope_write(const struct envelope *v, uint8_t *out)
{
    if (!is_bare(v)) {
        size_t zeros = envelope_size(v) - ENVELOPE_HEAD_SIZE - v->len;

        memcpy(out, (const uint8_t[8]){'d', 'l', 'e', FORMAT, (uint8_t)v->kind, (uint8_t)zeros}, 8);
        put64(out + 8, v->database);
        out += ENVELOPE_HEAD_SIZE;
        memset(out + v->len, 0, zeros);
    }
    if (v->len != 0) {
        memcpy(out, v->body, v->len);
    }
}

size_t renaming_write(const struct renaming *r, uint8_t out[RENAMING_SIZE_MAX])
{
    size_t from = strlen(r->from) + 1, to = strlen(r->to);

    put64(out, r->time_us);
    memcpy(out + ENVELOPE_TIME_SIZE, r->from, from);
    memcpy(out + ENVELOPE_TIME_SIZE + from, r->to, to);
    return ENVELOPE_TIME_SIZE + from + to;
}

bool renaming_read(const struct envelope *v, struct renaming *out)
{
    const char *from = v->len > ENVELOPE_TIME_SIZE ? (const char *)v->body + ENVELOPE_TIME_SIZE : NULL;
    const char *end = from != NULL ? memchr(from, '\0', v->len - ENVELOPE_TIME_SIZE) : NULL;
    size_t to_len = end != NULL ? v->len - ENVELOPE_TIME_SIZE - (size_t)(end - from) - 1 : 0;

    if (end == NULL || database_name_check_path(from, (size_t)(end - from), NULL) != DUST_OK ||
        database_name_check_path(end + 1, to_len, NULL) != DUST_OK) {
        return false;
    }
    *out = (struct renaming){.time_us = get64(v->body), .is_directory = v->database == 0};
    memcpy(out->from, from, (size_t)(end - from));
    memcpy(out->to, end + 1, to_len);
    return true;
}

bool renaming_apply(const struct renaming *r, const char *name, char out[DATABASE_NAME_MAX + 1])
{
    size_t from = strlen(r->from), to = strlen(r->to);

    if (strncmp(name, r->from, from) != 0 || name[from] != (r->is_directory ? '/' : '\0') ||
        to + strlen(name + from) > DATABASE_NAME_MAX) {
        return false;
    }
    memmove(out + to, name + from, strlen(name + from) + 1);
    memcpy(out, r->to, to);
    return true;
}

/* Do the body and the database's id have the form that the envelope's kind calls for? */
static bool has_fitting_body(const struct envelope *v)
{
    switch (v->kind) {
    case ENVELOPE_CHUNK:
        return v->database != 0 && v->len != 0 && v->len % 8 == 0;
    case ENVELOPE_CREATE:
        return database_name_check((const char *)v->body, v->len, NULL) == DUST_OK;
    case ENVELOPE_DROP:
        return v->database != 0 && (v->len == 0 || (v->len > ENVELOPE_TIME_SIZE &&
                                                       database_name_check((const char *)v->body + ENVELOPE_TIME_SIZE,
                                                           v->len - ENVELOPE_TIME_SIZE, NULL) == DUST_OK));
    case ENVELOPE_RENAME:
        return renaming_read(v, &(struct renaming){0});
    default:
        return v->len == 0 && (v->database != 0 || v->kind == ENVELOPE_CANCEL);
    }
}

/* Checks a log entry's header, and tells which database the entry is about and where its body is. */
int envelope_read(const void *bytes, size_t len, struct envelope *out, struct err *e)
{
    const uint8_t *p = bytes;

    /* An entry without an envelope is a chunk of the first database. */
    if (len < 4 || memcmp(p, MAGIC, 3) != 0 || p[OFF_FORMAT] != FORMAT) {
        *out = (struct envelope){.kind = ENVELOPE_CHUNK, .body = p, .len = len};
        return DUST_OK;
    }
    if (len < ENVELOPE_HEAD_SIZE || len % 8 != 0 || p[OFF_PADDING] > 7 || p[OFF_PADDING] > len - ENVELOPE_HEAD_SIZE) {
        return err_set(e, DUST_CORRUPT, "the log entry is corrupt: its length does not match its header");
    }
    if (p[OFF_KIND] < ENVELOPE_CHUNK || p[OFF_KIND] > ENVELOPE_RENAME || p[6] != 0 || p[7] != 0) {
        return err_set(e, DUST_VERSION,
            "the log entry has an unknown kind (%u): a newer version of dust wrote it; upgrade dust", p[OFF_KIND]);
    }
    *out = (struct envelope){.kind = (enum envelope_kind)p[OFF_KIND],
        .database = get64(p + 8),
        .body = p + ENVELOPE_HEAD_SIZE,
        .len = len - ENVELOPE_HEAD_SIZE - p[OFF_PADDING]};
    return has_fitting_body(out) ? DUST_OK
                                 : err_set(e, DUST_CORRUPT, "the log entry is corrupt: it names no valid database");
}

bool envelope_is_chunk_of(const void *bytes, size_t len, uint64_t database, struct envelope *out)
{
    return envelope_read(bytes, len, out, NULL) == DUST_OK && out->kind == ENVELOPE_CHUNK && out->database == database;
}
