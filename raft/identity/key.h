/* key - the secrets by which members of a cluster know each other, and the files that hold them.
 *
 * A file of keys is text. Empty lines and lines that begin with # count for nothing; each other line is one key,
 *
 *     dust-key-1:<64 hexadecimal digits>
 *
 * and there are one to four. Messages are sealed with the first; one sealed with any of them is opened. So a key is
 * replaced without a pause: the new one is added behind the old one on all members, then put first on all, then the old
 * one is taken out on all (a running member notices new keys: raft/health/key_reload.c).
 *
 * A local key is one that dust has made by itself (user_key.h). It allows only loopback addresses, and gives way to any key that the
 * member is given. Its file has no other key, and begins with a comment by which it stays local wherever it is copied or named.
 *
 * A member keeps its keys in app.db-dust/key, and a local key in app.db-dust/key-local, which counts only without the former.
 * A hint, some digits of a key's hash, tells keys apart without giving them away: it stands in messages, and people are shown it. */
#ifndef DUST_RAFT_KEY_H
#define DUST_RAFT_KEY_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "vfs/util/err.h"
#include "vfs/util/path.h"

#define KEYS_MAX 4
#define KEY_BYTES 32
#define KEY_HINT_BYTES 3
#define KEY_HINT_TEXT (2 * KEY_HINT_BYTES + 1) /* with the NUL */
#define KEY_LINE_MAX 80                        /* bytes of a line that holds a key, with newline and NUL */
#define KEYS_TEXT_MAX 512                      /* bytes of a file that dust writes */

#define KEY_FILE "key"
#define LOCAL_KEY_FILE "key-local"

struct keys {
    unsigned n; /* a member that runs has at least one */
    bool is_local;
    struct {
        uint8_t secret[KEY_BYTES];
        uint8_t hint[KEY_HINT_BYTES];
    } key[KEYS_MAX];
};

/* A new key, as a line. DUST_OK; DUST_IO: no source of random numbers. Any thread. */
int key_make(char line[KEY_LINE_MAX], struct err *e);

/* Read the keys in a text of n bytes that is not trusted. `name` is what messages call it. On failure *out is untouched.
 * DUST_OK; DUST_MISUSE: what is wrong with it, never what it says. Any thread. */
int keys_parse(const char *text, size_t n, const char *name, struct keys *out, struct err *e);

/* Stands for the variable DUST_KEY wherever the path of a key file can. */
#define KEYS_IN_VARIABLE "$DUST_KEY"

/* Returns `keyfile`, or if that is NULL and DUST_KEY is set, KEYS_IN_VARIABLE. */
const char *keys_source(const char *keyfile);

/* Read a file that a person names. As keys_parse; and DUST_NOTFOUND, DUST_IO; DUST_REFUSED: everybody on this host may read
 * it, or others may write it, unless it is on a read-only mount. The file may be in any form that key_text.h describes. */
int keys_read(const char *path, struct keys *out, struct err *e);

/* Writes the text of a file with these keys, and returns its length. */
size_t keys_print(const struct keys *keys, char out[KEYS_TEXT_MAX]);

/* Makes this secret the only key, and a local one. */
void keys_set_local(struct keys *keys, const uint8_t secret[KEY_BYTES]);

/* The file in a state directory that has the member's keys. False: there is none. */
bool keys_find(const char *dir, char out[PATH_SIZE]);

/* Has the member with this state directory only a local key? It needs no right to read the key. */
bool keys_are_local(const char *dir);

/* Read and replace the keys in a state directory; keys_load: n is 0 if there are none. As smallfile_save and keys_read. */
int keys_load(const char *dir, struct keys *out, struct err *e);
int keys_save(const char *dir, const struct keys *keys, struct err *e);

/* May a member with these keys use other addresses than loopback? */
bool keys_allow_network(const struct keys *keys);

/* Are they the same, in the same order? */
bool keys_equal(const struct keys *a, const struct keys *b);
bool keys_have(const struct keys *keys, const uint8_t secret[KEY_BYTES]);

/* The hint of key i as text. */
char *key_hint(const struct keys *keys, unsigned i, char out[KEY_HINT_TEXT]);

#endif
