#include "tools/dust/archive/aws/aws_signature.h"

#include <sodium.h>
#include <string.h>

#include "vfs/util/wall_clock.h"

#define ALGORITHM "AWS4-HMAC-SHA256"
#define HASH_SIZE crypto_hash_sha256_BYTES
#define HEX_SIZE (2 * HASH_SIZE + 1)
#define DAY_LEN 8 /* of a time such as 20260131T140509Z */

static void hash_in_hex(const struct buffer *data, char hex[HEX_SIZE])
{
    uint8_t hash[HASH_SIZE];

    crypto_hash_sha256(hash, data != NULL ? data->data : (const uint8_t *)"", data != NULL ? data->len : 0);
    sodium_bin2hex(hex, HEX_SIZE, hash, sizeof hash);
}

/* `out` may be the key. */
static void hmac(const uint8_t *key, size_t key_len, const char *text, uint8_t out[HASH_SIZE])
{
    crypto_auth_hmacsha256_state state;

    crypto_auth_hmacsha256_init(&state, key, key_len);
    crypto_auth_hmacsha256_update(&state, (const uint8_t *)text, strlen(text));
    crypto_auth_hmacsha256_final(&state, out);
    sodium_memzero(&state, sizeof state);
}

/* Hashes the canonical form of the request, and lists the names of its headers. */
static bool hash_request(const struct exchange *x, const char *body_hash, struct buffer *names, char hex[HEX_SIZE])
{
    struct buffer text = {.data = NULL};
    bool ok = append_texts(
        &text, x->method, "\n", x->endpoint->path, x->path, "\n", x->query != NULL ? x->query : "", "\n", NULL);

    for (size_t i = 0; ok && i < x->n_headers; i++) {
        ok = append_texts(&text, x->headers[i].name, ":", x->headers[i].value, "\n", NULL) &&
             append_texts(names, i != 0 ? ";" : "", x->headers[i].name, NULL);
    }
    ok = ok && append_texts(&text, "\n", (const char *)names->data, "\n", body_hash, NULL);
    if (ok) {
        hash_in_hex(&text, hex);
    }
    buffer_free(&text);
    return ok;
}

/* Appends the value of the request's Authorization header to `out`. Returns false if memory runs out. */
static bool make_authorization(const struct exchange *x, const struct credentials *keys, const char *service,
    const char *time, const char *body_hash, struct buffer *out)
{
    char day[DAY_LEN + 1], scope[128], text[256], secret[CREDENTIAL_KEY_MAX + 4], hex[HEX_SIZE];
    const char *const steps[] = {x->endpoint->region, service, "aws4_request", text};
    struct buffer names = {.data = NULL};
    uint8_t mac[HASH_SIZE];
    bool ok = hash_request(x, body_hash, &names, hex);

    if (ok) {
        snprintf(day, sizeof day, "%.*s", DAY_LEN, time);
        snprintf(scope, sizeof scope, "%s/%s/%s/aws4_request", day, x->endpoint->region, service);
        snprintf(text, sizeof text, ALGORITHM "\n%s\n%s\n%s", time, scope, hex);

        /* The signing key is a chain of HMACs of the day, the region, the service and a constant. The last step of the
         * loop signs the text with that key. */
        snprintf(secret, sizeof secret, "AWS4%s", keys->secret_key);
        hmac((const uint8_t *)secret, strlen(secret), day, mac);
        sodium_memzero(secret, sizeof secret);
        for (size_t i = 0; i < sizeof steps / sizeof steps[0]; i++) {
            hmac(mac, sizeof mac, steps[i], mac);
        }
        ok = append_texts(out, ALGORITHM " Credential=", keys->access_key, "/", scope,
            ", SignedHeaders=", (const char *)names.data,
            ", Signature=", sodium_bin2hex(hex, sizeof hex, mac, sizeof mac), NULL);
    }
    buffer_free(&names);
    return ok;
}

/* Adds the headers of AWS Signature Version 4 to a request, and sends it. */
int exchange_run_signed(
    struct web_client *c, struct exchange *x, const struct credentials *keys, const char *service, struct err *e)
{
    time_t now = (time_t)(wall_clock_us() / 1000000);
    struct buffer authorization = {.data = NULL};
    char time[24], body_hash[HEX_SIZE];
    struct exchange copy = *x;
    struct tm tm = {0};
    int rv;

    gmtime_r(&now, &tm);
    strftime(time, sizeof time, "%Y%m%dT%H%M%SZ", &tm);
    hash_in_hex(x->body, body_hash);

    /* The headers go into a copy of the request, because some of their values are local to this function. */
    exchange_add_header(&copy, "host", aws_endpoint_authority(x->endpoint));
    exchange_add_header(&copy, "x-amz-content-sha256", body_hash);
    exchange_add_header(&copy, "x-amz-date", time);
    if (keys->token[0] != '\0') {
        exchange_add_header(&copy, "x-amz-security-token", keys->token);
    }
    if (make_authorization(&copy, keys, service, time, body_hash, &authorization)) {
        exchange_add_header(&copy, "authorization", (const char *)authorization.data);
        rv = exchange_run(c, &copy, e);
        x->status = copy.status;
    } else {
        rv = out_of_memory(e);
    }
    buffer_free(&authorization);
    return rv;
}
