/* Only the first database decides whether a new member has data, and whose archive its cluster goes on in. But that file
 * may be one of many that were saved, or a directory member's, which has no tables and may be missing. So before such a
 * member starts, the files that have an origin (vfs/format/lineage.h) are looked for:
 *
 *   - any that the command would import, because it serves their directory or has a pattern that matches them
 *   - the parts that still have their names below the root
 *   - with --data, those that a saved store does not have as files. Beside such a store they need no origin, as a backup has none
 *
 * A directory member's first database gets their origin. They are listed as the rest of a restore is (restored.c), so
 * nobody joins or archives before the member has them all.
 *
 * Invariants
 *   - No file that has a table is changed or removed.
 *   - Until the member exists, each start looks again. So to move the files away is enough to start without them.
 *
 * Failure cases
 *   - The process ends at any point: the next start begins again from the files' headers.
 *   - Another process is starting the member, or a restore is unfinished: nothing is done. */
#include "tools/dust/restore/recovered.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "ext/util/folder.h"
#include "raft/identity/label.h"
#include "raft/identity/matches.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/importable.h"
#include "tools/dust/common/member_path.h"
#include "tools/dust/restore/restored.h"
#include "tools/dust/restore/saved_files.h"
#include "tools/dust/restore/saved_owners.h"
#include "tools/dust/run/database_file/names.h"
#include "tools/dust/run/files/export.h"
#include "tools/dust/run/files/store.h"
#include "vfs/format/mark.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/data_scope.h"
#include "vfs/paths/pack_files.h"
#include "vfs/paths/patterns.h"
#include "vfs/paths/sync_names.h"

#define NAME_SIZE (REAL_PATH_SIZE + 32)
#define AT_CELL_COUNT (HEADER_SIZE + 3) /* two bytes in page 1: the number of cells in the schema's root */

struct search {
    char first[REAL_PATH_SIZE];
    char root[REAL_PATH_SIZE];  /* with a slash at its end */
    const char *patterns;       /* or NULL */
    char store[REAL_PATH_SIZE]; /* a saved one, with --data; otherwise empty */
    bool takes_all;             /* the directory is served */
    struct restored found;      /* its cluster is the origin of a part, if there is one */
    bool has_other_databases;   /* without an origin */
    bool is_out_of_memory;
};

static bool is_part_named(const uint8_t origin[ORIGIN_SIZE], const char *name)
{
    struct vid cluster = origin_decode(origin);
    uint8_t expected[ORIGIN_SIZE];

    origin_encode(expected, &cluster, name);
    return memcmp(origin, expected, ORIGIN_SIZE) == 0;
}

/* ---- the first database ---- */

static bool has_begun(const char *first)
{
    char dir[NAME_SIZE], file[NAME_SIZE + 8];

    data_dir(dir, sizeof dir, first);
    snprintf(file, sizeof file, "%s/member", dir);
    return access(file, F_OK) == 0 || label_exists(first) || folder_in_use(dir);
}

/* Is it an empty file, or a plain database of one page with an empty schema? */
static bool is_blank(const char *path)
{
    uint8_t page[AT_CELL_COUNT + 2];
    int fd = open(path, O_RDONLY | O_NOFOLLOW | O_CLOEXEC);
    struct stat st;
    bool yes;

    if (fd < 0) {
        return false;
    }
    yes = fstat(fd, &st) == 0 &&
          (st.st_size == 0 ||
              (read(fd, page, sizeof page) == sizeof page && header_valid(page) && mark_read(page, NULL) == MARK_NONE &&
                  st.st_size == header_page_size(page) && page[AT_CELL_COUNT] == 0 && page[AT_CELL_COUNT + 1] == 0));
    close(fd);
    return yes;
}

/* Sets the root, and returns whether the first database is a part that still has its name. */
static bool choose_root(struct search *s)
{
    const char *name = patterns_file_name(s->first);
    char above[PATH_MAX];
    uint8_t origin[ORIGIN_SIZE];
    bool is_part = false;

    restored_read_origin(s->first, origin);

    /* A part's origin depends on its name, so try each tail of the path. The root is what comes before the match. The origin
     * has only two bytes of the name's hash, so the shortest tail comes first: a longer one could match by chance. */
    for (const char *tail = name; tail != s->first && !is_part; tail--) {
        is_part = tail[-1] == '/' && is_part_named(origin, tail);
        name = is_part ? tail : name;
    }
    if (!is_part && s->patterns != NULL && patterns_own_root(s->patterns, above) &&
        strncmp(s->first, above, strlen(above)) == 0 && s->first[strlen(above)] == '/') {
        name = s->first + strlen(above) + 1;
    }
    snprintf(s->root, sizeof s->root, "%.*s", (int)(name - s->first), s->first);
    return is_part;
}

/* ---- the others ---- */

