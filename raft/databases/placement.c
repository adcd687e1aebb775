/* Invariants
 *   - A file is overwritten or renamed only if it has this database's label and a header marker, or holds nothing.
 *   - No symbolic link below the root is followed.
 *   - While a pause has handed the paths out, a database only leaves its own path, and nothing else there is touched.
 *   - The label is written first and removed last, so an interrupted step is found and repeated.
 *   - Before a database's files leave their name, that is recorded (vacated.h).
 *
 * Failure cases
 *   - A stand-in's data directory has moved into place, and its file has not: the next open moves that too.
 *   - A power loss leaves the file that has moved with both names: the stand-in's is removed.
 *   - A power loss leaves the first, unfinished journal of a new database, but not its empty file: that is created again.
 *   - The process ends while it makes a file plain that it has set aside: the journal shows that, and it is done again.
 *   - The label is of an earlier database of this name, which was dropped while the member was away: it is set aside.
 *   - The label is of a later one, because the log is being applied again: the open fails until the drop has come.
 *   - A renamed database's file is parked, and its data directory is not: that is still found by its label.
 *   - It is on another file system than the stand-in's path: it moves straight to its new name.
 *   - It cannot be renamed at all: it is copied, because the member can neither install a snapshot nor compact its log
 *     without it. If the original cannot be removed either, that stays. A stand-in is copied into place likewise.
 *   - The process ends between such a copy and the removal: of two equal files, the stand-in is removed.
 *   - Another member with the same root has taken the path: this one keeps a stand-in.
 *   - Another member's import has won: the file that was marked for this one's becomes a plain one again.
 */
#include "raft/databases/placement.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "raft/core/rights_table.h"
#include "raft/databases/file_copy.h"
#include "raft/databases/vacated.h"
#include "raft/identity/root.h"
#include "raft/util/smallfile.h"
#include "vfs/disk/checkpoint.h"
#include "vfs/disk/unmark.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/data_scope.h"
#include "vfs/paths/former_databases.h"
#include "vfs/paths/hand_out_mark.h"
#include "vfs/paths/open_sign.h"
#include "vfs/paths/ownership.h"
#include "vfs/paths/pack_files.h"
#include "vfs/paths/patterns.h"
#include "vfs/paths/placeholder.h"
#include "vfs/paths/sync_names.h"
#include "vfs/util/file_rights.h"
#include "vfs/util/off_stack.h"
#include "vfs/util/tree.h"

#define OWN_PATH_SIZE (PATH_SIZE + 32)
#define LONG_PATH_SIZE (OWN_PATH_SIZE + 64)
#define SET_ASIDE_NUMBER_LIMIT 100U /* on the N in NAME-dropped-ID.N */

/* What the data directory of an added database can have. The label is last. */
static const char *const own_names[] = {"/" DATA_OPENS, "/" DATA_ORIGINAL_HEADER, "/" DATA_ROLLBACK_MODE, "/socket",
    "/pages", "/pages.new", "/" DATA_INCOMING, "/scratch", "/sums", "/sums-next", "/" DATA_HOST, "/" DATA_LABEL ".new",
    "/" DATA_LABEL};
#define N_OWN_NAMES (sizeof own_names / sizeof own_names[0])

struct paths {
    struct root root;
    char own[OWN_PATH_SIZE], stand_in[OWN_PATH_SIZE];
};

enum owner {
    OWNER_NONE,    /* there is no data directory, or only the rest of one */
    OWNER_THIS,    /* this database */
    OWNER_EARLIER, /* another one of this cluster, which has had the name before */
    OWNER_LATER,   /* … or may have got it afterwards */
    OWNER_GONE,    /* a cluster that this member's first database does not belong to any more */
    OWNER_OTHER,   /* a member of its own, or something unknown */
};

/* Writes the path and the suffix to `out`, and returns that. The result ends with two NULs. */
static const char *suffixed(const char *path, const char *suffix, char out[LONG_PATH_SIZE])
{
    int len = snprintf(out, LONG_PATH_SIZE - 1, "%s%s", path, suffix);

    out[len < LONG_PATH_SIZE - 2 ? len + 1 : LONG_PATH_SIZE - 1] = '\0';
    return out;
}

/* Is there anything at this path with this suffix? If that cannot be told, it counts as there. */
static bool exists(const char *path, const char *suffix)
{
    char name[LONG_PATH_SIZE];
    struct stat st;

    return lstat(suffixed(path, suffix, name), &st) == 0 || (errno != ENOENT && errno != ENOTDIR);
}

int placement_flush_parent(const char *path, struct err *e)
{
    char dir[LONG_PATH_SIZE];

    snprintf(dir, sizeof dir, "%.*s", (int)(patterns_file_name(path) - path), path);
    dir[strlen(dir) > 1 ? strlen(dir) - 1 : 1] = '\0';
    return folder_flush(dir, e);
}

/* Works out the root, the database's own path and its stand-in's path. */
static int find_paths(const struct placement *p, struct paths *out, struct err *e)
{
    int rv = root_load(p->first->path, &out->root, e);

    memset(out->own, 0, sizeof out->own);
    memset(out->stand_in, 0, sizeof out->stand_in);
    if (snprintf(out->own, sizeof out->own, "%s/%s", out->root.dir, p->listing.name) >= PATH_SIZE - 64 ||
        snprintf(out->stand_in, sizeof out->stand_in, "%s/" DATA_OTHERS "/%llu", p->first->dir,
            (unsigned long long)p->listing.id) >= PATH_SIZE - 64 ||
        strlen(out->root.first) > DATABASE_NAME_MAX) {
        return err_set(e, DUST_TOOBIG, "the path of the database %s is too long: move the member to a shorter one",
            p->listing.name);
    }
    return rv;
}

/* ---- looking ---- */

/* Is every directory between the root and the file a real one of the user's, or missing? */
static bool has_no_links(const struct paths *paths)
{
    char part[OWN_PATH_SIZE];
    struct stat st;

    for (const char *at = paths->own + strlen(paths->root.dir) + 1; (at = strchr(at, '/')) != NULL; at++) {
        snprintf(part, sizeof part, "%.*s", (int)(at - paths->own), paths->own);
        if (lstat(part, &st) == 0 && !S_ISDIR(st.st_mode)) {
            return false;
        }
    }
    return !path_is_in_state(paths->own) && (lstat(paths->own, &st) != 0 || S_ISREG(st.st_mode));
}

