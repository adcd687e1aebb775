#include "tools/dust/http/certificate.h"

#include <gnutls/x509.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <time.h>

#include "tools/dust/common/json.h"
#include "tools/dust/doctor/findings/certificate_note.h"
#include "tools/dust/http/core/textfile.h"
#include "vfs/paths/data_dir.h"
#include "vfs/util/fd.h"

#define CHAIN_MAX 16u
#define DIGEST_SIZE 32
#define PIN_PREFIX "sha256//"
#define PIN_SIZE (sizeof PIN_PREFIX + JSON_BASE64_SIZE(DIGEST_SIZE))

struct pair {
    struct pair *older;
    char *pem; /* of the chain */
    gnutls_pcert_st chain[CHAIN_MAX];
    unsigned length;
    gnutls_privkey_t key;
    int64_t end_s;
    char pin[PIN_SIZE];
};

/* File metadata for detecting a change to the certificate or the key. It is zero for a missing file or a pipe. */
struct stamp {
    struct {
        int64_t inode, size, seconds, nanoseconds;
    } files[2];
};

static struct pair *_Atomic current;
static struct stamp last_read, last_seen;

/* ---- reading ---- */

static struct stamp stamp_of(const struct http_options *o)
{
    const char *paths[] = {o->cert, o->key};
    struct stamp stamp = {0};
    struct stat st;

    for (int i = 0; i < 2; i++) {
        if (stat(paths[i], &st) == 0 && S_ISREG(st.st_mode)) {
            stamp.files[i].inode = (int64_t)st.st_ino;
            stamp.files[i].size = st.st_size;
            stamp.files[i].seconds = st.st_ctim.tv_sec;
            stamp.files[i].nanoseconds = st.st_ctim.tv_nsec;
        }
    }
    return stamp;
}

static void pair_free(struct pair *p)
{
    for (unsigned i = 0; i < p->length; i++) {
        gnutls_pcert_deinit(&p->chain[i]);
    }
    gnutls_privkey_deinit(p->key);
    free(p->pem);
    free(p);
}

/* Copies the chain out of the credentials, in the form that a handshake needs. */
static int take_chain(struct pair *p, gnutls_certificate_credentials_t credentials)
{
    gnutls_datum_t der;
    int rv = 0;

    while (rv == 0 && p->length < CHAIN_MAX && gnutls_certificate_get_crt_raw(credentials, 0, p->length, &der) == 0) {
        rv = gnutls_pcert_import_x509_raw(&p->chain[p->length], &der, GNUTLS_X509_FMT_DER, 0);
        p->length += rv == 0;
    }
    return rv;
}

static int make_pin(struct pair *p)
{
    uint8_t digest[DIGEST_SIZE];
    size_t size = sizeof digest;
    int rv = gnutls_pubkey_get_key_id(p->chain[0].pubkey, GNUTLS_KEYID_USE_SHA256, digest, &size);

    if (rv >= 0) {
        *json_base64(stpcpy(p->pin, PIN_PREFIX), digest, sizeof digest) = '\0';
    }
    return rv;
}

/* Parses the chain and the private key into the pair. The credentials put the chain in order, and check that the key
 * belongs to it. Returns GnuTLS's code. */
static int parse(struct pair *p, char *key_pem)
{
    gnutls_datum_t cert = {(unsigned char *)p->pem, (unsigned)strlen(p->pem)};
    gnutls_datum_t key = {(unsigned char *)key_pem, (unsigned)strlen(key_pem)};
    gnutls_certificate_credentials_t credentials;
    int rv = gnutls_certificate_allocate_credentials(&credentials);

    if (rv < 0) {
        return rv;
    }
    rv = gnutls_certificate_set_x509_key_mem(credentials, &cert, &key, GNUTLS_X509_FMT_PEM);
    if (rv >= 0) {
        rv = take_chain(p, credentials);
    }
    if (rv >= 0) {
        rv = make_pin(p);
    }
    if (rv >= 0) {
        rv = gnutls_privkey_init(&p->key);
    }
    if (rv >= 0) {
        rv = gnutls_privkey_import_x509_raw(p->key, &key, GNUTLS_X509_FMT_PEM, NULL, 0);
    }
    gnutls_certificate_free_credentials(credentials);
    return rv;
}

/* Decides whether a PEM text ends outside a block, unlike a file that is still being written. Each block has four runs
 * of five hyphens. */
static bool has_whole_blocks(const char *pem)
{
    unsigned runs = 0;

    for (; (pem = strstr(pem, "-----")) != NULL; pem += strspn(pem, "-")) {
        runs++;
    }
    return runs % 4 == 0;
}

/* Returns when the server's own certificate expires, or the one that has signed it. A later one may be a root that clients replace. */
static int64_t end_of(const struct pair *p)
{
    int64_t earliest = INT64_MAX;
    gnutls_x509_crt_t one;

    for (unsigned i = 0; i < p->length && i < 2 && gnutls_pcert_export_x509((gnutls_pcert_st *)&p->chain[i], &one) == 0;
         i++) {
        time_t end = gnutls_x509_crt_get_expiration_time(one);

        earliest = end != -1 && end < earliest ? end : earliest;
        gnutls_x509_crt_deinit(one);
    }
    return earliest;
}

