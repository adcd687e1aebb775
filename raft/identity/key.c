#include "raft/identity/key.h"

#include <errno.h>
#include <sodium.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "raft/identity/key_text.h"
#include "raft/util/smallfile.h"
#include "vfs/util/off_stack.h"
#include "vfs/util/path.h"
#include "vfs/util/text_check.h"
#include "vfs/util/typed.h"

#define PREFIX "dust-key-1:"
#define PREFIX_LEN (sizeof PREFIX - 1)
#define LINE_LEN (PREFIX_LEN + 2 * KEY_BYTES)
#define FILE_MAX 4096

#define COMMENT "# dust: the keys of this member's cluster. The first encrypts outgoing messages; any of them can decrypt.\n"
/* In lower case, as key_text_clean leaves it. */
#define LOCAL_COMMENT "# dust: a local key, for loopback addresses only\n"

_Static_assert(LINE_LEN + 2 <= KEY_LINE_MAX, "a line holds a key");
_Static_assert(sizeof COMMENT + (size_t)KEYS_MAX * KEY_LINE_MAX <= KEYS_TEXT_MAX, "a text holds all keys");

static void print_line(const uint8_t secret[KEY_BYTES], char line[KEY_LINE_MAX])
{
    memcpy(line, PREFIX, PREFIX_LEN);
    sodium_bin2hex(line + PREFIX_LEN, 2 * KEY_BYTES + 1, secret, KEY_BYTES);
    strcpy(line + LINE_LEN, "\n");
}

int key_make(char line[KEY_LINE_MAX], struct err *e)
{
    uint8_t secret[KEY_BYTES];

    if (sodium_init() < 0) {
        return err_set(e, DUST_IO, "cannot initialize the random number generator");
    }
    randombytes_buf(secret, sizeof secret);
    print_line(secret, line);
    sodium_memzero(secret, sizeof secret);
    return DUST_OK;
}

static bool parse_line(const char *line, size_t n, uint8_t secret[KEY_BYTES])
{
    size_t got;

    return n == LINE_LEN && memcmp(line, PREFIX, PREFIX_LEN) == 0 &&
           sodium_hex2bin(secret, KEY_BYTES, line + PREFIX_LEN, 2 * KEY_BYTES, NULL, &got, NULL) == 0 && got == KEY_BYTES;
}

static int add(struct keys *k, const uint8_t secret[KEY_BYTES], const char *name, struct err *e)
{
    uint8_t hash[16];

    if (k->n == KEYS_MAX) {
        return err_set(e, DUST_MISUSE, "%s holds more than %d keys", name, KEYS_MAX);
    }
    memcpy(k->key[k->n].secret, secret, KEY_BYTES);
    crypto_generichash(hash, sizeof hash, secret, KEY_BYTES, (const uint8_t *)"dust key hint", 13);
    memcpy(k->key[k->n].hint, hash, KEY_HINT_BYTES);
    for (unsigned i = 0; i < k->n; i++) {
        if (memcmp(k->key[i].hint, hash, KEY_HINT_BYTES) == 0) {
            return err_set(e, DUST_MISUSE,
                "%s holds the same key twice, or two keys with the same fingerprint: remove or replace one of them",
                name);
        }
    }
    k->n++;
    return DUST_OK;
}

static int refuse_line(const char *line, size_t n, const char *name, unsigned number, struct err *e)
{
    struct text_fault fault;

    if (!text_check(line, n, number, &fault)) {
        return err_set(e, DUST_MISUSE, "%s", text_fault_describe(&fault, name, (char[TEXT_FAULT_SIZE]){0}));
    }
    return err_set(e, DUST_MISUSE, "%s: line %u is not a key (create one with `dust key FILE`)", name, number);
}

