#include "tools/dust/archive/aws/credential_reply.h"

#include <sodium.h>
#include <sqlite3.h>
#include <string.h>

#include "tools/dust/archive/aws/s3_reply.h"
#include "tools/dust/common/times.h"
#include "tools/dust/common/utf8.h"
#include "vfs/util/wall_clock.h"

bool is_one_line(const char *text)
{
    while ((unsigned char)*text >= ' ' && *text != 0x7f) {
        text++;
    }
    return *text == '\0';
}

/* Checks one part of the credentials, and copies it to `out`. `part` is its name for the error. */
static int copy_part(
    const char *origin, const char *part, const char *text, bool is_needed, char *out, size_t size, struct err *e)
{
    if (text == NULL) {
        text = "";
    }
    if (is_needed && text[0] == '\0') {
        return err_set(e, DUST_MISUSE, "the credentials from %s have no %s. Add it there", origin, part);
    }

    /* The key's id and the token go into HTTP headers, where a line break would begin another header. */
    if (strlen(text) >= size || !is_one_line(text)) {
        return err_set(
            e, DUST_MISUSE, "the %s from %s must be one line of less than %zu bytes. Correct it", part, origin, size);
    }
    memset(out, 0, size);
    memcpy(out, text, strlen(text) + 1);
    return DUST_OK;
}

/* Checks and copies the parts of a set of credentials, and parses the time at which they expire. */
int credentials_from_texts(struct credentials *out, const char *access_key, const char *secret_key, const char *token,
    const char *expiration, struct err *e)
{
    int rv = copy_part(out->origin, "access key id", access_key, true, out->access_key, sizeof out->access_key, e);

    if (rv == DUST_OK) {
        rv = copy_part(out->origin, "secret access key", secret_key, true, out->secret_key, sizeof out->secret_key, e);
    }
    if (rv == DUST_OK) {
        rv = copy_part(out->origin, "session token", token, false, out->token, sizeof out->token, e);
    }
    out->expires_us = 0;
    if (rv == DUST_OK && expiration != NULL && expiration[0] != '\0' &&
        !parse_time(expiration, wall_clock_us(), &out->expires_us)) {
        return err_set(
            e, DUST_MISUSE, "the Expiration from %s must be a time such as 2026-01-31T14:05:00Z", out->origin);
    }
    return rv;
}

static const char *column(sqlite3_stmt *row, int i)
{
    return (const char *)sqlite3_column_text(row, i);
}

/* Reads credentials from the JSON object that a process or a metadata service has given. */
int credentials_from_json(struct credentials *out, const struct buffer *json, struct err *e)
{
    static const char sql[] = "SELECT coalesce(?1 ->> 'Version', 1) IN (1, '1'), ?1 ->> 'AccessKeyId', "
                              "?1 ->> 'SecretAccessKey', coalesce(?1 ->> 'SessionToken', ?1 ->> 'Token'), "
                              "?1 ->> 'Expiration' WHERE json_type(?1) = 'object'";
    const char *text = json->len != 0 ? (const char *)json->data : "";
    size_t mark = json->len >= 3 && memcmp(text, UTF8_BYTE_ORDER_MARK, 3) == 0 ? 3 : 0;
    sqlite3_stmt *row = NULL;
    sqlite3 *db = NULL;
    int rv;

    /* SQLite is in the process anyway, so its JSON functions serve as the parser. */
    if (sqlite3_open(":memory:", &db) != SQLITE_OK || sqlite3_prepare_v2(db, sql, -1, &row, NULL) != SQLITE_OK ||
        sqlite3_bind_text(row, 1, text + mark, (int)(json->len - mark), SQLITE_STATIC) != SQLITE_OK) {
        rv = err_set(e, DUST_IO, "SQLite cannot read the JSON from %s: %s", out->origin, sqlite3_errmsg(db));
    } else if (sqlite3_step(row) != SQLITE_ROW) {
        rv = err_set(e, DUST_MISUSE,
            "the answer from %s is not JSON. It must be one object, with AccessKeyId and SecretAccessKey", out->origin);
    } else if (sqlite3_column_int(row, 0) == 0) {
        rv = err_set(e, DUST_MISUSE, "the answer from %s has an unknown Version. It must be 1", out->origin);
    } else {
        rv = credentials_from_texts(out, column(row, 1), column(row, 2), column(row, 3), column(row, 4), e);
    }
    sqlite3_finalize(row);
    sqlite3_close(db);
    return rv;
}

/* Reads credentials from the XML of an STS reply. */
int credentials_from_xml(struct credentials *out, const struct buffer *xml, struct err *e)
{
    struct { /* with one more byte than fits, so that a part that is too long is noticed */
        char access_key[CREDENTIAL_KEY_MAX + 1], secret_key[CREDENTIAL_KEY_MAX + 1], token[CREDENTIAL_TOKEN_MAX + 1];
        char expiration[64];
    } found;
    struct s3_reply reply = s3_reply_of(xml);
    int rv;

    if (!s3_reply_find(reply, "AccessKeyId", found.access_key, sizeof found.access_key)) {
        return err_set(e, DUST_MISUSE,
            "the answer from %s has no credentials. Check that AWS_ENDPOINT_URL_STS names an STS server", out->origin);
    }
    s3_reply_find(reply, "SecretAccessKey", found.secret_key, sizeof found.secret_key);
    s3_reply_find(reply, "SessionToken", found.token, sizeof found.token);
    s3_reply_find(reply, "Expiration", found.expiration, sizeof found.expiration);
    rv = credentials_from_texts(out, found.access_key, found.secret_key, found.token, found.expiration, e);

    /* Leave no copy of the secrets on the stack. */
    sodium_memzero(&found, sizeof found);
    return rv;
}
