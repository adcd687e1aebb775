#include "raft/identity/user_key.h"

#include <errno.h>
#include <fcntl.h>
#include <sodium.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "raft/util/smallfile.h"
#include "vfs/paths/placeholder.h"
#include "vfs/util/fd.h"
#include "vfs/util/off_stack.h"
#include "vfs/util/typed.h"

#define OPEN_FLAGS (O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK)

/* ---- the file's place ---- */

const char *config_directory(char out[PATH_MAX])
{
    const char *chosen = getenv(CONFIG_DIRECTORY_VARIABLE), *home = getenv("HOME");

    if (!typed_is_blank(chosen)) {
        snprintf(out, PATH_MAX, "%s", chosen);
    } else if (geteuid() != 0 && !typed_is_blank(home)) {
        snprintf(out, PATH_MAX, "%s/.config/dust", home);
    } else {
        snprintf(out, PATH_MAX, SYSTEM_CONFIG_DIRECTORY);
    }
    return out;
}

static bool has_own_home(void)
{
    const char *home = getenv("HOME");
    struct stat st;

    return home != NULL && home[0] == '/' && stat(home, &st) == 0 && st.st_uid == geteuid();
}

bool user_key_path(char out[PATH_MAX])
{
    size_t n = strlen(config_directory(out));

    if (typed_is_blank(getenv(CONFIG_DIRECTORY_VARIABLE)) && geteuid() != 0 && !has_own_home()) {
        snprintf(out, PATH_MAX, "/tmp/dust-user-key-%u", (unsigned)geteuid());
        return true;
    }
    return (size_t)snprintf(out + n, PATH_MAX - n, "/user-key-%u", (unsigned)geteuid()) < PATH_MAX - n;
}

/* Creates the directories above the file. A failure shows when the file is opened. */
static void make_directories(char *path)
{
    for (char *slash = strchr(path + 1, '/'); slash != NULL; slash = strchr(slash + 1, '/')) {
        *slash = '\0';
        if (access(path, F_OK) != 0 && mkdir(path, 0700) == 0 && strcmp(path, SYSTEM_CONFIG_DIRECTORY) == 0) {
            chmod(path, 0755); /* `dust setup` puts files for the services' users there */
        }
        *slash = '/';
    }
}

/* ---- the file ---- */

static bool is_private(const struct stat *st)
{
    return S_ISREG(st->st_mode) && st->st_uid == geteuid() && (st->st_mode & (S_IRWXG | S_IRWXO)) == 0;
}

/* Writes the key to the file, unless another process has been faster. A failure leaves the file empty. */
static void fill(int fd, const struct keys *fresh)
{
    char text[KEYS_TEXT_MAX];
    size_t n = keys_print(fresh, text);
    struct stat st;

    while (flock(fd, LOCK_EX) != 0 && errno == EINTR) {
    }
    if (fstat(fd, &st) == 0 && st.st_size == 0) {
        bool is_written = fd_write_all(fd, text, n, FD_POSITION) && fsync(fd) == 0;

        if (!is_written) {
            (void)!ftruncate(fd, 0);
        }
    }
    flock(fd, LOCK_UN); /* a child that was forked meanwhile has the descriptor too */
    sodium_memzero(text, sizeof text);
}

static void create_if_missing(char *path, const struct keys *fresh)
{
    struct stat st;
    int fd;

    if (lstat(path, &st) == 0 && st.st_size != 0) {
        return;
    }
    make_directories(path);
    fd = fd_high(open(path, O_WRONLY | O_CREAT | OPEN_FLAGS, 0600));
    if (fd >= 0 && fstat(fd, &st) == 0 && is_private(&st)) {
        fill(fd, fresh);
    }
    fd_close(fd);
}

/* DUST_NOTFOUND: the file could not be created or filled. DUST_REFUSED, DUST_MISUSE: it is not private, or has no key. On failure
 * *out is untouched. */
static int read_private(const char *path, struct keys *out, struct err *e)
{
    char text[KEYS_TEXT_MAX];
    int fd = fd_high(open(path, O_RDONLY | OPEN_FLAGS)), rv;
    struct stat st;
    ssize_t n;

    if (fd < 0) {
        bool is_out_of_reach =
            errno == ENOENT || errno == ENOTDIR || errno == EACCES || errno == EPERM || errno == ELOOP;

        return is_out_of_reach ? DUST_NOTFOUND : err_sys(e, errno, "cannot open %s", smallfile_shown(path));
    }
    n = fd_read_all(fd, text, sizeof text);
    if (n < 0 || fstat(fd, &st) != 0) {
        rv = err_sys(e, errno, "cannot read %s", smallfile_shown(path));
    } else if (!is_private(&st)) {
        rv = err_set(e, DUST_REFUSED, "%s is not a private file of this user", smallfile_shown(path));
    } else {
        rv = n > 0 ? keys_parse(text, (size_t)n, smallfile_shown(path), out, e) : DUST_NOTFOUND;
    }
    close(fd);
    sodium_memzero(text, sizeof text);
    return rv;
}

/* Replaces the random key in *keys with the user's, unless the user can have none. */
static int use_own(struct report *warnings, struct keys *keys, struct err *e)
{
    OFF_STACK(char, path, PATH_MAX);
    struct err why;
    int rv;

    if (!user_key_path(path)) {
        return DUST_OK;
    }
    create_if_missing(path, keys);
    rv = read_private(path, keys, &why);
    if (rv == DUST_REFUSED || rv == DUST_MISUSE) {
        if (warnings != NULL) {
            report_warning(
                warnings, "this member gets a random key, because %s. Delete that file to get a new one", why.text);
        }
        return DUST_OK;
    }
    return rv == DUST_OK || rv == DUST_NOTFOUND ? DUST_OK : err_set(e, rv, "%s", why.text);
}

/* ---- a member's key ---- */

static void derive_for_owner(uid_t owner, struct keys *keys)
{
    uint8_t secret[KEY_BYTES];

    crypto_kdf_derive_from_key(secret, sizeof secret, owner, "dustuser", keys->key[0].secret);
    keys_set_local(keys, secret);
    sodium_memzero(secret, sizeof secret);
}

bool user_key_is_for_other_owner(const char *db_path, uid_t *owner)
{
    OFF_STACK(char, model, DATA_PATH_SIZE);
    struct stat st;

    if (stat(placeholder_model(db_path, model), &st) != 0) {
        return false;
    }
    *owner = st.st_uid;
    return *owner != geteuid();
}

int user_key_for(const char *db_path, struct report *warnings, struct keys *out, struct err *e)
{
    uint8_t secret[KEY_BYTES];
    uid_t owner;
    int rv;

    if (sodium_init() < 0) {
        return err_set(e, DUST_IO, "cannot initialize the random number generator");
    }
    randombytes_buf(secret, sizeof secret);
    keys_set_local(out, secret);
    rv = use_own(warnings, out, e);

    /* Whatever the file has, a member that was given no key stays on loopback. */
    memcpy(secret, out->key[0].secret, sizeof secret);
    keys_set_local(out, secret);
    sodium_memzero(secret, sizeof secret);

    if (user_key_is_for_other_owner(db_path, &owner)) {
        derive_for_owner(owner, out);
    }
    return rv;
}