/* Adds a database to those that were found, and takes the cluster from its origin if it is the first or a part. */
static void add(struct search *s, const char *name, const uint8_t origin[ORIGIN_SIZE])
{
    struct restored_file *files = realloc(s->found.files, (s->found.n + 1) * sizeof *files);

    if (files == NULL) {
        s->is_out_of_memory = true;
        return;
    }
    s->found.files = files;
    if (s->found.n == 0 || is_part_named(origin, name)) {
        s->found.cluster = origin_decode(origin);
    }
    files[s->found.n] = (struct restored_file){.id = 0};
    snprintf(files[s->found.n++].name, sizeof files->name, "%s", name);
}

/* With --data, any other SQLite file is an upload, or a database that the program has not opened yet. */
static bool is_saved_data(const struct search *s, const char *path)
{
    if (!data_scope_has(path) || is_file_store(path)) {
        return false;
    }
    return s->store[0] == '\0' || !export_has_file(s->store, path);
}

/* Adds a file that has an origin and belongs to the new member, or notes that there are other databases. */
static void consider_file(struct search *s, const char *path, const char *name)
{
    bool is_wanted = s->takes_all || (s->patterns != NULL && patterns_match(s->patterns, path));
    uint8_t origin[ORIGIN_SIZE];

    if (strcmp(path, s->first) == 0 || !is_importable(path)) {
        return;
    }
    if (restored_read_origin(path, origin) && (is_wanted || is_part_named(origin, name) || is_saved_data(s, path))) {
        add(s, name, origin);
    } else {
        s->has_other_databases = s->has_other_databases || is_wanted;
    }
}

static enum tree_step visit(void *ctx, const char *path, enum tree_kind kind)
{
    struct search *s = ctx;
    const char *name = path + strlen(s->root);
    char inside[NAME_SIZE];

    if (kind == TREE_UNREADABLE || database_name_check_path(name, strlen(name), NULL) != DUST_OK ||
        strstr(name, RESTORED_SUFFIX) != NULL || path_kind_of(path, &(struct path_rules){0}) == KIND_DUSTS) {
        return TREE_NEXT;
    }
    if (kind == TREE_FILE) {
        consider_file(s, path, name);
    }
    snprintf(inside, sizeof inside, "%s/" DIRECTORY_MEMBER, path);
    return kind == TREE_DIRECTORY && !is_member(inside) ? TREE_ENTER : TREE_NEXT;
}

static bool has_origin(void *unused, const char *path)
{
    uint8_t origin[ORIGIN_SIZE];

    (void)unused;
    return is_importable(path) && restored_read_origin(path, origin);
}

/* Searches the root for databases that have an origin. The root may hold any number of other files, so it is searched
 * only if there is a sign of saved databases. */
static int find(struct search *s, bool is_likely, struct err *e)
{
    if (!is_likely && (s->patterns == NULL || !matches_visit_files(s->patterns, REACH_NEAR, has_origin, NULL))) {
        return DUST_OK;
    }
    if (access(s->root, R_OK) != 0 && errno != ENOENT) {
        return err_sys(e, errno, "cannot look for databases in %s", s->root);
    }
    tree_walk(s->root, DATABASE_DEPTH_MAX, visit, s);
    return s->is_out_of_memory ? out_of_memory(e) : DUST_OK;
}

static bool was_found(const struct search *s, const char *name)
{
    for (size_t i = 0; i < s->found.n; i++) {
        if (strcmp(s->found.files[i].name, name) == 0) {
            return true;
        }
    }
    return false;
}

/* A store of --files matches no pattern, and one from a backup has no origin. */
static int add_part_of_store(const char *path, void *ctx)
{
    static const uint8_t no_origin[ORIGIN_SIZE];
    struct search *s = ctx;

    if (is_importable(path) && !was_found(s, path + strlen(s->root))) {
        add(s, path + strlen(s->root), no_origin);
    }
    return s->is_out_of_memory;
}

static int add_store(const char *path, void *ctx)
{
    if (sync_store_discard_leftover(path) || !is_importable(path)) {
        return 0;
    }
    pack_files_visit(path, add_part_of_store, ctx);
    return add_part_of_store(path, ctx);
}

static int note_store(const char *path, void *ctx)
{
    struct search *s = ctx;

    if (data_scope_is_set() && !sync_store_discard_leftover(path) && is_importable(path)) {
        snprintf(s->store, sizeof s->store, "%s", path);
    }
    return 0;
}

/* Adds a plain database beside a saved store, even without an origin. The holder of the lock would set such a file
 * aside, because the store does not have it. */
static enum tree_step add_if_saved_data(void *ctx, const char *path, enum tree_kind kind)
{
    static const uint8_t no_origin[ORIGIN_SIZE];
    struct search *s = ctx;
    const char *name = path + strlen(s->root);