int keys_parse(const char *text, size_t n, const char *name, struct keys *out, struct err *e)
{
    struct keys k = {.n = 0};
    uint8_t secret[KEY_BYTES];
    bool says_local = n >= strlen(LOCAL_COMMENT) && memcmp(text, LOCAL_COMMENT, strlen(LOCAL_COMMENT)) == 0;
    int rv = DUST_OK;

    for (unsigned number = 1; n > 0 && rv == DUST_OK; number++) {
        const char *end = memchr(text, '\n', n);
        size_t line = end != NULL ? (size_t)(end - text) : n, next = end != NULL ? line + 1 : n;

        while (line > 0 && (text[line - 1] == '\r' || text[line - 1] == ' ')) {
            line--;
        }
        if (line != 0 && text[0] != '#') {
            rv = parse_line(text, line, secret) ? add(&k, secret, name, e) : refuse_line(text, line, name, number, e);
        }
        text += next;
        n -= next;
    }
    sodium_memzero(secret, sizeof secret);
    if (rv == DUST_OK && k.n == 0) {
        rv = err_set(e, DUST_MISUSE, "%s holds no key (create one with `dust key FILE`)", name);
    }
    if (rv == DUST_OK) {
        k.is_local = says_local && k.n == 1;
        *out = k;
    }
    sodium_memzero(&k, sizeof k);
    return rv;
}

static int read_file(const char *path, struct keys *out, struct err *e)
{
    OFF_STACK(char, text, FILE_MAX + 1);
    size_t n;
    int rv = smallfile_read(path, text, FILE_MAX, &n, e);

    if (rv == DUST_OK) {
        rv = keys_parse(text, key_text_clean(text, n), smallfile_shown(path), out, e);
    }
    sodium_memzero(text, FILE_MAX + 1);
    return rv == DUST_TOOBIG ? DUST_MISUSE : rv;
}

const char *keys_source(const char *keyfile)
{
    return keyfile == NULL && !typed_is_blank(getenv("DUST_KEY")) ? KEYS_IN_VARIABLE : keyfile;
}

static int read_variable(struct keys *out, struct err *e)
{
    OFF_STACK(char, text, FILE_MAX + 1);
    const char *value = getenv("DUST_KEY");
    size_t n = value != NULL ? strlen(value) : 0;
    int rv;

    if (n == 0 || n > FILE_MAX) {
        return err_set(e, DUST_MISUSE, "DUST_KEY is %s: set it to what `dust key` prints", n == 0 ? "empty" : "too long");
    }
    memcpy(text, value, n + 1);
    rv = keys_parse(text, key_text_clean(text, n), "DUST_KEY", out, e);
    sodium_memzero(text, FILE_MAX + 1);
    if (rv != DUST_OK) {
        err_add(e, ". The variable takes the key itself, as `dust key` prints it. DUST_KEYFILE takes a path");
    }
    return rv;
}

/* Container runtimes mount a secret read-only, with mode 0644 or 0444. There the mount limits who sees the file, and
 * chmod is not possible. */
static bool is_on_read_only_mount(const char *path)
{
    struct statvfs fs;

    return statvfs(path, &fs) == 0 && (fs.f_flag & ST_RDONLY) != 0;
}

int keys_read(const char *path, struct keys *out, struct err *e)
{
    char cleaned[PATH_SIZE];
    struct stat st;
    struct err why;
    int rv;

    if (*path == '\0') {
        return err_set(e, DUST_MISUSE, "keyfile: expected a file name");
    }
    if (strcmp(path, KEYS_IN_VARIABLE) == 0) {
        return read_variable(out, e);
    }
    if (stat(path, &st) != 0 && typed_path(path, strlen(path), cleaned)) {
        path = cleaned;
    }
    if (stat(path, &st) == 0 && S_ISDIR(st.st_mode)) {
        return err_set(e, DUST_MISUSE, "keyfile: %s is a directory: name the key file itself", smallfile_shown(path));
    }
    if (stat(path, &st) == 0 && (st.st_mode & (S_IROTH | S_IWOTH | S_IWGRP)) != 0 && !is_on_read_only_mount(path)) {
        return err_set(e, DUST_REFUSED,
            "keyfile: %s is not private: %s. Run chmod 600 %s, and consider replacing the key",
            smallfile_shown(path),
            (st.st_mode & S_IROTH) != 0 ? "every user on this machine can read it" : "other users can modify it",
            smallfile_shown(path));
    }
    rv = read_file(path, out, &why);
    return rv == DUST_OK ? DUST_OK : err_set(e, rv, "keyfile: %s", why.text);
}

