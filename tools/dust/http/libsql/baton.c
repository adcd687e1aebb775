#include "tools/dust/http/libsql/baton.h"

#include <pthread.h>
#include <sodium.h>
#include <stdlib.h>
#include <string.h>

#include "raft/identity/key.h"
#include "raft/identity/member.h"

#define FORMAT 1 /* raise it when stream.h changes what a baton holds */
#define NONCE_BYTES crypto_aead_xchacha20poly1305_ietf_NPUBBYTES
#define TAG_BYTES crypto_aead_xchacha20poly1305_ietf_ABYTES
#define BASE64 sodium_base64_VARIANT_URLSAFE_NO_PADDING
#define SPENT_PLACES 65536U

struct baton_keys {
    unsigned n;
    uint8_t secrets[KEYS_MAX][KEY_BYTES];
    uint64_t member;
};

struct spent {
    uint64_t stream, sequence;
};

struct batons {
    const char *dir;
    pthread_mutex_t mutex; /* for the rest */
    struct baton_keys keys;
    struct spent spent[SPENT_PLACES]; /* by the stream's id, which is random */
};

struct batons *batons_new(const char *dir)
{
    struct batons *b = sodium_init() >= 0 ? calloc(1, sizeof *b) : NULL;

    if (b == NULL) {
        return NULL;
    }
    b->dir = dir;
    pthread_mutex_init(&b->mutex, NULL);
    b->keys.n = 1;
    randombytes_buf(b->keys.secrets[0], KEY_BYTES);
    batons_reload(b);
    return b;
}

void batons_free(struct batons *b)
{
    if (b != NULL) {
        pthread_mutex_destroy(&b->mutex);
        free(b);
    }
}

void batons_reload(struct batons *b)
{
    static const unsigned char purpose[crypto_generichash_blake2b_PERSONALBYTES] = "dust baton";
    struct baton_keys derived = {0};
    struct member member;
    struct keys keys;
    struct err e;

    if (member_load(b->dir, &member, &e) != DUST_OK || keys_load(b->dir, &keys, &e) != DUST_OK || keys.n == 0) {
        return;
    }

    /* The clusters of one user may share a key. */
    for (unsigned i = 0; i < keys.n; i++) {
        crypto_generichash_blake2b_salt_personal(derived.secrets[i], KEY_BYTES, member.cluster.b,
            sizeof member.cluster.b, keys.key[i].secret, KEY_BYTES, NULL, purpose);
    }
    derived.n = keys.n;
    derived.member = member.id;
    pthread_mutex_lock(&b->mutex);
    b->keys = derived;
    pthread_mutex_unlock(&b->mutex);
}

static struct baton_keys keys_of(struct batons *b)
{
    struct baton_keys keys;

    pthread_mutex_lock(&b->mutex);
    keys = b->keys;
    pthread_mutex_unlock(&b->mutex);
    return keys;
}

uint64_t batons_member(struct batons *b)
{
    return keys_of(b).member;
}

char *baton_seal(struct batons *b, uint64_t database, const void *state, size_t size)
{
    const uint64_t context[] = {FORMAT, database};
    size_t sealed_size = NONCE_BYTES + size + TAG_BYTES, text_size = sodium_base64_encoded_len(sealed_size, BASE64);
    struct baton_keys keys = keys_of(b);
    char *text = malloc(text_size + sealed_size);
    unsigned char *sealed;

    if (text == NULL) {
        return NULL;
    }
    sealed = (unsigned char *)text + text_size;
    randombytes_buf(sealed, NONCE_BYTES);
    crypto_aead_xchacha20poly1305_ietf_encrypt(sealed + NONCE_BYTES, NULL, state, size, (const unsigned char *)context,
        sizeof context, NULL, sealed, keys.secrets[0]);
    return sodium_bin2base64(text, text_size, sealed, sealed_size, BASE64);
}

void *baton_open(struct batons *b, uint64_t database, const char *baton, size_t *size)
{
    const uint64_t context[] = {FORMAT, database};
    size_t length = strlen(baton), sealed_size;
    struct baton_keys keys = keys_of(b);
    unsigned char *state = malloc(2 * length + 1), *sealed;
    bool is_whole;

    if (state == NULL) {
        return NULL;
    }
    sealed = state + length;
    is_whole = sodium_base642bin(sealed, length, baton, length, NULL, &sealed_size, NULL, BASE64) == 0 &&
               sealed_size >= NONCE_BYTES + TAG_BYTES;
    for (unsigned i = 0; is_whole && i < keys.n; i++) {
        if (crypto_aead_xchacha20poly1305_ietf_decrypt(state, NULL, NULL, sealed + NONCE_BYTES,
                sealed_size - NONCE_BYTES, (const unsigned char *)context, sizeof context, sealed,
                keys.secrets[i]) == 0) {
            *size = sealed_size - NONCE_BYTES - TAG_BYTES;
            return state;
        }
    }
    free(state);
    return NULL;
}

bool batons_spend(struct batons *b, uint64_t stream, uint64_t sequence)
{
    struct spent *last = &b->spent[stream % SPENT_PLACES];
    bool is_new;

    pthread_mutex_lock(&b->mutex);
    is_new = last->stream != stream || last->sequence < sequence;
    if (is_new) {
        *last = (struct spent){stream, sequence};
    }
    pthread_mutex_unlock(&b->mutex);
    return is_new;
}