/* Does the directory hold anything that an added database's data directory would not? It is a member's own data
 * directory then, or a directory of the user's. */
static bool has_other_files(const char *dir)
{
    bool has_any = false;

    for (struct dir_reader d = {.stream = opendir(dir)}; dir_read(&d, !has_any);) {
        has_any = true;
        for (size_t i = 0; i < N_OWN_NAMES; i++) {
            has_any = has_any && strcmp(d.name, own_names[i] + 1) != 0;
        }
    }
    return has_any;
}

/* Does the label belong to another member that still exists? Several members may have their first databases in one
 * directory. */
static bool is_neighbours(const struct paths *paths, const struct label *label)
{
    char first[OWN_PATH_SIZE + DATABASE_NAME_MAX];

    snprintf(first, sizeof first, "%s/%s", paths->root.dir, label->first);
    return strcmp(label->first, paths->root.first) != 0 && strlen(first) < OWN_PATH_SIZE &&
           exists(first, DATA_SUFFIX "/" DATA_MEMBER);
}

/* Reads the label beside `path` into *label, and tells from it whose that path is. */
static int find_owner(const struct placement *p, const struct paths *paths, const char *path, struct label *label,
    enum owner *out, struct err *e)
{
    char dir[LONG_PATH_SIZE];
    struct stat st;
    int rv;

    *out = OWNER_OTHER;
    if (lstat(suffixed(path, DATA_SUFFIX, dir), &st) == 0 && !S_ISDIR(st.st_mode)) {
        return DUST_OK;
    }
    rv = label_load(dir, label, e);
    if (rv == DUST_NOTFOUND || rv == DUST_CORRUPT) { /* the file's own version then tells whose it is */
        *out = has_other_files(dir) ? OWNER_OTHER : OWNER_NONE;
        return DUST_OK;
    }

    /* Ids grow with the log, so a lower one is an earlier database's. After renames, so is any that the catalog has
     * seen. */
    if (rv == DUST_OK && strcmp(label->name, p->listing.name) == 0 && !is_neighbours(paths, label)) {
        bool is_earlier = !p->is_dropped && (label->id < p->listing.id || label->id <= p->known_until);

        *out = !vid_equal(&label->cluster, &p->cluster) ? OWNER_GONE
               : label->id == p->listing.id             ? OWNER_THIS
               : is_earlier                             ? OWNER_EARLIER
                                                        : OWNER_LATER;
    }
    return rv;
}

static bool has_wal(const char *path)
{
    char wal[LONG_PATH_SIZE];
    struct stat st;

    return stat(suffixed(path, "-wal", wal), &st) == 0 && st.st_size != 0;
}

bool placement_is_free(sqlite3_vfs *base, const char *path)
{
    struct file_facts file = unmark_inspect(base, path);

    return (file.kind == FILE_MISSING || file.kind == FILE_EMPTY || (file.kind == FILE_PLAIN && file.is_blank)) &&
           !has_wal(path);
}

bool placement_is_empty(const struct placement *p)
{
    return unmark_inspect(p->first->base, p->path).kind == FILE_EMPTY && !exists(p->path, "-journal") &&
           !exists(p->path, "-wal");
}

static bool is_handed_out(const struct placement *p)
{
    return !is_file_store(p->listing.name) && hand_out_is_marked(p->first->path);
}

/* ---- removing ---- */

static int note_vacated(const struct placement *p, uint64_t id, struct err *e)
{
    return is_file_store(p->listing.name) ? DUST_OK : vacated_note(p->first->path, id, e);
}

/* Removes the first `count` of own_names from the data directory. */
static int remove_own_files(const char *dir, size_t count, struct err *e)
{
    OFF_STACK(char, name, LONG_PATH_SIZE);

    for (size_t i = 0; i < count; i++) {
        if (unlink(suffixed(dir, own_names[i], name)) != 0 && errno != ENOENT) {
            return err_sys(e, errno, "cannot remove %s", name);
        }
    }
    return DUST_OK;
}

/* Removes the data directory of the database at this path, durably. */
static int remove_directory(const char *path, struct err *e)
{
    OFF_STACK(char, dir, LONG_PATH_SIZE);
    int rv;

    if (!exists(path, DATA_SUFFIX)) {
        return DUST_OK;
    }
    rv = remove_own_files(suffixed(path, DATA_SUFFIX, dir), N_OWN_NAMES, e);
    if (rv != DUST_OK) {
        return rv;
    }
    return rmdir(dir) == 0 ? placement_flush_parent(path, e) : folder_flush(dir, e); /* somebody else's files stay */
}

static bool has_both_names(const struct paths *paths)
{
    struct stat own, stand_in;

    return lstat(paths->stand_in, &stand_in) == 0 && lstat(paths->own, &own) == 0 && own.st_dev == stand_in.st_dev &&
           own.st_ino == stand_in.st_ino;
}

static bool has_checksums_of(const char *path, const struct vid *version)
{
    OFF_STACK(char, dir, LONG_PATH_SIZE);
    struct vid summed;

    return sums_stored_version(suffixed(path, DATA_SUFFIX, dir), &summed) && vid_equal(&summed, version);
}

/* Is the file at the database's own path a finished copy of the stand-in? An older backup can equal a stand-in that is
 * catching up, but it does not have the version of the checksums. */
static bool has_been_copied(const struct placement *p, const struct paths *paths)
{
    struct file_facts file = unmark_inspect(p->first->base, paths->stand_in);

    return file.kind == FILE_MARKED && !exists(paths->own, "-journal") && has_checksums_of(paths->own, &file.id) &&
           file_copy_is_equal(paths->own, paths->stand_in);
}

static int remove_file(const char *path, struct err *e)
{
    return unlink(path) == 0 ? placement_flush_parent(path, e) : err_sys(e, errno, "cannot remove %s", path);
}

