#include "tools/dust/host/cluster_keys.h"

#include <fcntl.h>
#include <sodium.h>
#include <stdio.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "tools/dust/common/member_path.h"
#include "vfs/paths/data_dir.h"
#include "vfs/util/typed.h"

#define ROUNDS                                                                                                         \
    "Add a new key as the last line on all members, then move it to the first line on all, and then remove the old "   \
    "one"

int keys_read_again(const char *keyfile, struct keys *out, struct err *e)
{
    struct stat st;

    if (stat(keyfile, &st) == 0 && !S_ISREG(st.st_mode)) {
        return err_set(e, DUST_MISUSE, "%s is not a regular file. Put the keys into one", keyfile);
    }
    return keys_read(keyfile, out, e);
}

/* Accepts the given keys only if they are one round of a rotation away from the member's own. The first key encrypts,
 * so each list must have the other's first. */
static int check_round(const struct keys *own, const struct keys *given, const char *keyfile, struct err *e)
{
    char hint[KEY_HINT_TEXT];

    if (!keys_allow_network(own)) {
        return err_set(e, DUST_REFUSED,
            "the member was started without a key file. To add one, stop all members and start each with it");
    }
    if (!keys_have(given, own->key[0].secret)) {
        return err_set(e, DUST_REFUSED,
            "%s lacks the key %s, with which this member encrypts. " ROUNDS
            ". `dust doctor` says how to replace all keys at once",
            keyfile, key_hint(own, 0, hint));
    }
    if (!keys_have(own, given->key[0].secret)) {
        return err_set(e, DUST_REFUSED, "%s begins with the new key %s, which the other members may not have. " ROUNDS,
            keyfile, key_hint(given, 0, hint));
    }
    return DUST_OK;
}

/* Replaces the keys in the data directory with those of the key file, if they differ and pass check_round(). */
static int store(const char *dir, const char *keyfile, struct err *e)
{
    struct keys given = {.n = 0}, own = {.n = 0};
    int rv = keys_read_again(keyfile, &given, e);

    if (rv == DUST_OK) {
        rv = keys_load(dir, &own, e);
    }
    if (rv == DUST_OK && !keys_equal(&given, &own)) {
        rv = check_round(&own, &given, keyfile, e);
        if (rv == DUST_OK) {
            rv = keys_save(dir, &given, e);
        }
    }
    sodium_memzero(&given, sizeof given);
    sodium_memzero(&own, sizeof own);
    return rv;
}

/* Stores the keys of the key file in the member's data directory, or logs why the old ones stay. */
void cluster_keys_reload(const char *path, const char *keyfile, void (*log)(const char *line))
{
    char real[REAL_PATH_SIZE], dir[REAL_PATH_SIZE + 8], stored[REAL_PATH_SIZE + 16], line[ERR_TEXT_MAX + 64];
    struct err e;
    int fd;

    if (typed_is_blank(keyfile) || !is_member(path)) {
        return;
    }
    data_dir(dir, sizeof dir, real_path(path, real));
    snprintf(stored, sizeof stored, "%s/key", dir);

    /* Several processes of one member may get the signal. The lock lets them go one at a time. */
    fd = open(stored, O_RDONLY | O_CLOEXEC);
    if (fd >= 0) {
        flock(fd, LOCK_EX);
    }
    if (store(dir, keyfile, &e) != DUST_OK) {
        snprintf(line, sizeof line, "error: keeping the old cluster keys: %s", e.text);
        log(line);
    }
    if (fd >= 0) {
        flock(fd, LOCK_UN); /* a child that was forked meanwhile has the descriptor too */
        close(fd);
    }
}