    if (kind == TREE_FILE && !has_reserved_name(path) && names_is_plain_database(path) && !was_found(s, name) &&
        is_saved_data(s, path)) {
        add(s, name, no_origin);
    }
    return kind == TREE_DIRECTORY && !is_directory_of_copies(path) ? TREE_ENTER : TREE_NEXT;
}

/* ---- deciding ---- */

/* Deletes a blank DIR/.member that a restore or an earlier start has left, if it is of no use. A directory member's
 * first database only stands for the others. It must not count as data once they are gone, and it is in the way of a
 * member with another first database. A blank one without an origin is replaced. */
static int remove_if_useless(const struct search *s, bool was_listed, struct err *e)
{
    char path[NAME_SIZE];
    uint8_t origin[ORIGIN_SIZE];
    bool is_from_cluster, is_useless;

    snprintf(path, sizeof path, "%s" DIRECTORY_MEMBER, s->root);
    if (has_begun(path) || !is_blank(path)) {
        return DUST_OK;
    }
    is_from_cluster = restored_read_origin(path, origin);
    if (strcmp(path, s->first) != 0) {
        is_useless = origin_is_part(origin);
    } else if (s->found.n == 0) {
        is_useless = (origin_is_part(origin) || was_listed) && !s->has_other_databases;
    } else {
        is_useless = !is_from_cluster;
    }
    return !is_useless || unlink(path) == 0 ? DUST_OK : err_sys(e, errno, "cannot delete %s", path);
}

/* Finds the saved databases and stores of a member that has not begun, and lists them for restored_import(). */
static int prepare(struct search *s, bool only_joins, void (*log)(const char *line), struct err *e)
{
    bool was_listed = restored_were_found(s->first), is_part = choose_root(s);
    char line[NAME_SIZE + 240], dir[PATH_SIZE];
    uint8_t origin[ORIGIN_SIZE];
    int rv;

    saved_files_visit_stores(names_directory_of(s->first, dir), 1, note_store, s);
    rv = find(s, is_part || was_listed || s->takes_all || data_scope_is_set(), e);
    if (rv != DUST_OK) {
        return rv;
    }
    rv = is_part || was_listed || s->found.n != 0 ? remove_if_useless(s, was_listed, e) : DUST_OK;
    if (rv != DUST_OK) {
        return rv;
    }

    /* Each start makes the list anew. A member that only joins gets its data from the cluster, and needs none. */
    rv = restored_forget_found(s->first, e);
    if (rv != DUST_OK || only_joins) {
        return rv;
    }
    if (!restored_read_origin(s->first, origin) && (!is_directory_member(s->first) || access(s->first, F_OK) == 0)) {
        s->found.n = 0; /* the cluster begins with other data */
    }
    if (s->store[0] != '\0') {
        tree_walk(s->root, DATABASE_DEPTH_MAX, add_if_saved_data, s);
    }
    if (access(s->first, F_OK) == 0 || s->store[0] != '\0') {
        saved_files_visit_stores(dir, 1, add_store, s);
    }
    if (s->is_out_of_memory) {
        return out_of_memory(e);
    }
    if (s->found.n == 0) {
        if (restored_read_origin(s->first, origin)) { /* with others, restored_import does this */
            saved_owners_give_one(s->first);
        }
        return DUST_OK;
    }
    snprintf(line, sizeof line,
        "%s has recovered or restored databases, so a new cluster begins with them. To join a cluster instead, move "
        "them away. Until other members have joined and vote, a commit is only on this machine",
        s->root);
    log(line);
    return restored_list_found(&s->found, s->first, s->first + strlen(s->root), e);
}

/* Before a new member starts, looks for recovered or saved files that its cluster has to begin with. */
int recovered_prepare(const struct request *r, const char *path, const char *patterns, void (*log)(const char *line))
{
    static struct search s;
    bool only_joins = r->join != NULL && !r->may_bootstrap;
    char real[REAL_PATH_SIZE];
    struct err e;
    int rv;

    s = (struct search){.patterns = patterns, .takes_all = patterns == NULL && is_directory_member(path)};
    snprintf(s.first, sizeof s.first, "%s", real_path(path, real));

    /* There is nothing to do unless a new member is about to start, and no restore is unfinished. */
    if (r->bind == NULL || has_begun(s.first) || (root_awaits_restored(s.first) && !restored_were_found(s.first))) {
        return EXIT_OK;
    }

    /* A new cluster begins with the stores of files that were saved in the database's companion directory. */
    if (!only_joins && access(s.first, F_OK) == 0 && saved_files_take_stores(s.first) != EXIT_OK) {
        return EXIT_FAILED;
    }
    rv = prepare(&s, only_joins, log, &e);
    free(s.found.files);
    return rv == DUST_OK ? EXIT_OK : complain(EXIT_FAILED, "%s", e.text);
}
