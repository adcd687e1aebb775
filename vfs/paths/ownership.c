/* See ownership.h. */
#include "vfs/paths/ownership.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "vfs/paths/data_dir.h"
#include "vfs/paths/data_scope.h"
#include "vfs/paths/feed_files.h"
#include "vfs/paths/patterns.h"
#include "vfs/paths/placeholder.h"
#include "vfs/paths/sync_names.h"
#include "vfs/util/acl.h"
#include "vfs/util/fd.h"
#include "vfs/util/file_rights.h"
#include "vfs/util/off_stack.h"
#include "vfs/util/text_match.h"
#include "vfs/util/tree.h"

/* The database file, which everything is modelled on. */
struct model {
    struct stat st;
    struct acl acl;
    bool has_others; /* the log also has the transactions of added databases */
};

enum kind { KIND_DATA, KIND_DIRECTORY, KIND_SHARED_DIRECTORY, KIND_KEY, KIND_FOR_WRITERS };

static bool read_model(const char *db_path, struct model *m)
{
    char name[DATA_PATH_SIZE];
    const char *file;

    m->has_others = access(data_file(name, sizeof name, db_path, DATA_OTHERS), F_OK) == 0;
    file = placeholder_model(db_path, name);
    if (lstat(file, &m->st) != 0 || !S_ISREG(m->st.st_mode)) {
        return false;
    }
    acl_read(file, m->st.st_mode, &m->acl);
    return true;
}

static enum kind kind_of(const struct model *m, const char *name, mode_t mode)
{
    static const char *const shared[] = {DATA_LOG, DATA_OTHERS, DATA_WRITES};

    if (S_ISDIR(mode)) {
        return m->has_others && IS_AMONG(name, shared) ? KIND_SHARED_DIRECTORY : KIND_DIRECTORY;
    }
    if (S_ISSOCK(mode) || strncmp(name, FEED_FILE, strlen(FEED_FILE)) == 0 ||
        strncmp(name, DATA_STARTED, strlen(DATA_STARTED)) == 0 ||
        strncmp(name, SYNC_FILE_PREFIX, strlen(SYNC_FILE_PREFIX)) == 0) {
        return KIND_FOR_WRITERS;
    }
    return strncmp(name, "key", 3) == 0 ? KIND_KEY : KIND_DATA;
}

/* The rights on a file of this kind for someone who has `on_database` on app.db. */
static unsigned rights(enum kind kind, unsigned on_database)
{
    bool reads = (on_database & R_OK) != 0;
    bool writes = reads && (on_database & W_OK) != 0;

    if (!writes) {
        return !reads ? 0 : kind == KIND_DIRECTORY ? R_OK | X_OK : kind == KIND_DATA ? R_OK : 0;
    }
    /* The key is replaced by a rename, so reading it is enough. */
    return kind == KIND_DIRECTORY || kind == KIND_SHARED_DIRECTORY ? R_OK | W_OK | X_OK
           : kind == KIND_KEY                                      ? R_OK
                                                                   : R_OK | W_OK;
}

static void wanted_acl(const struct model *m, enum kind kind, struct acl *out)
{
    *out = m->acl;
    for (unsigned i = 0; i < out->n; i++) {
        struct acl_entry *entry = &out->entries[i];

        entry->rights = entry->tag == ACL_TAG_OWNER ? rights(kind, R_OK | W_OK) | W_OK : rights(kind, entry->rights);
    }
}

static bool has_wanted_status(const struct model *m, const char *name, const struct stat *st)
{
    struct acl wanted;

    wanted_acl(m, kind_of(m, name, st->st_mode), &wanted);
    return st->st_uid == m->st.st_uid && st->st_gid == m->st.st_gid && acl_is_mode(&wanted) &&
           (st->st_mode & ACCESSPERMS) == acl_narrowest_mode(&wanted);
}

/* The group's bits may be the mask of a list that the database no longer has. Without them, a list has no effect. */
static bool may_have_list(const struct stat *st)
{
    return (st->st_mode & S_IRWXG) != 0;
}

