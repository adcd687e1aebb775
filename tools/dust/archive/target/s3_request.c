#include "tools/dust/archive/target/s3_request.h"

#include <nettle/md5.h>
#include <nettle/version.h>
#include <sodium.h>
#include <string.h>

#define STATUS_CONFLICT 409
#define STATUS_INSUFFICIENT_STORAGE 507
#define RENEWALS_MAX 3 /* for one request */

enum blame { BLAMES_OTHER, BLAMES_CREDENTIALS, BLAMES_EXPIRY };

struct known_error {
    const char *code;
    enum blame blame;
    const char *remedy;
};

static const struct known_error known_errors[] = {
    {"NoSuchBucket", BLAMES_OTHER, "Create the bucket, or correct its name"},
    {"InvalidAccessKeyId", BLAMES_CREDENTIALS, "Check AWS_ACCESS_KEY_ID"},
    {"SignatureDoesNotMatch", BLAMES_CREDENTIALS, "Check AWS_SECRET_ACCESS_KEY"},
    {"InvalidToken", BLAMES_CREDENTIALS, "Check AWS_SESSION_TOKEN"},
    {"InvalidTokenId", BLAMES_CREDENTIALS, "Check AWS_SESSION_TOKEN"},
    {"ExpiredToken", BLAMES_EXPIRY, "Renew the credentials"},
    {"TokenRefreshRequired", BLAMES_EXPIRY, "Renew the credentials"},
    {"RequestTimeTooSkewed", BLAMES_OTHER, "Set this machine's clock"},
    {"AuthorizationHeaderMalformed", BLAMES_OTHER, "Set AWS_REGION to the bucket's region"},
    {"AccessDenied", BLAMES_OTHER,
        "Allow these credentials to list the bucket, and to get, put and delete its objects"},
};

bool s3_error_is(const struct s3_client *c, const char *code)
{
    char found[S3_CODE_MAX];

    return s3_reply_find(s3_reply_of(&c->web.reply), "Code", found, sizeof found) && strcmp(found, code) == 0;
}

/* NULL if the last reply has none of them. */
static const struct known_error *known_error(const struct s3_client *c)
{
    for (size_t i = 0; i < sizeof known_errors / sizeof known_errors[0]; i++) {
        if (s3_error_is(c, known_errors[i].code)) {
            return &known_errors[i];
        }
    }
    return NULL;
}

/* ---- sending ---- */

/* Notes what the body of a reply with a status of 2xx says. A document that has come in place of an object is moved to
 * the client's reply, where errors are read from. */
static int judge_body(struct s3_client *c, struct s3_request *r, struct err *e)
{
    r->reply = s3_reply_classify(s3_reply_of(r->object != NULL ? r->object : &c->web.reply));
    if (r->reply == S3_BODY_PLAIN || r->object == NULL) {
        return DUST_OK;
    }
    if (!buffer_append(&c->web.reply, r->object->data, r->object->len)) {
        return out_of_memory(e);
    }
    r->object->len = 0;
    return DUST_OK;
}

/* Signs and sends the request once, with the client's present credentials. */
static int send_once(struct s3_client *c, struct s3_request *r, struct err *e)
{
    struct exchange x = {.method = r->method,
        .endpoint = &c->settings.endpoint,
        .query = r->query,
        .body = r->body,
        .object = r->object,
        .limit = r->limit,
        .cancelled = c->target.cancelled,
        .remedy = "Check that the server is up, and that AWS_ENDPOINT_URL names it"};
    char checksum[sodium_base64_ENCODED_LEN(MD5_DIGEST_SIZE, sodium_base64_VARIANT_ORIGINAL)];
    struct buffer path = {.data = NULL};
    int rv;

    /* Object Lock needs a checksum. This is the one that all servers know; some refuse x-amz-checksum- headers. */
    if (r->body != NULL) {
        uint8_t digest[MD5_DIGEST_SIZE];
        struct md5_ctx md5;

        md5_init(&md5);
        md5_update(&md5, r->body->len, r->body->data);
#if NETTLE_VERSION_MAJOR >= 4
        md5_digest(&md5, digest);
#else
        md5_digest(&md5, sizeof digest, digest);
#endif
        sodium_bin2base64(checksum, sizeof checksum, digest, sizeof digest, sodium_base64_VARIANT_ORIGINAL);
        exchange_add_header(&x, "content-md5", checksum);
    }
    if (r->only_if_new) {
        exchange_add_header(&x, "if-none-match", "*");
    }
    if (append_texts(&path, "/", NULL) &&
        (r->name == NULL || (url_encode(&path, c->settings.prefix, true) && url_encode(&path, r->name, true)))) {
        x.path = (const char *)path.data;
        rv = exchange_run_signed(&c->web, &x, &c->keys, "s3", e);
    } else {
        rv = out_of_memory(e);
    }
    r->status = x.status;
    r->reply = S3_BODY_PLAIN;
    buffer_free(&path);
    return rv == DUST_OK && r->status / 100 == 2 ? judge_body(c, r, e) : rv;
}

/* Decides what the last reply says about the credentials. Any denial raises a doubt, because some servers say no more
 * than AccessDenied about a key that they do not know. */
static enum credential_verdict verdict_of(const struct s3_client *c, const struct s3_request *r)
{
    const struct known_error *known;

