#include "raft/identity/owning_member.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "raft/identity/label.h"
#include "raft/identity/member.h"
#include "raft/identity/moved_label.h"
#include "raft/identity/root.h"
#include "raft/util/address_input.h"
#include "vfs/util/data_dir.h"
#include "vfs/util/off_stack.h"
#include "vfs/util/patterns.h"

bool member_has_data_directory(const char *path)
{
    char dir[PATH_SIZE];
    struct stat st;

    if (snprintf(dir, sizeof dir, "%s" DATA_SUFFIX, path) >= (int)sizeof dir) {
        return false;
    }
    if (stat(dir, &st) == 0) {
        return S_ISDIR(st.st_mode);
    }
    return errno != ENOENT && errno != ENOTDIR && errno != EACCES && errno != ELOOP && errno != ENAMETOOLONG;
}

static bool set_first(char first[FIRST_PATH_SIZE], const char *dir, size_t dir_len, const char *name)
{
    memset(first, 0, FIRST_PATH_SIZE);
    if (snprintf(first, PATH_SIZE, "%.*s/%s", (int)dir_len, dir, name) >= PATH_SIZE) {
        first[0] = '\0';
    }
    return first[0] != '\0';
}

static size_t directory_length(const char *path)
{
    return (size_t)(patterns_file_name(path) - path) - 1;
}

/* ---- the label ---- */

/* Works out from a file's label where its member's first database is. */
int owning_member_by_label(const char *path, char first[FIRST_PATH_SIZE], struct err *e)
{
    char dir[PATH_SIZE + 8];
    size_t len = strlen(path), n;
    struct label label;
    int rv;

    snprintf(dir, sizeof dir, "%s" DATA_SUFFIX, path);
    rv = label_load(dir, &label, e);
    if (rv != DUST_OK) {
        return rv;
    }

    /* The path has to end with the label's name. What comes before that is the member's root. */
    n = strlen(label.name);
    if (len <= n || strcmp(path + len - n, label.name) != 0 || path[len - n - 1] != '/') {
        return err_set(e, DUST_MOVED,
            "%s has the state directory of the database %s. Move both back, or delete %s to use the file as a new "
            "database",
            path, label.name, dir);
    }
    return set_first(first, path, len - n - 1, label.first) ? DUST_OK : err_set(e, DUST_MISUSE, "the path is too long");
}

/* ---- what is declared ---- */

/* A link stands for the file that it leads to. */
static void follow_link(char first[FIRST_PATH_SIZE])
{
    char real[PATH_SIZE];

    if (path_resolve(first, real)) {
        set_first(first, real, directory_length(real), patterns_file_name(real));
    }
}

/* Turns the option `member`, which names a first database or a directory, into the full path of the first database. */
static int by_option(const char *member, char first[FIRST_PATH_SIZE], struct err *e)
{
    const char *name = patterns_file_name(member);
    char dir[PATH_SIZE + 2], real[PATH_SIZE];
    struct stat st;
    bool is_directory = stat(member, &st) == 0 && S_ISDIR(st.st_mode);

    snprintf(dir, sizeof dir, "%.*s%s", (int)(is_directory ? strlen(member) : (size_t)(name - member)), member,
        is_directory ? "" : ".");

    /* Only the directory has to exist, because the member may not have been started yet. */
    if (!path_resolve(dir, real) || (!is_directory && name[0] == '\0') ||
        !set_first(first, real, real[1] != '\0' ? strlen(real) : 0, is_directory ? DIRECTORY_MEMBER : name)) {
        return err_set(e, DUST_MISUSE, "member=%s: expected the member's first database, or its directory", member);
    }
    follow_link(first);
    return DUST_OK;
}

/* Searches the directories above a file, the nearest first, for one that is a member. */
bool owning_member_by_directory(const char *path, char first[FIRST_PATH_SIZE])
{
    size_t end = strlen(path);

    while (end > 0) { /* a file that is too deep is refused, and does not silently stay plain */
        while (end > 0 && path[--end] != '/') {
        }

        /* The owner is checked, or any user could capture the databases below a shared directory such as /tmp. */
        if (set_first(first, path, end, DIRECTORY_MEMBER) && root_owner_is_trusted(first)) {
            follow_link(first);
            if (member_has_data_directory(first)) {
                return true;
            }
        }
    }
    first[0] = '\0';
    return false;
}