/* Removes the stand-in. Its file goes last, because that is what end_move looks for. */
static int remove_stand_in(const struct paths *paths, struct err *e)
{
    int rv = remove_directory(paths->stand_in, e);

    return rv == DUST_OK ? remove_file(paths->stand_in, e) : rv;
}

/* Ends a move that has left the file in both places. */
static int end_move(const struct placement *p, const struct paths *paths, struct err *e)
{
    if (has_both_names(paths)) {
        return remove_file(paths->stand_in, e);
    }
    return has_been_copied(p, paths) ? remove_stand_in(paths, e) : DUST_OK;
}

static int empty_file(const char *path, struct err *e)
{
    struct stat st;

    return stat(path, &st) != 0 || st.st_size == 0 || truncate(path, 0) == 0
               ? DUST_OK
               : err_sys(e, errno, "cannot empty %s", path);
}

/* Undoes an import that has not become the database's first version. */
static int give_back(const struct placement *p, const char *path, struct err *e)
{
    int rv = exists(path, "") ? checkpoint_recover(p->first->base, path, e) : DUST_OK;
    struct file_facts file = unmark_inspect(p->first->base, path);

    if (rv == DUST_OK && (file.kind == FILE_EMPTY || (file.kind == FILE_MARKED && file.is_blank))) {
        rv = unmark_empty(p->first->base, path, e); /* else a power loss brings the marker back, without its label */
    } else if (rv == DUST_OK && file.kind == FILE_MARKED) {
        rv = unmark_former(p->first->base, path, e);
    }
    return rv == DUST_OK ? remove_directory(path, e) : rv;
}

/* Was the file marked for an import that did not become the database's first version? */
static bool has_lost_import(const struct placement *p, const struct label *label)
{
    return !vid_none(&label->imported) && !vid_equal(&label->imported, &p->listing.born);
}

/* Has the file never been the database? A member that gets the drop by a snapshot may not know that it had content. */
static bool was_never_the_database(const struct placement *p, const char *path)
{
    struct file_facts file = unmark_inspect(p->first->base, path);

    return vid_none(&p->listing.born) ? file.kind != FILE_MARKED || vid_equal(&file.id, &p->label.imported)
                                      : has_lost_import(p, &p->label);
}

/* Renames a dropped database's file at `path` to one that begins with `stem`, makes it plain, and removes its data
 * directory. An empty file is deleted instead. */
static int set_aside(const struct placement *p, const char *path, const char *stem, uint64_t id, struct err *e)
{
    OFF_STACK(char, aside, LONG_PATH_SIZE);
    char suffix[64];
    int rv = exists(path, "") ? checkpoint_recover(p->first->base, path, e) : DUST_OK;
    enum file_kind kind = unmark_inspect(p->first->base, path).kind;

    snprintf(suffix, sizeof suffix, DROPPED_SUFFIX "%llu", (unsigned long long)id);
    if (rv == DUST_OK && (kind == FILE_MARKED || kind == FILE_OTHER)) {
        /* An earlier file may have this name, so look for a free one. */
        for (unsigned i = 2; exists(stem, suffix) && i < SET_ASIDE_NUMBER_LIMIT; i++) {
            snprintf(suffix, sizeof suffix, DROPPED_SUFFIX "%llu.%u", (unsigned long long)id, i);
        }
        suffixed(stem, suffix, aside);
        if (!is_file_store(stem) && path_records_are_complete(p->first->path)) {
            path_record_copy(p->first->path, aside);
        }
        rv = rename(path, aside) == 0 ? placement_flush_parent(aside, e) : err_sys(e, errno, "cannot rename %s", path);
    } else if (rv == DUST_OK && kind == FILE_EMPTY) {
        unlink(path);
    }

    /* This is done even if nothing was renamed, to finish an attempt that was interrupted after the rename. */
    suffixed(stem, suffix, aside);
    if (rv == DUST_OK && (unmark_inspect(p->first->base, aside).kind == FILE_MARKED || exists(aside, "-journal"))) {
        (void)unmark_former(p->first->base, aside, NULL); /* on a full disk it stays a read-only copy */
    }
    return rv == DUST_OK ? remove_directory(path, e) : rv;
}

/* As set_aside, but with --data the file is left for `dust run` to collect (vfs/paths/former_databases.h). It is made
 * plain under a name that a second attempt finds again. */
static int set_dropped_aside(const struct placement *p, const char *path, const char *stem, uint64_t id, struct err *e)
{
    OFF_STACK(char, moved, DATA_PATH_SIZE);
    OFF_STACK(char, complete, DATA_PATH_SIZE);
    int rv;

    /* `dust run` sets the scope after it has loaded this library, so data_scope_is_set does not know of it. */
    if (getenv(DATA_SCOPE_VARIABLE) == NULL || is_file_store(p->listing.name)) {
        return set_aside(p, path, stem, id, e);
    }
    data_file(moved, DATA_PATH_SIZE, p->first->path, DATA_OTHERS "/dropped-%" PRIu64, id);
    rv = exists(path, "") ? checkpoint_recover(p->first->base, path, e) : DUST_OK;
    if (rv == DUST_OK && unmark_inspect(p->first->base, path).kind == FILE_MARKED && rename(path, moved) == 0) {
        rv = placement_flush_parent(moved, e);
        rv = rv == DUST_OK ? placement_flush_parent(path, e) : rv;
    }
    if (rv == DUST_OK && exists(moved, "")) {
        (void)unmark_former(p->first->base, moved, NULL); /* on a full disk it stays a read-only copy */
        rename(moved, former_database_path(p->first->path, p->listing.name, id, complete));
        rv = placement_flush_parent(moved, e);
    }

    /* A file on another file system is still there, and so is the state directory. */
    return rv == DUST_OK ? set_aside(p, path, stem, id, e) : rv;
}

static int make_plain(const struct placement *p, const char *path, struct err *e)
{
    int rv =
        unmark_inspect(p->first->base, path).kind == FILE_MARKED ? unmark_former(p->first->base, path, e) : DUST_OK;

    return rv == DUST_OK ? remove_directory(path, e) : rv;
}

/* Ends dust's use of a database's files. The file becomes a plain one, under a new name unless `keeps_name` is
 * set, and the data directory is removed. */