/* Sets the rights of a file that has the owner and the group in `st`. If they are not the model's, the list names those instead. */
static void write_rights(const struct model *m, const char *name, int fd, const struct stat *st)
{
    struct acl wanted;

    wanted_acl(m, kind_of(m, name, st->st_mode), &wanted);
    if (st->st_uid != m->st.st_uid) {
        acl_name_owner(&wanted, m->st.st_uid);
    }
    if (st->st_gid != m->st.st_gid) {
        acl_name_group(&wanted, m->st.st_gid);
    }
    acl_write(FD_LINK(fd), &wanted);
}

/* Gives a file the owner, group and rights that follow from the model. It takes a descriptor, which may be O_PATH, so
 * that the file that was examined is the one that is changed. */
static void update_open_file(const struct model *m, const char *name, int fd)
{
    struct stat st;

    /* A link may lead to a file elsewhere, which root must not give away. */
    if (fstatat(fd, "", &st, AT_EMPTY_PATH) != 0 || S_ISLNK(st.st_mode) || (!S_ISDIR(st.st_mode) && st.st_nlink != 1)) {
        return;
    }
    if (st.st_uid != m->st.st_uid && geteuid() == 0 && fchownat(fd, "", m->st.st_uid, (gid_t)-1, AT_EMPTY_PATH) == 0) {
        st.st_uid = m->st.st_uid;
    }

    /* The rights come before the group, which must not get those of the former group for a moment. */
    write_rights(m, name, fd, &st);
    if (st.st_gid != m->st.st_gid && fchownat(fd, "", (uid_t)-1, m->st.st_gid, AT_EMPTY_PATH) == 0) {
        st.st_gid = m->st.st_gid;
        write_rights(m, name, fd, &st);
    }
}

/* Brings one file up to date, unless it belongs to another user or is the database itself. `name` is relative to `dir`,
 * or is a whole path; `base` is its last component. */
static void update(const struct model *m, int dir, const char *name, const char *base)
{
    struct stat st;
    bool has_status;
    int fd;

    if (fstatat(dir, name, &st, AT_SYMLINK_NOFOLLOW) != 0 || (geteuid() != 0 && st.st_uid != geteuid()) ||
        (st.st_dev == m->st.st_dev && st.st_ino == m->st.st_ino)) {
        return;
    }
    has_status = has_wanted_status(m, base, &st);
    if (has_status && !may_have_list(&st)) {
        return;
    }
    fd = openat(dir, name, O_PATH | O_NOFOLLOW | O_CLOEXEC);
    if (fd >= 0 && (!has_status || acl_exists(FD_LINK(fd)))) {
        update_open_file(m, base, fd);
    }
    fd_close(fd);
}

/* Brings the entries of a directory up to date. Returns the directory, still open, or NULL. */
static DIR *update_entries(const struct model *m, int parent, const char *name)
{
    DIR *dir = tree_open_at(parent, name, O_NOFOLLOW);
    const struct dirent *entry;

    while (dir != NULL && (entry = readdir(dir)) != NULL) {
        bool keeps_owner =
            strstr(entry->d_name, SYNC_MANIFEST_SUFFIX) != NULL || strcmp(entry->d_name, DATA_SETTINGS) == 0;

        if (entry->d_name[0] != '.' && !keeps_owner) { /* those two belong to the user of `dust run` */
            update(m, dirfd(dir), entry->d_name, entry->d_name);
        }
    }
    return dir;
}

/* Brings a data directory, its files and its log up to date. The directory itself comes last: while it is out of date,
 * ownership_follow_directory tries again. */
static void update_all(const struct model *m, const char *path)
{
    DIR *dir = update_entries(m, AT_FDCWD, path);

    if (dir != NULL) {
        DIR *log = update_entries(m, dirfd(dir), DATA_LOG);

        if (log != NULL) {
            closedir(log);
        }
        closedir(dir);
    }
    update(m, AT_FDCWD, path, "");
}

/* Turns X-dust, X-dust/NAME and X-dust/raft/NAME into X. */
static bool to_database_path(char *path)
{
    char *slash = strrchr(path, '/');

    if (cut_suffix(path, DATA_SUFFIX)) {
        return true;
    }
    if (slash == NULL) {
        return false;
    }
    *slash = '\0';
    cut_suffix(path, "/" DATA_LOG);
    return cut_suffix(path, DATA_SUFFIX);
}