    if (r->status != 400 && r->status != 401 && r->status != 403) {
        return CREDENTIALS_ACCEPTED;
    }
    known = known_error(c);
    return known != NULL && known->blame != BLAMES_OTHER ? CREDENTIALS_REFUSED : CREDENTIALS_DOUBTED;
}

/* Sets *is_renewed if the server has refused the credentials, and the client now has others. */
static int renew_if_refused(struct s3_client *c, const struct s3_request *r, bool *is_renewed, struct err *e)
{
    enum credential_verdict verdict = verdict_of(c, r);
    struct credentials keys;
    struct err failure;
    int rv;

    *is_renewed = false;
    credential_cache_report(c->cache, &c->keys, verdict);
    if (verdict == CREDENTIALS_ACCEPTED) {
        return DUST_OK;
    }
    rv = credential_cache_get(c->cache, true, c->target.cancelled, &keys, &failure);
    if (rv != DUST_OK) { /* after a mere doubt, the server's own words say more */
        return verdict == CREDENTIALS_REFUSED || rv == DUST_INTERRUPTED ? err_set(e, rv, "%s", failure.text) : DUST_OK;
    }
    *is_renewed = !credentials_equal(&keys, &c->keys);
    c->keys = keys;
    sodium_memzero(&keys, sizeof keys);
    return DUST_OK;
}

/* Sends a request with the cached credentials, and again with renewed ones if the server refuses them. */
int s3_send(struct s3_client *c, struct s3_request *r, struct err *e)
{
    int rv = credential_cache_get(c->cache, false, c->target.cancelled, &c->keys, e);
    bool is_renewed = true;

    /* A file that has brought the credentials since the handle was opened may also name the server that they are for.
     */
    if (rv == DUST_OK && !c->is_located) {
        rv = s3_settings_locate(&c->settings, e);
        c->is_located = rv == DUST_OK;
    }

    /* The request is repeated only if it was refused and there are other credentials now. */
    for (unsigned i = 0; rv == DUST_OK && is_renewed && i <= RENEWALS_MAX; i++) {
        rv = send_once(c, r, e);
        if (rv == DUST_OK && i < RENEWALS_MAX) {
            rv = renew_if_refused(c, r, &is_renewed, e);
        }
    }
    return rv;
}

/* ---- failures ---- */

/* Returns the advice for a failed request, which it may write to `text`. */
static const char *remedy_for(const struct s3_client *c, long status, const char *code, char text[ERR_TEXT_MAX])
{
    const struct known_error *known = known_error(c);

    if (known != NULL && known->blame != BLAMES_OTHER && c->keys.can_change) {
        snprintf(text, ERR_TEXT_MAX, "%s the credentials from %s", known->blame == BLAMES_EXPIRY ? "Renew" : "Check",
            c->keys.origin);
        return text;
    }
    if (known != NULL && strcmp(code, "AccessDenied") == 0) { /* some servers say that of a wrong key too */
        snprintf(text, ERR_TEXT_MAX, "%s. They are from %s", known->remedy, c->keys.origin);
        return text;
    }
    if (known != NULL) {
        return known->remedy;
    }
    if (status / 100 == 3) {
        return "Set AWS_REGION to the bucket's region, and check AWS_ENDPOINT_URL";
    }
    return status >= 500 || code[0] != '\0' ? "See the server's log" : "Check that AWS_ENDPOINT_URL names an S3 server";
}

/* Turns an unexpected reply into an error with a remedy, whose code says whether to try again. */
int s3_failure(const struct s3_client *c, const struct s3_request *r, struct err *e)
{
    const struct known_error *known = known_error(c);
    char code[S3_CODE_MAX], problem[S3_PROBLEM_MAX], remedy[ERR_TEXT_MAX];
    bool is_full, is_transient;

    s3_reply_problem(s3_reply_of(&c->web.reply), c->keys.token, code, problem);
    if (strcmp(code, "InvalidObjectState") == 0 && r->name != NULL) {
        return err_set(e, DUST_CORRUPT,
            "%s is in cold storage. Copy it back to a class that can be read at once, and exempt the archive "
            "from the bucket's lifecycle rules",
            r->name);
    }
    is_full = r->status == STATUS_INSUFFICIENT_STORAGE || strcasestr(code, "quota") != NULL;

    /* A conflict with another request, a slow or garbled upload, and credentials that can be renewed are worth another
     * attempt. */
    is_transient = status_is_transient(r->status) || r->status == STATUS_CONFLICT ||
                   strcmp(code, "RequestTimeout") == 0 || strcmp(code, "BadDigest") == 0 ||
                   (known != NULL && known->blame == BLAMES_EXPIRY && c->keys.can_change);

    /* So is a request that has broken down after its status was sent. */
    is_transient = is_transient || r->reply == S3_BODY_CUT_LISTING || (r->reply == S3_BODY_ERROR && known == NULL);
    return err_set(e,
        is_full        ? DUST_FULL
        : is_transient ? DUST_AGAIN
                       : DUST_IO,
        "%s %s failed with status %ld%s. %s", r->name != NULL ? r->method : "listing the bucket",
        r->name != NULL ? r->name : c->settings.bucket, r->status, problem,
        is_full ? "Make room there, or lower --keep" : remedy_for(c, r->status, code, remedy));
}