/* Reads the certificate and the key into `p`. A renewal is checked more strictly, because the old pair can stay in
 * use. */
static bool fill(struct pair *p, const struct http_options *o, bool is_renewal, char error[HTTP_ERROR_MAX])
{
    char *(*read_file)(const char *, const char *, char *) = is_renewal ? textfile_read_again : textfile_read;
    char *key;
    int rv;

    p->pem = read_file("--http-cert", o->cert, error);
    if (p->pem != NULL && is_renewal && !has_whole_blocks(p->pem)) {
        snprintf(error, HTTP_ERROR_MAX, "--http-cert: %.700s is incomplete. Write the whole chain to it", o->cert);
        return false;
    }
    key = p->pem != NULL ? read_file("--http-key", o->key, error) : NULL;
    if (key == NULL) {
        return false;
    }
    rv = parse(p, key);
    p->end_s = end_of(p);
    explicit_bzero(key, strlen(key));
    free(key);
    if (rv < 0) {
        snprintf(error, HTTP_ERROR_MAX,
            "cannot use --http-cert and --http-key: %s Give a certificate and its unencrypted private key, both in PEM "
            "format",
            gnutls_strerror(rv));
    } else if (is_renewal && p->end_s <= time(NULL)) {
        snprintf(error, HTTP_ERROR_MAX, "--http-cert: the certificate in %.700s has expired. Renew it", o->cert);
        return false;
    }
    return rv >= 0;
}

/* Reads the certificate and its key, and makes them the pair that new handshakes get. */
bool certificate_load(const struct server *s, char error[HTTP_ERROR_MAX])
{
    struct pair *p = calloc(1, sizeof *p), *old = atomic_load(&current);

    /* Take the stamp before reading, so that a change during the read is noticed later. */
    last_read = last_seen = stamp_of(&s->options);
    if (p == NULL) {
        snprintf(error, HTTP_ERROR_MAX, "out of memory");
        return false;
    }
    if (!fill(p, &s->options, old != NULL, error)) {
        pair_free(p);
        return false;
    }

    /* A pair that is replaced is kept until the stop, so an equal one does not replace it. */
    if (old != NULL && strcmp(old->pem, p->pem) == 0) {
        pair_free(p);
    } else {
        p->older = old;
        atomic_store(&current, p);
    }
    return true;
}

const char *certificate_pin(void)
{
    const struct pair *p = atomic_load(&current);

    return p != NULL ? p->pin : "";
}

/* ---- renewal ---- */

void certificate_reload(const struct server *s)
{
    const struct pair *old = atomic_load(&current);
    char error[HTTP_ERROR_MAX];

    if (old != NULL && !certificate_load(s, error)) {
        server_log(s, "error: keeping the old certificate: %s", error);
    } else if (old != atomic_load(&current)) {
        server_log(s, "reloaded the certificate from %s", s->options.cert);
    }
}

/* Keeps the doctor's note up to date, and logs the expiry once. */
static void report_end(const struct server *s, int64_t end_s)
{
    static struct certificate_note note;
    static int64_t logged_s;
    static int fd = -1;
    struct stat st;

    if (s->dir[0] != '\0' && (note.end_s != end_s || fstat(fd, &st) != 0 || st.st_nlink == 0)) {
        fd_close(fd);
        fd = open(DATA_IN(s->dir, CERTIFICATE_NOTE), O_WRONLY | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0644);
        note.end_s = end_s;
        snprintf(note.path, sizeof note.path, "%s", s->options.cert);
        (void)(fd_write_all(fd, &note, sizeof note, 0) && flock(fd, LOCK_SH) == 0);
    }
    if (end_s <= time(NULL) && end_s != logged_s) {
        logged_s = end_s;
        server_log(s, "error: the certificate in %s has expired, so clients refuse it. Renew it", s->options.cert);
    }
}

void certificate_watch(const struct server *s)
{
    struct stamp before = last_seen;

    if (atomic_load(&current) == NULL) {
        return;
    }
    last_seen = stamp_of(&s->options);

    /* The two files are not written at once, so wait until they have stayed the same for a tick. */
    if (memcmp(&last_seen, &before, sizeof before) == 0 && memcmp(&last_seen, &last_read, sizeof before) != 0) {
        certificate_reload(s);
    }
    report_end(s, atomic_load(&current)->end_s);
}

/* ---- use ---- */

int certificate_for_handshake(gnutls_session_t session, const gnutls_datum_t *authorities, int n_authorities,
    const gnutls_pk_algorithm_t *algorithms, int n_algorithms, gnutls_pcert_st **chain, unsigned *length,
    gnutls_privkey_t *key)
{
    struct pair *p = atomic_load(&current);

    (void)session;
    (void)authorities;
    (void)n_authorities;
    (void)algorithms;
    (void)n_algorithms;
    *chain = p->chain;
    *length = p->length;
    *key = p->key;
    return 0;
}

void certificate_free(void)
{
    for (struct pair *p = atomic_exchange(&current, NULL), *older; p != NULL; p = older) {
        older = p->older;
        pair_free(p);
    }
}