int placement_remove(struct placement *p, bool keeps_name, struct err *e)
{
    enum owner owner = OWNER_OTHER;
    OFF_STACK(struct paths, paths, 1);
    int rv = find_paths(p, paths, e);

    if (rv == DUST_OK) {
        rv = note_vacated(p, p->listing.id, e);
    }
    if (rv == DUST_OK && has_no_links(paths) && !is_handed_out(p)) {
        rv = find_owner(p, paths, paths->own, &p->label, &owner, e);
    }

    /* An interrupted move may have left the file in both places. End it first, so that only one copy is dealt with. */
    if (rv == DUST_OK && owner == OWNER_THIS) {
        rv = end_move(p, paths, e);
    }

    /* A stand-in is set aside next to the first database, where the user can find it. */
    if (rv == DUST_OK && (exists(paths->stand_in, "") || exists(paths->stand_in, DATA_SUFFIX))) {
        rv = owner == OWNER_THIS ? remove_directory(paths->own, e) : DUST_OK; /* the file there is another one */
        if (rv == DUST_OK && !keeps_name) {
            return set_dropped_aside(p, paths->stand_in, p->first->path, p->listing.id, e);
        }
        return rv == DUST_OK ? set_aside(p, paths->stand_in, p->first->path, p->listing.id, e) : rv;
    }
    if (rv != DUST_OK || owner != OWNER_THIS) {
        return rv;
    }

    /* An import may have been interrupted while it marked the file. Play its journal back before reading the header. */
    if (vid_none(&p->listing.born) && exists(paths->own, "")) {
        rv = checkpoint_recover(p->first->base, paths->own, e);
        if (rv != DUST_OK) {
            return rv;
        }
    }

    /* The file of an import that did not commit is still the user's own, so it keeps its name. */
    if (was_never_the_database(p, paths->own)) {
        return give_back(p, paths->own, e);
    }
    if (keeps_name) {
        return make_plain(p, paths->own, e);
    }
    rv = set_dropped_aside(p, paths->own, paths->own, p->listing.id, e);
    if (is_file_pack(paths->own)) {
        pack_files_delete_dropped(paths->own);
    }
    return rv;
}

/* ---- creating ---- */

/* Creates the missing directories between the root and the file. They get the rights of the root, and the file's own
 * rights make up for a private directory on another member (core/database_rights.c). */
static int make_parents(const struct paths *paths, struct err *e)
{
    const char *name = paths->own + strlen(paths->root.dir) + 1;
    const char *top = paths->root.dir[0] != '\0' ? paths->root.dir : "/";
    OFF_STACK(char, first, 2 * PATH_SIZE);
    char part[OWN_PATH_SIZE];
    struct stat root;
    int rv = DUST_OK;

    snprintf(first, 2 * PATH_SIZE, "%s/%s", paths->root.dir, paths->root.first);
    for (const char *at = name; rv == DUST_OK && (at = strchr(at, '/')) != NULL; at++) {
        snprintf(part, sizeof part, "%.*s", (int)(at - paths->own), paths->own);
        if (mkdir(part, 0700) != 0) {
            rv = errno == EEXIST ? DUST_OK : err_sys(e, errno, "cannot create %s", part);
            continue;
        }

        /* With --data, the directory's own rights come with the files. */
        if (!ownership_is_per_database(first, paths->own)) {
            file_rights_copy(top, part, 0);
        } else if (stat(top, &root) == 0) {
            (void)!lchown(part, root.st_uid, root.st_gid);
        }
        rv = placement_flush_parent(part, e);
    }
    return rv;
}

int placement_make_room(const char *root, const char *name, struct err *e)
{
    OFF_STACK(struct paths, paths, 1);

    snprintf(paths->root.dir, sizeof paths->root.dir, "%s", root);
    snprintf(paths->own, sizeof paths->own, "%s/%s", root, name);
    return has_no_links(paths)
               ? make_parents(paths, e)
               : err_set(e, DUST_REFUSED,
                     "the cluster's first database belongs at %s, but that path has a symbolic link", paths->own);
}

/* Creates an empty file at p->path, with the owner of the first database, unless a file is there. */
static int make_file(const struct placement *p, struct err *e)
{
    char journal[LONG_PATH_SIZE];
    bool stays_private = is_file_store(p->path) || ownership_is_per_database(p->first->path, p->path);
    int fd;

    if (!stays_private && p->node != NULL && !exists(p->path, "")) {
        stays_private = rights_table_expect_file(p->node, p->listing.id);
    }
    fd = open(p->path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC | O_NOFOLLOW, 0600);
    if (fd < 0) {
        return errno == EEXIST ? DUST_OK : err_sys(e, errno, "cannot create %s", p->path);
    }

    /* A store has files that are more private than the databases. A database may get rights of its own afterwards. */
    if (stays_private) {
        ownership_give(placeholder_model(p->first->path, (char[DATA_PATH_SIZE]){0}), p->path);
    } else {
        ownership_copy(p->first->path, fd);
    }
    close(fd);
    unlink(suffixed(p->path, "-journal", journal)); /* of a file that was deleted */
    return DUST_OK;
}

/* Creates the data directory, and writes the label: a new one, or p->label with the first database's present name. */
static int make_label(struct placement *p, const struct paths *paths, bool is_new, struct err *e)
{
    OFF_STACK(char, dir, LONG_PATH_SIZE);
    struct label found;
    int fd, rv;

    if (mkdir(suffixed(p->path, DATA_SUFFIX, dir), 0700) != 0 && errno != EEXIST) {
        return err_sys(e, errno, "cannot create %s", dir);
    }
    if (is_new) {
        p->label = (struct label){.cluster = p->cluster, .id = p->listing.id};
        snprintf(p->label.name, sizeof p->label.name, "%s", p->listing.name);
    }
    snprintf(p->label.first, sizeof p->label.first, "%.*s", DATABASE_NAME_MAX, paths->root.first);

    /* Another member with the same root may want this path too. The lock makes the check and the write one step. */
    fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    (void)flock(fd, LOCK_EX);
    rv = label_load(dir, &found, NULL) == DUST_OK && is_neighbours(paths, &found)
             ? err_set(e, DUST_AGAIN, "another member has just taken %s", p->path)
             : label_save(dir, &p->label, e);
    (void)flock(fd, LOCK_UN); /* a child that was forked meanwhile has the descriptor too */
    close(fd);
    return rv;
}