void ownership_inherit(const char *path)
{
    const char *slash = strrchr(path, '/');
    OFF_STACK(char, db_path, PATH_SIZE);
    int saved = errno;
    OFF_STACK(struct model, m, 1);

    if (snprintf(db_path, PATH_SIZE, "%s", path) < PATH_SIZE && to_database_path(db_path) && read_model(db_path, m)) {
        update(m, AT_FDCWD, path, slash != NULL ? slash + 1 : path);
    }
    errno = saved;
}

int ownership_open(const char *path, int flags)
{
    int fd = fd_high(open(path, flags, 0600));

    if (fd >= 0 && (flags & O_CREAT) != 0) {
        ownership_inherit(path);
    }
    return fd;
}

void ownership_copy(const char *from, int fd)
{
    int saved = errno;
    struct model m;

    if (read_model(from, &m)) {
        update_open_file(&m, "", fd);
    }
    errno = saved;
}

void ownership_copy_exactly(const char *from, int fd)
{
    struct stat original, copy;

    ownership_copy(from, fd);
    if (lstat(from, &original) == 0 && fstat(fd, &copy) == 0 && copy.st_uid == original.st_uid &&
        copy.st_gid == original.st_gid) {
        OFF_STACK(struct file_rights, rights, 1);

        file_rights_read(from, &original, rights);
        file_rights_set(fd, rights);
    }
}

void ownership_give(const char *from, const char *to)
{
    int saved = errno;
    struct stat st, own;

    if (geteuid() == 0 && stat(from, &st) == 0) {
        bool has_inherited_group = lstat(to, &own) == 0 && own.st_gid != getegid();

        (void)!lchown(to, st.st_uid, has_inherited_group ? (gid_t)-1 : st.st_gid);
    }
    errno = saved;
}

static uint64_t mix(uint64_t hash, uint64_t value)
{
    return (hash ^ value) * 0x100000001b3u; /* as FNV-1a does */
}

/* Changes when the permissions of the database or of its data directory do, or when either is replaced. */
static uint64_t fingerprint(const struct model *m, const struct stat *dir)
{
    const struct stat *both[] = {&m->st, dir};
    uint64_t hash = mix(1, geteuid());

    for (size_t i = 0; i < 2; i++) {
        hash = mix(mix(mix(mix(hash, both[i]->st_ino), both[i]->st_uid), both[i]->st_gid), both[i]->st_mode);
    }
    for (unsigned i = 0; i < m->acl.n; i++) {
        hash = mix(mix(mix(hash, m->acl.entries[i].tag), m->acl.entries[i].id), m->acl.entries[i].rights);
    }
    return hash;
}

static bool look(const char *db_path, struct model *m, char dir[PATH_SIZE], struct stat *st)
{
    return snprintf(dir, PATH_SIZE, "%s" DATA_SUFFIX, db_path) < PATH_SIZE && lstat(dir, st) == 0 &&
           S_ISDIR(st->st_mode) && read_model(db_path, m);
}

void ownership_follow(const char *db_path)
{
    char dir[PATH_SIZE];
    int saved = errno;
    struct model m;
    struct stat st;

    if (look(db_path, &m, dir, &st)) {
        update_all(&m, dir);
    }
    errno = saved;
}

void ownership_follow_change(const char *db_path, struct ownership *seen)
{
    char dir[PATH_SIZE];
    int saved = errno;
    struct model m;
    struct stat st;

    if (look(db_path, &m, dir, &st) && seen->fingerprint != fingerprint(&m, &st)) {
        seen->fingerprint = fingerprint(&m, &st);
        update_all(&m, dir);
    }
    errno = saved;
}

/* Gives the data directory and its files the database's permissions, but only if the directory itself is out of
 * date. */
void ownership_follow_directory(const char *db_path)
{
    /* A directory that needs an access control list never looks up to date, and one try is enough. */
    static _Atomic uint64_t last_tried;
    char dir[PATH_SIZE];
    int saved = errno;
    struct model m;
    struct stat st;

    if (look(db_path, &m, dir, &st) && last_tried != fingerprint(&m, &st) &&
        (!has_wanted_status(&m, "", &st) || (may_have_list(&st) && acl_exists(dir)))) {
        update_all(&m, dir);
        if (lstat(dir, &st) == 0) {
            last_tried = fingerprint(&m, &st);
        }
    }
    errno = saved;
}