/* ---- the patterns ---- */

enum fit { FIT_NONE, FIT_OTHER, FIT_SHARES, FIT_ADDRESS };

struct census {
    const struct owning_member_settings *settings;
    const char *path; /* the file that is asked about; NULL: all that match */
    enum fit fit;     /* of `best` */
    unsigned n;       /* different members, up to 2 */
    bool is_pending;
    char best[FIRST_PATH_SIZE], first[FIRST_PATH_SIZE], dir[FIRST_PATH_SIZE + 8];
    struct member self;
};

/* Rates how surely the settings mean this member: it has their address, or it evidently holds several databases, or
 * neither (rule 5 in the header). */
static enum fit fit_of(struct census *c, const char *first)
{
    const struct owning_member_settings *s = c->settings;
    struct address a;

    snprintf(c->dir, sizeof c->dir, "%s" DATA_SUFFIX, first);
    if (member_load(c->dir, &c->self, NULL) != DUST_OK) {
        return FIT_OTHER;
    }
    if (s->bind != NULL && address_read(s->bind, &a, NULL) == DUST_OK && strcmp(a.text, c->self.bind) == 0) {
        return FIT_ADDRESS;
    }
    if (patterns_have_one_name(s->patterns)) { /* members in neighbouring directories may be meant */
        return s->bind == NULL && root_is_fixed(first) ? FIT_SHARES : FIT_OTHER;
    }
    return root_is_fixed(first) || (s->joins && !member_is_alone(&c->self)) ? FIT_SHARES : FIT_OTHER;
}

/* Counts the member of one matching database, and keeps the one that fits best. A match_fn. It stops when no better
 * member can follow. */
static bool count(void *ctx, const char *database)
{
    struct census *c = ctx;
    const struct owning_member_settings *s = c->settings;
    enum completion completion = MEMBER_COMPLETE;
    enum fit fit;

    if ((c->path != NULL && strcmp(database, c->path) == 0) || !patterns_match(s->patterns, database)) {
        return false;
    }

    /* An added database stands for the member that its label names. */
    if (!label_exists(database) || owning_member_by_label(database, c->first, NULL) != DUST_OK) {
        set_first(c->first, database, directory_length(database), patterns_file_name(database));
    }
    if (s->completion_of != NULL) {
        completion = s->completion_of(c->first);
    }
    c->is_pending = c->is_pending || completion == MEMBER_BEING_CREATED;
    if (completion != MEMBER_COMPLETE || strcmp(c->first, c->best) == 0 || !member_has_data_directory(c->first)) {
        return false;
    }
    c->n = c->n == 0 ? 1 : 2;
    fit = fit_of(c, c->first);
    if (fit > c->fit) {
        c->fit = fit;
        memcpy(c->best, c->first, FIRST_PATH_SIZE);
    }
    return c->fit >= (s->bind != NULL ? FIT_ADDRESS : FIT_SHARES);
}

/* Looks for members that match the patterns, the nearest places first. */
static void count_around_file(struct census *c)
{
    const struct owning_member_settings *s = c->settings;
    OFF_STACK(char, dir, PATH_SIZE);

    snprintf(dir, PATH_SIZE, "%.*s", (int)directory_length(c->path), c->path);
    if (matches_visit_members_in(s->patterns, dir, count, c) ||
        matches_visit_members(s->patterns, REACH_PATTERNS, count, c) ||
        (s->visit_running != NULL && s->visit_running(count, c)) || strchr(s->patterns, '*') == NULL) {
        return;
    }

    /* A wildcard also matches '/', so the member may be in a directory above the file. */
    for (unsigned depth = 1; depth < DATABASE_DEPTH_MAX && dir[0] != '\0'; depth++) {
        dir[directory_length(dir)] = '\0';
        if (matches_visit_members_in(s->patterns, dir, count, c)) {
            return;
        }
    }
}

/* Such as `*` followed by `/app.db`: the same name in any directory, where each file is a cluster of its own. */
static bool means_neighbours(const char *patterns)
{
    return patterns_match_anywhere(patterns) && patterns_have_one_name(patterns);
}

/* Applies rule 5 of the header: looks for a member among the other files that the patterns match. `first` is left as it
 * is if there is none. */