/* Creates what is missing at p->path. An empty file need not survive a power loss, and the checkpoint that writes to it
 * flushes the directory first. */
static int complete(struct placement *p, const struct paths *paths, bool has_label, struct err *e)
{
    bool is_current = has_label && strcmp(p->label.first, paths->root.first) == 0; /* that may have been renamed */
    int rv;

    if (is_current && exists(p->path, "")) {
        return DUST_OK;
    }
    rv = p->is_stand_in ? DUST_OK : make_parents(paths, e);
    if (rv == DUST_OK && !is_current) {
        rv = make_label(p, paths, !has_label, e);
    }
    if (rv == DUST_OK) {
        rv = make_file(p, e);
    }
    return rv == DUST_OK && (p->is_stand_in || !placement_is_empty(p)) ? placement_flush_parent(p->path, e) : rv;
}

/* ---- copying ---- */

/* Copies the label and the checksums, and then the file. */
static int copy_database(const char *from, const char *to, struct err *e)
{
    static const char *const parts[] = {DATA_SUFFIX "/" DATA_LABEL, DATA_SUFFIX "/" DATA_SUMS, DATA_SUFFIX "/sums-next",
        DATA_SUFFIX "/" DATA_ROLLBACK_MODE, DATA_SUFFIX "/" DATA_ORIGINAL_HEADER};
    OFF_STACK(char, source, LONG_PATH_SIZE);
    OFF_STACK(char, target, LONG_PATH_SIZE);
    OFF_STACK(char, spare, LONG_PATH_SIZE);
    int rv = DUST_OK;

    if (mkdir(suffixed(to, DATA_SUFFIX, target), 0700) != 0 && errno != EEXIST) {
        return err_sys(e, errno, "cannot create %s", target);
    }
    suffixed(to, DATA_SUFFIX "/" DATA_INCOMING, spare);
    for (size_t i = 0; rv == DUST_OK && i < sizeof parts / sizeof parts[0]; i++) {
        if (exists(from, parts[i])) {
            rv = file_copy(suffixed(from, parts[i], source), spare, suffixed(to, parts[i], target), e);
        }
    }

    /* The label has to be durable before the file appears, or a crash could leave a marked file without one. */
    if (rv == DUST_OK) {
        rv = placement_flush_parent(spare, e);
    }
    if (rv == DUST_OK) {
        rv = placement_flush_parent(to, e);
    }
    if (rv != DUST_OK || !exists(from, "")) {
        return rv;
    }

    /* SQLite would play a former file's journal back into this one. */
    unlink(suffixed(to, "-journal", target));
    rv = file_copy(from, spare, to, e);
    return rv == DUST_OK ? placement_flush_parent(to, e) : rv;
}

static int copy_in(const struct paths *paths, struct err *e)
{
    int rv = copy_database(paths->stand_in, paths->own, e);

    return rv == DUST_OK ? remove_stand_in(paths, e) : rv;
}

/* ---- opening ---- */

/* Finds out whose the database's own path is. */
static int find_own_path(struct placement *p, struct paths *paths, enum owner *owner, struct err *e)
{
    int rv = root_fix(p->first->path, e);

    *owner = OWNER_OTHER;
    if (rv == DUST_OK) {
        rv = find_paths(p, paths, e);
    }
    if (rv == DUST_OK && has_no_links(paths)) {
        rv = find_owner(p, paths, paths->own, &p->label, owner, e);
    }
    memcpy(p->path, paths->own, sizeof p->path);
    memcpy(p->own_path, paths->own, sizeof p->own_path);
    p->is_stand_in = false;

    /* This database has its stand-in, so it need not wait for the path. */
    if (rv == DUST_OK && *owner == OWNER_LATER && exists(paths->stand_in, "")) {
        *owner = OWNER_OTHER;
    }
    if (rv == DUST_OK && *owner == OWNER_LATER) {
        return err_set(
            e, DUST_AGAIN, "%s has been dropped and created again, and this member is still catching up", paths->own);
    }
    return rv;
}

/* Removes what an earlier database of that name has left there. */
static int clear_own_path(const struct placement *p, enum owner *owner, struct err *e)
{
    int rv;

    if (*owner != OWNER_EARLIER) {
        return DUST_OK;
    }
    rv = note_vacated(p, p->label.id, e);
    if (rv != DUST_OK) {
        return rv;
    }
    *owner = OWNER_NONE;
    return set_dropped_aside(p, p->path, p->path, p->label.id, e);
}

/* Moves the stand-in to the database's own path, which is free. It is copied if that is on another file system. */
static int move_in(struct placement *p, const struct paths *paths, struct err *e)
{
    OFF_STACK(char, from, LONG_PATH_SIZE);
    OFF_STACK(char, to, LONG_PATH_SIZE);
    int rv = make_parents(paths, e);

    /* The journal does not move along, so play it back first. */
    if (rv == DUST_OK && exists(paths->stand_in, "")) {
        rv = checkpoint_recover(p->first->base, paths->stand_in, e);
    }

    /* The data directory moves first, so that the file never arrives without its label. */
    if (rv == DUST_OK && exists(paths->stand_in, DATA_SUFFIX)) {
        rv = remove_directory(paths->own, e);
        if (rv == DUST_OK &&
            rename(suffixed(paths->stand_in, DATA_SUFFIX, from), suffixed(paths->own, DATA_SUFFIX, to)) != 0) {
            return errno == EXDEV ? copy_in(paths, e) : err_sys(e, errno, "cannot move %s to %s", from, to);
        }
        if (rv == DUST_OK) {
            rv = placement_flush_parent(paths->own, e);
        }
    }

    /* SQLite would play a former file's journal back into this one. */
    unlink(suffixed(paths->own, "-journal", to));
    if (rv == DUST_OK && rename(paths->stand_in, paths->own) != 0 && errno != ENOENT) {
        return errno == EXDEV ? copy_in(paths, e)
                              : err_sys(e, errno, "cannot move %s to %s", paths->stand_in, paths->own);
    }
    if (rv == DUST_OK) {
        rv = placement_flush_parent(paths->own, e);
    }
    return rv == DUST_OK ? placement_flush_parent(paths->stand_in, e) : rv;
}