/* ---- the mode of the database itself ---- */

/* Returns a descriptor with O_PATH, or -1 unless it is a regular file with one name. */
static int open_to_change(const char *path, struct stat *st)
{
    int fd = fd_high(open(path, O_PATH | O_NOFOLLOW | O_CLOEXEC));

    if (fd >= 0 && (fstat(fd, st) != 0 || !S_ISREG(st->st_mode) || st->st_nlink != 1)) {
        close(fd);
        return -1;
    }
    return fd;
}

static void change_mode(int fd, mode_t mode)
{
    (void)chmod(FD_LINK(fd), mode & ACCESSPERMS);
}

/* The library in `dust run` is loaded before that has set the scope, and a member that joins has no settings yet. */
bool ownership_is_in_store(const char *first)
{
    return getenv(DATA_SCOPE_VARIABLE) != NULL || access(DATA_FILE(first, DATA_SETTINGS), F_OK) == 0;
}

bool ownership_is_per_database(const char *first, const char *path)
{
    const char *name = patterns_file_name(first);

    return strcmp(name, ".member") == 0 && strncmp(path, first, (size_t)(name - first)) == 0 &&
           ownership_is_in_store(first);
}

mode_t ownership_limit_new_file(const char *path, mode_t mask)
{
    OFF_STACK(char, directory, PATH_SIZE);
    int n = snprintf(directory, PATH_SIZE, "%.*s.", (int)(patterns_file_name(path) - path), path);

    return n < PATH_SIZE ? acl_limit_new_file(directory, mask) : S_IRWXU;
}

void ownership_apply_umask(const char *db_path, mode_t mask)
{
    int saved = errno;
    mode_t mode = (S_IRUSR | S_IWUSR | S_IRGRP | S_IROTH) & ownership_limit_new_file(db_path, mask);
    struct stat st;
    int fd = open_to_change(db_path, &st);

    if (fd >= 0 && (st.st_mode & ACCESSPERMS) != mode) {
        change_mode(fd, mode);
        ownership_follow(db_path);
    }
    fd_close(fd);
    errno = saved;
}

void ownership_pass_on(const char *from, const char *db_path)
{
    file_rights_copy(from, db_path, 0);
    ownership_follow(db_path);
}

void ownership_repeat_chown(const struct stat *before, const struct stat *after, const char *db_path)
{
    uid_t user = after->st_uid != before->st_uid ? after->st_uid : (uid_t)-1;
    gid_t group = after->st_gid != before->st_gid ? after->st_gid : (gid_t)-1;
    int saved = errno, fd;
    struct stat st;

    if (user == (uid_t)-1 && group == (gid_t)-1) {
        return;
    }
    fd = open_to_change(db_path, &st);
    if (fd >= 0 && st.st_uid == before->st_uid) {
        (void)!fchownat(fd, "", user, group, AT_EMPTY_PATH);
        ownership_follow(db_path);
    }
    fd_close(fd);
    errno = saved;
}

mode_t ownership_own_umask(void)
{
    int saved = errno;
    char text[256] = "";
    const char *line;

    fd_read_start("/proc/self/status", 0, text, sizeof text - 1);
    errno = saved;
    line = strstr(text, "\nUmask:");
    return line != NULL ? (mode_t)strtoul(line + strlen("\nUmask:"), NULL, 8) : S_IRWXG | S_IRWXO;
}

int ownership_lend_write(const char *path)
{
    int saved = errno, fd = -1;
    struct stat st;

    if (geteuid() != 0 && lstat(path, &st) == 0 && st.st_uid == geteuid() && (st.st_mode & S_IWUSR) == 0) {
        fd = open_to_change(path, &st);
    }
    if (fd >= 0) {
        change_mode(fd, st.st_mode | S_IWUSR);
    }
    errno = saved;
    return fd;
}

void ownership_end_loan(int loan)
{
    int saved = errno;
    struct stat st;

    if (loan >= 0 && fstat(loan, &st) == 0) {
        change_mode(loan, st.st_mode & ~(mode_t)S_IWUSR);
    }
    fd_close(loan);
    errno = saved;
}