size_t keys_print(const struct keys *keys, char out[KEYS_TEXT_MAX])
{
    size_t n = (size_t)(stpcpy(out, keys->is_local ? LOCAL_COMMENT : COMMENT) - out);

    for (unsigned i = 0; i < keys->n; i++) {
        print_line(keys->key[i].secret, out + n);
        n += LINE_LEN + 1;
    }
    return n;
}

void keys_set_local(struct keys *keys, const uint8_t secret[KEY_BYTES])
{
    *keys = (struct keys){.is_local = true};
    add(keys, secret, "", NULL); /* the first cannot fail */
}

static bool has_file(const char *dir, const char *name, char out[PATH_SIZE])
{
    return smallfile_path(out, dir, name, NULL) == DUST_OK && access(out, F_OK) == 0;
}

bool keys_find(const char *dir, char out[PATH_SIZE])
{
    return has_file(dir, KEY_FILE, out) || has_file(dir, LOCAL_KEY_FILE, out);
}

bool keys_are_local(const char *dir)
{
    OFF_STACK(char, path, PATH_SIZE);

    return !has_file(dir, KEY_FILE, path) && has_file(dir, LOCAL_KEY_FILE, path);
}

static int load_file(const char *dir, const char *name, struct keys *out, struct err *e)
{
    char path[PATH_SIZE];
    int rv = smallfile_path(path, dir, name, e);

    return rv == DUST_OK ? read_file(path, out, e) : rv;
}

int keys_load(const char *dir, struct keys *out, struct err *e)
{
    int rv = load_file(dir, KEY_FILE, out, e);

    if (rv == DUST_NOTFOUND) {
        rv = load_file(dir, LOCAL_KEY_FILE, out, e);
    }
    if (rv == DUST_NOTFOUND) {
        *out = (struct keys){.n = 0};
        return DUST_OK;
    }
    return rv;
}

/* Lets the local key count. */
static int remove_given(const char *dir, struct err *e)
{
    OFF_STACK(char, path, PATH_SIZE);
    int rv = smallfile_path(path, dir, KEY_FILE, e);

    if (rv != DUST_OK) {
        return rv;
    }
    if (access(path, F_OK) != 0 && errno == ENOENT) {
        return DUST_OK;
    }
    if (unlink(path) != 0) {
        return err_sys(e, errno, "cannot remove %s", smallfile_shown(path));
    }
    return folder_flush(dir, e);
}

int keys_save(const char *dir, const struct keys *keys, struct err *e)
{
    char text[KEYS_TEXT_MAX];
    size_t n = keys_print(keys, text);
    int rv = smallfile_save(dir, keys->is_local ? LOCAL_KEY_FILE : KEY_FILE, text, n, e);

    sodium_memzero(text, sizeof text);
    return rv == DUST_OK && keys->is_local ? remove_given(dir, e) : rv;
}

bool keys_allow_network(const struct keys *keys)
{
    return keys->n != 0 && !keys->is_local;
}

bool keys_equal(const struct keys *a, const struct keys *b)
{
    bool same = a->n == b->n;

    for (unsigned i = 0; same && i < a->n; i++) {
        same = sodium_memcmp(a->key[i].secret, b->key[i].secret, KEY_BYTES) == 0;
    }
    return same;
}

char *key_hint(const struct keys *keys, unsigned i, char out[KEY_HINT_TEXT])
{
    return sodium_bin2hex(out, KEY_HINT_TEXT, keys->key[i].hint, KEY_HINT_BYTES);
}

bool keys_have(const struct keys *keys, const uint8_t secret[KEY_BYTES])
{
    for (unsigned i = 0; i < keys->n; i++) {
        if (sodium_memcmp(keys->key[i].secret, secret, KEY_BYTES) == 0) {
            return true;
        }
    }
    return false;
}