/* Is the file at its own path this database's, as far as its header tells? */
static bool is_own_file(const struct placement *p, enum owner owner)
{
    struct file_facts file = unmark_inspect(p->first->base, p->path);

    if (owner == OWNER_THIS) {
        return file.kind == FILE_MARKED || (file.kind != FILE_MISSING && exists(p->path, "-journal"));
    }

    /* Without a label, only a version that this database is known to have had identifies the file. */
    if (owner != OWNER_NONE || file.kind != FILE_MARKED) {
        return false;
    }
    if (p->is_alone && has_checksums_of(p->path, &file.id)) {
        return true; /* a corrupt label is no reason to start over */
    }
    return vid_equal(&file.id, &p->saved) || vid_equal(&file.id, &p->listing.head);
}

/* Is the file labelled as this database's, and blank? A power loss can leave the database's own file with an empty
 * first page, in a version that the log does not have. */
static bool is_own_blank(const struct placement *p, enum owner owner)
{
    return owner == OWNER_THIS && unmark_inspect(p->first->base, p->path).is_blank && !has_wal(p->path);
}

static int not_there(const struct placement *p, const struct paths *paths, struct err *e)
{
    return err_set(e, DUST_NOTFOUND,
        "%s %s, and no other member has a copy. Put it back, or give the database up with `dust drop %s`", paths->own,
        placement_is_free(p->first->base, paths->own) ? "was deleted or emptied" : "was replaced by another file",
        paths->own);
}

/* For a file that is not the database's own: has a program put it in the place of that, or deleted that? */
static bool is_replacement(const struct placement *p, enum owner owner)
{
    if (owner == OWNER_OTHER || p->is_malformed || unmark_inspect(p->first->base, p->path).kind == FILE_OTHER) {
        return false;
    }
    if (p->has_had_file) {
        return true;
    }
    return owner == OWNER_THIS && !placement_is_free(p->first->base, p->path) && !is_own_blank(p, owner);
}

static int replaced(const struct placement *p, struct err *e)
{
    if (exists(p->path, "")) {
        return err_set(e, DUST_REPLACED, "%s was replaced. The next open for writing makes it the database", p->path);
    }
    return err_set(e, DUST_REPLACED,
        "%s was deleted, and no other member has a copy. Put it back, create it again, or give the database up with "
        "`dust drop %s`",
        p->path, p->path);
}

int placement_blocked_error(const char *path, struct err *e)
{
    const char *quote = strpbrk(path, " \t\"$&()*;<>?[\\`{|!") != NULL ? "'" : "";

    if (strchr(path, '\'') != NULL) {
        quote = "\"";
    }
    if (getenv(DATA_SCOPE_VARIABLE) != NULL) { /* the other files count too */
        return err_set(e, DUST_EXISTS,
            "%s is not the cluster's database of that name: it was replaced, or was there before. To make a backup "
            "the cluster's data, run `dust pause`, put the whole directory back, and run `dust resume`",
            patterns_file_name(path));
    }
    return err_set(e, DUST_EXISTS,
        "%s is not the cluster's database of that name: it was replaced, or was there before. To make it the content "
        "on "
        "all members, run `dust adopt %s%s%s`. To use the cluster's, move this file away, with its -wal file if it has "
        "one",
        patterns_file_name(path), quote, path, quote);
}

/* Finds the owner of the database's own path, and clears up after an earlier database, a move or a lost import. */
static int prepare_own_path(struct placement *p, struct paths *paths, enum owner *owner, struct err *e)
{
    int rv = find_own_path(p, paths, owner, e);

    if (rv != DUST_OK) {
        return rv;
    }
    rv = clear_own_path(p, owner, e);
    if (rv != DUST_OK || *owner != OWNER_THIS) {
        return rv;
    }
    rv = end_move(p, paths, e);
    if (rv != DUST_OK) {
        return rv;
    }
    if (has_lost_import(p, &p->label)) {
        *owner = OWNER_NONE;
        return give_back(p, paths->own, e);
    }
    return DUST_OK;
}

static bool is_own_path_free(const struct placement *p, const struct paths *paths, enum owner owner)
{
    if (owner == OWNER_OTHER) {
        return false;
    }
    return placement_is_free(p->first->base, paths->own) || is_own_blank(p, owner);
}

static void use_stand_in(struct placement *p, const struct paths *paths)
{
    memcpy(p->path, paths->stand_in, sizeof p->path);
    p->is_stand_in = true;
}

/* Gives the database its own path if that is free, and the stand-in's otherwise. */
static int take_path(struct placement *p, const struct paths *paths, enum owner owner, bool has_stand_in, struct err *e)
{
    int rv;

    if (!is_own_path_free(p, paths, owner)) {
        use_stand_in(p, paths);
        return DUST_OK;
    }
    if (!has_stand_in) {
        return empty_file(paths->own, e);
    }
    rv = move_in(p, paths, e);
    if (rv != DUST_OK && exists(paths->stand_in, DATA_SUFFIX)) {
        use_stand_in(p, paths); /* it stays where it is */
        return DUST_OK;
    }
    return rv;
}

/* Opens the database as a stand-in, and first parks it if it is still at its own path. Its data directory is the last to
 * move, so once that has, anything at the own path is the operator's. */
static int open_handed_out(struct placement *p, struct paths *paths, struct err *e)
{
    enum owner owner;
    int rv = find_own_path(p, paths, &owner, e);

    if (rv == DUST_OK && !exists(paths->stand_in, DATA_SUFFIX)) {
        rv = placement_park(p, p->listing.name, e);
    }
    if (rv != DUST_OK) {
        return rv;
    }
    if (p->must_exist && !exists(paths->stand_in, "")) {
        return not_there(p, paths, e);
    }
    use_stand_in(p, paths);
    rv = find_owner(p, paths, p->path, &p->label, &owner, e);
    return rv == DUST_OK ? complete(p, paths, owner == OWNER_THIS, e) : rv;
}