static int by_patterns(
    const char *path, const struct owning_member_settings *s, char first[FIRST_PATH_SIZE], struct err *e)
{
    bool needs_member = s->bind == NULL && !means_neighbours(s->patterns);
    OFF_STACK(struct census, c, 1);

    c->settings = s;
    c->path = path;
    count_around_file(c);

    /* Without `bind` the file cannot become a member itself, so an only member gets it whatever its fit. */
    if (c->fit >= FIT_SHARES || (needs_member && c->n == 1)) {
        memcpy(first, c->best, FIRST_PATH_SIZE);
        return DUST_OK;
    }
    if (c->is_pending && !patterns_have_one_name(s->patterns)) {
        return err_set(e, DUST_BUSY, "another process is starting the member that %s belongs to; try again", path);
    }
    if (needs_member && c->n > 1) {
        return err_set(e, DUST_EXISTS,
            "%s matches DUST_DB, as do members of several clusters. Name the one that is to hold it in DUST_MEMBER, or "
            "give it an address in DUST_BIND",
            path);
    }
    return DUST_OK;
}

static bool by_moved_label(const char *path, const struct owning_member_settings *s, char first[FIRST_PATH_SIZE])
{
    OFF_STACK(struct label, label, 1);

    memset(first, 0, FIRST_PATH_SIZE);
    if ((s->patterns == NULL || patterns_match(s->patterns, path)) && moved_label_find(path, label, first)) {
        return true;
    }
    first[0] = '\0';
    return false;
}

/* Finds the member that a file belongs to: by its label, the option `member`, a directory above it, or the patterns, in
 * that order. */
int owning_member_of_file(
    const char *path, const struct owning_member_settings *s, char first[FIRST_PATH_SIZE], struct err *e)
{
    int rv = label_exists(path) ? owning_member_by_label(path, first, e) : DUST_NOTFOUND;

    if (rv == DUST_MOVED && by_moved_label(path, s, first)) {
        return DUST_OK;
    }
    if (rv == DUST_MOVED) { /* the host may have followed the move, and rewritten the label, between the two looks */
        rv = owning_member_by_label(path, first, e);
    }

    /* A corrupt label leaves the decision to the other rules, so that the option `member` can take its place. */
    if (rv != DUST_CORRUPT && rv != DUST_NOTFOUND) {
        return rv;
    }
    first[0] = '\0';
    if (s->member != NULL) {
        rv = by_option(s->member, first, e);
    } else if (s->has_own_address || is_directory_member(path) ||
               (s->patterns != NULL && !patterns_match(s->patterns, path))) {
        return rv == DUST_CORRUPT ? rv : DUST_OK;
    } else if (owning_member_by_directory(path, first)) {
        rv = DUST_OK;
    } else if (s->patterns != NULL) {
        rv = by_patterns(path, s, first, e);
    }

    /* A first database is not added to itself. */
    if (strcmp(first, path) == 0) {
        first[0] = '\0';
    }
    return rv == DUST_NOTFOUND ? DUST_OK : rv;
}

/* Finds the existing member that the patterns' files would be added to, before any of them is opened. Returns how many
 * members it has seen, up to 2. */
unsigned owning_member_of_patterns(
    const char *root, const struct owning_member_settings *s, char first[FIRST_PATH_SIZE])
{
    OFF_STACK(char, inside, FIRST_PATH_SIZE);
    OFF_STACK(struct census, c, 1);

    c->settings = s;
    set_first(inside, root, root[1] != '\0' ? strlen(root) : 0, DIRECTORY_MEMBER);
    if (owning_member_by_directory(inside, first) &&
        (member_has_data_directory(inside) || s->bind == NULL || fit_of(c, first) == FIT_ADDRESS)) {
        return 1;
    }
    first[0] = '\0';
    matches_visit_members(s->patterns, REACH_NEAR, count, c);

    /* An only member counts even if it does not have the given address, because it may be moving. */
    if (c->fit >= (s->bind != NULL ? FIT_ADDRESS : FIT_SHARES) ||
        (c->n == 1 && (s->bind != NULL || !means_neighbours(s->patterns)))) {
        memcpy(first, c->best, FIRST_PATH_SIZE);
    }
    return c->n;
}