/* Finds or creates the database's file and data directory: at its own path if possible, and otherwise as a stand-in. */
int placement_open(struct placement *p, struct err *e)
{
    OFF_STACK(struct paths, paths, 1);
    bool has_stand_in;
    enum owner owner;
    int rv;

    if (is_handed_out(p)) {
        return open_handed_out(p, paths, e);
    }
    rv = prepare_own_path(p, paths, &owner, e);
    if (rv != DUST_OK) {
        return rv;
    }
    has_stand_in = exists(paths->stand_in, "");

    /* A stand-in is the database, if there is one. Otherwise look at what is at its own path. */
    if (!has_stand_in) {
        if (!p->avoids_own_path && is_own_file(p, owner)) {
            return complete(p, paths, owner == OWNER_THIS, e);
        }

        /* In a cluster of one the pages cannot be fetched, so the caller may start over with what is there. */
        if (p->is_alone && is_replacement(p, owner)) {
            return replaced(p, e);
        }
        if (p->must_exist) {
            return not_there(p, paths, e);
        }
    }
    rv = take_path(p, paths, owner, has_stand_in, e);
    if (rv != DUST_OK) {
        return rv;
    }

    /* The path may be the stand-in's now, or have its label, so read that again. */
    rv = find_owner(p, paths, p->path, &p->label, &owner, e);
    if (rv != DUST_OK) {
        return rv;
    }
    return complete(p, paths, owner == OWNER_THIS, e);
}

bool placement_find(struct placement *p)
{
    OFF_STACK(struct paths, paths, 1);
    enum owner owner;

    if (find_paths(p, paths, NULL) != DUST_OK) {
        return false;
    }
    memcpy(p->path, paths->own, sizeof p->path);
    memcpy(p->own_path, paths->own, sizeof p->own_path);
    if (exists(paths->stand_in, "")) {
        use_stand_in(p, paths);
    } else if (!has_no_links(paths)) {
        return false;
    }
    return find_owner(p, paths, p->path, &p->label, &owner, NULL) == DUST_OK && owner == OWNER_THIS;
}

/* Is there nothing left of the earlier database but its data directory? */
static bool has_started_over(const struct placement *p)
{
    enum file_kind kind = unmark_inspect(p->first->base, p->path).kind;

    return kind != FILE_MARKED && kind != FILE_OTHER && !exists(p->path, "-journal");
}

/* Takes over the data directory of an earlier database of this name. Its label is replaced and never removed, so that
 * the file has one all the time. */
static int take_directory(struct placement *p, const struct paths *paths, struct err *e)
{
    OFF_STACK(char, dir, LONG_PATH_SIZE);
    int rv = remove_own_files(suffixed(p->path, DATA_SUFFIX, dir), N_OWN_NAMES - 1, e);

    if (rv == DUST_OK) {
        rv = folder_flush(dir, e);
    }
    return rv == DUST_OK ? complete(p, paths, false, e) : rv;
}

/* Labels the file at the database's own path as this database's, or creates an empty one there, ready for an import. */
int placement_import(struct placement *p, struct err *e)
{
    OFF_STACK(struct paths, paths, 1);
    enum owner owner;
    int rv = find_own_path(p, paths, &owner, e);

    /* After start_over.c has dropped the earlier database, the file here is the new content and must not be set
     * aside. */
    if (rv == DUST_OK && owner == OWNER_EARLIER && has_started_over(p)) {
        return take_directory(p, paths, e);
    }
    if (rv == DUST_OK) {
        rv = clear_own_path(p, &owner, e);
    }
    if (rv == DUST_OK && owner == OWNER_OTHER) {
        return err_set(e, DUST_EXISTS,
            "%s cannot be added to the member: its path has a symbolic link, or %s-dust belongs to something else",
            paths->own, paths->own);
    }
    if (rv == DUST_OK && owner != OWNER_THIS) { /* a copy of another database is imported as a plain one */
        rv = make_plain(p, paths->own, e);
    }
    return rv == DUST_OK ? complete(p, paths, owner == OWNER_THIS, e) : rv;
}

/* ---- renaming ---- */

/* Moves one of the two: the file, or with DATA_SUFFIX its data directory. DUST_AGAIN: no rename can do that. */
static int move_part(const char *from, const char *to, const char *suffix, struct err *e)
{
    OFF_STACK(char, source, LONG_PATH_SIZE);
    OFF_STACK(char, target, LONG_PATH_SIZE);
    int rv;

    if (rename(suffixed(from, suffix, source), suffixed(to, suffix, target)) != 0) {
        int errnum = errno;
        bool is_lasting = errnum == EXDEV || errnum == EACCES || errnum == EPERM || errnum == EROFS || errnum == EBUSY;

        rv = err_sys(e, errnum, "cannot move %s to %s", source, target);
        return is_lasting ? DUST_AGAIN : rv;
    }
    rv = placement_flush_parent(to, e);
    return rv == DUST_OK ? placement_flush_parent(from, e) : rv;
}

/* Moves the file or the data directory from the former name to the stand-in's path. DUST_AGAIN: no rename can move
 * it. */
static int park_part(const struct paths *former, const struct paths *paths, const char *suffix, struct err *e)
{
    int rv = move_part(former->own, former->stand_in, suffix, e);

    if (rv != DUST_AGAIN) {
        return rv;
    }

    /* The stand-in's path may be on another file system. Go straight to the new name, if nothing is in the way. */
    if (!has_no_links(paths) || exists(paths->own, suffix) || exists(paths->own, DATA_SUFFIX) ||
        exists(former->stand_in, "") || exists(former->stand_in, DATA_SUFFIX) || make_parents(paths, e) != DUST_OK) {
        return DUST_AGAIN;
    }
    return move_part(former->own, paths->own, suffix, e);
}

/* Copies files that cannot be renamed to the stand-in's path, and removes the originals. What cannot be removed keeps
 * its label, so that it is never imported as a new database. */
static int park_by_copy(struct placement *at, const struct paths *former, struct err *e)
{
    int rv = copy_database(former->own, former->stand_in, e);

    if (rv == DUST_OK) {
        at->has_left_files =
            remove_file(former->own, NULL) != DUST_OK || remove_directory(former->own, NULL) != DUST_OK;
    }
    return rv;
}

/* Does it have its new name already? What is at a former one has been left there then. */
static bool has_arrived(const struct placement *p, const struct paths *paths)
{
    OFF_STACK(struct label, label, 1);
    enum owner owner;

    return find_owner(p, paths, paths->own, label, &owner, NULL) == DUST_OK && owner == OWNER_THIS &&
           unmark_inspect(p->first->base, paths->own).kind == FILE_MARKED;
}

/* Parks the file, if it is this database's. `at` is the database under its former name. The file goes before its data
 * directory, while the label still says whose it is. */
static int park_file(
    struct placement *at, const struct paths *former, const struct paths *paths, enum owner owner, struct err *e)
{
    int rv = end_move(at, former, e);

    if (rv != DUST_OK || exists(former->stand_in, "") || !is_own_file(at, owner)) {
        return rv;
    }
    rv = exists(former->own, "-journal") ? checkpoint_recover(at->first->base, former->own, e) : DUST_OK;
    return rv == DUST_OK ? park_part(former, paths, "", e) : rv;
}

/* Moves the file and then the data directory away from a former name. `p` and `paths` describe the database under its
 * new name, and `at` and `former` under the former one. */
static int park(const struct placement *p, struct placement *at, const struct paths *former, const struct paths *paths,
    struct err *e)
{
    OFF_STACK(char, journal, LONG_PATH_SIZE);
    enum owner owner = OWNER_OTHER;
    int rv = has_no_links(former) ? find_owner(at, former, former->own, &at->label, &owner, e) : DUST_OK;

    if (rv != DUST_OK || (owner != OWNER_THIS && owner != OWNER_NONE)) {
        return rv;
    }
    rv = note_vacated(p, p->listing.id, e);
    if (rv != DUST_OK) {
        return rv;
    }
    if (owner == OWNER_THIS && has_lost_import(at, &at->label)) {
        return give_back(at, former->own, e);
    }
    rv = park_file(at, former, paths, owner, e);

    /* No rename can move the file, so it is copied, unless an earlier attempt has done that. */
    if (rv == DUST_AGAIN) {
        bool is_renamed = strcmp(former->own, paths->own) != 0;

        return is_renamed && has_arrived(p, paths) ? DUST_OK : park_by_copy(at, former, e);
    }
    if (rv != DUST_OK || owner == OWNER_NONE) {
        return rv;
    }
    if (is_own_blank(at, owner) || unmark_inspect(at->first->base, former->own).kind == FILE_EMPTY) {
        unlink(former->own); /* its pages had not come yet */
    }
    if (!exists(former->own, "")) {
        unlink(suffixed(former->own, "-journal", journal)); /* it must not meet the next file of that name */
    }
    if (exists(former->stand_in, DATA_SUFFIX)) { /* it was a stand-in before, and the file here is another one */
        return remove_directory(former->own, e);
    }
    rv = park_part(former, paths, DATA_SUFFIX, e);
    if (rv != DUST_AGAIN) {
        return rv;
    }
    at->has_left_files = remove_directory(former->own, NULL) != DUST_OK; /* the label is written again */
    return DUST_OK;
}

/* Moves a renamed database's files from a former name to the stand-in's path, where they wait until the new name is
 * free. */
int placement_park(struct placement *p, const char *former, struct err *e)
{
    OFF_STACK(struct placement, at, 1);
    OFF_STACK(struct paths, paths, 2);
    int rv = root_fix(p->first->path, e);

    if (is_handed_out(p) && exists(p->first->dir, "/" PARKED_MARK)) {
        return rv;
    }

    /* A label counts as this database's only if it has the placement's name, and the files still have the former one.
     * So they are examined through a copy of the placement under that name. */
    *at = *p;
    at->has_left_files = false;
    snprintf(at->listing.name, sizeof at->listing.name, "%s", former);

    /* paths[0] is for the former name, where the files are. paths[1] is for the new one, to which they go directly if
     * they cannot be renamed to the stand-in's path. */
    if (rv == DUST_OK) {
        rv = find_paths(at, &paths[0], e);
    }
    if (rv == DUST_OK) {
        rv = find_paths(p, &paths[1], e);
    }
    memcpy(at->path, paths[0].own, sizeof at->path);
    if (rv == DUST_OK) {
        rv = park(p, at, &paths[0], &paths[1], e);
    }
    p->has_left_files = at->has_left_files;
    return rv;
}

/* Writes the database's name into the label at this path, if that is its own. */
static int relabel(struct placement *p, const char *path, struct err *e)
{
    OFF_STACK(char, dir, LONG_PATH_SIZE);
    int rv = label_load(suffixed(path, DATA_SUFFIX, dir), &p->label, e);

    if (rv != DUST_OK) {
        return rv == DUST_NOTFOUND || rv == DUST_CORRUPT ? DUST_OK : rv;
    }
    if (p->label.id != p->listing.id || !vid_equal(&p->label.cluster, &p->cluster) ||
        strcmp(p->label.name, p->listing.name) == 0) {
        return DUST_OK;
    }
    memcpy(p->label.name, p->listing.name, sizeof p->label.name);
    return label_save(dir, &p->label, e);
}

/* Completes a rename: writes the new name into the label of the parked files, and moves them to that name if it is
 * free. */
int placement_arrive(struct placement *p, struct err *e)
{
    OFF_STACK(struct paths, paths, 1);
    int rv = find_paths(p, paths, e);

    if (rv != DUST_OK) {
        return rv;
    }
    if (!exists(paths->stand_in, "")) { /* it has none here, or they have come straight to their name */
        rv = remove_directory(paths->stand_in, e);
        return rv == DUST_OK && has_no_links(paths) && exists(paths->own, DATA_SUFFIX "/" DATA_LABEL)
                   ? relabel(p, paths->own, e)
                   : rv;
    }

    /* Parked files are a stand-in, so placement_open moves them into place once their label has the new name. */
    rv = relabel(p, paths->stand_in, e);
    return rv == DUST_OK ? placement_open(p, e) : rv;
}
