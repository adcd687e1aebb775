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
#include "vfs/paths/data_dir.h"
#include "vfs/paths/patterns.h"
#include "vfs/util/off_stack.h"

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

struct census {
    const struct owning_member_settings *settings;
    const char *path; /* the file that is asked about; NULL: all that match */
    unsigned n;       /* different members, up to 2 */
    bool is_named;    /* `found` has the address of `bind` */
    bool is_above;    /* the search has reached directories that the patterns do not begin with */
    bool is_pending;
    char found[FIRST_PATH_SIZE], first[FIRST_PATH_SIZE];
};

static bool has_address(const char *first, const char *bind)
{
    OFF_STACK(struct member, self, 1);
    OFF_STACK(char, dir, FIRST_PATH_SIZE + 8);
    struct address a;

    if (bind == NULL || address_read(bind, &a, NULL) != DUST_OK) {
        return false;
    }
    snprintf(dir, FIRST_PATH_SIZE + 8, "%s" DATA_SUFFIX, first);
    return member_load(dir, self, NULL) == DUST_OK && strcmp(a.text, self->bind) == 0;
}

/* Do the settings describe a member other than this one? Port 0 stands for any port, unless it comes with a join. */
static bool asks_for_another(const struct owning_member_settings *s, const char *first)
{
    struct address a;

    if (s->bind == NULL || has_address(first, s->bind)) {
        return false;
    }
    return s->joins || address_read(s->bind, &a, NULL) != DUST_OK || a.port != 0;
}

static bool is_above(const char *root, const char *first)
{
    OFF_STACK(char, outside, FIRST_PATH_SIZE);

    return root[1] != '\0' && owning_member_by_directory(root, outside) && strcmp(outside, first) == 0;
}

/* A match_fn. */
static bool belongs_to(void *first, const char *database)
{
    OFF_STACK(char, own, FIRST_PATH_SIZE);

    return strcmp(database, first) == 0 ||
           (label_exists(database) && owning_member_by_label(database, own, NULL) == DUST_OK &&
               strcmp(own, first) == 0);
}

int owning_member_check_claim(
    const char *root, const struct owning_member_settings *s, const char *first, struct err *e)
{
    OFF_STACK(char, everything, PATH_SIZE + 2);
    bool is_named = s->bind == NULL || (!s->joins && has_address(first, s->bind));

    snprintf(everything, PATH_SIZE + 2, "%s/*", root);
    if (is_named || !is_above(root, first) ||
        matches_visit_members(everything, REACH_NEAR, belongs_to, (void *)first)) {
        return DUST_OK;
    }
    return err_set(e, DUST_EXISTS,
        "%s is below the member %s, which has no data there. To use that member, name it with --member (DUST_MEMBER). "
        "Otherwise run `dust leave` on it",
        root, first);
}

/* Applies rule 4 of the header. `root` is the directory that holds all that the patterns match. */
static bool by_directory(
    const char *path, const char *root, const struct owning_member_settings *s, char first[FIRST_PATH_SIZE])
{
    if (owning_member_by_directory(path, first) && is_above(root, first) && asks_for_another(s, first)) {
        first[0] = '\0';
    }
    return first[0] != '\0';
}

/* Counts the member of one matching database. A match_fn, which stops at the member that `bind` names. */
static bool count(void *ctx, const char *database)
{
    struct census *c = ctx;
    const struct owning_member_settings *s = c->settings;
    enum completion completion = MEMBER_COMPLETE;

    if ((c->path != NULL && strcmp(database, c->path) == 0) || !patterns_match(s->patterns, database)) {
        return false;
    }

    /* An added database stands for the member that its label names. */
    if (!label_exists(database) || owning_member_by_label(database, c->first, NULL) != DUST_OK) {
        set_first(c->first, database, directory_length(database), patterns_file_name(database));
    }
    if (strcmp(c->first, c->found) == 0) {
        return false;
    }
    if (s->completion_of != NULL) {
        completion = s->completion_of(c->first);
    }
    c->is_pending = c->is_pending || completion == MEMBER_BEING_CREATED;
    if (completion != MEMBER_COMPLETE || !member_has_data_directory(c->first)) {
        return false;
    }
    if (c->is_above && asks_for_another(s, c->first)) {
        return false;
    }
    c->n = c->n == 0 ? 1 : 2;
    c->is_named = has_address(c->first, s->bind);
    memcpy(c->found, c->first, FIRST_PATH_SIZE);
    return c->is_named;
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
    c->is_above = patterns_match_anywhere(s->patterns);
    for (unsigned depth = 1; depth < DATABASE_DEPTH_MAX && dir[0] != '\0'; depth++) {
        dir[directory_length(dir)] = '\0';
        if (matches_visit_members_in(s->patterns, dir, count, c)) {
            return;
        }
    }
}

/* Applies rule 6 of the header. A pattern that matches anywhere gives a new member no directory, and could let any
 * other file of the right name join. */
static int check_new_member(const char *path, const struct owning_member_settings *s, struct err *e)
{
    OFF_STACK(char, dir, PATH_SIZE);
    OFF_STACK(char, line, PATH_SIZE);

    if (s->bind == NULL || !patterns_match_anywhere(s->patterns)) {
        return DUST_OK;
    }
    if (patterns_have_one_name(s->patterns) && !s->joins) {
        return DUST_OK;
    }
    snprintf(dir, PATH_SIZE, "%.*s", (int)directory_length(path), path);
    patterns_begin_with(s->patterns, dir, line, PATH_SIZE);
    return err_set(e, DUST_EXISTS,
        "a new member needs a pattern that begins with a directory. Use DUST_DB='%s', or give that to --db", line);
}

/* Each file of a pattern with one name can begin a cluster. So it goes to another's member only if `bind` names that, or if there is no
 * `bind` and the member has several databases already. */
static bool takes_namesakes(const struct census *c)
{
    return c->is_named || (c->settings->bind == NULL && c->n != 0 && root_is_fixed(c->found));
}

/* Applies rules 5 and 6 of the header. `first` is left as it is if the file has no member. */
static int by_patterns(
    const char *path, const struct owning_member_settings *s, char first[FIRST_PATH_SIZE], struct err *e)
{
    OFF_STACK(struct census, c, 1);

    c->settings = s;
    c->path = path;
    count_around_file(c);

    if (patterns_match_one_name_anywhere(s->patterns) && !takes_namesakes(c)) {
        return check_new_member(path, s, e);
    }
    if (c->is_named || c->n == 1) {
        memcpy(first, c->found, FIRST_PATH_SIZE);
        return DUST_OK;
    }
    if (c->is_pending) {
        return err_set(e, DUST_BUSY, "another process is starting the member that %s belongs to; try again", path);
    }
    if (c->n > 1) {
        return err_set(e, DUST_EXISTS,
            "%s matches DUST_DB, as do members of several clusters. Name the one that is to hold it in DUST_MEMBER. "
            "For "
            "a cluster of its own, set DUST_DB to this file alone",
            path);
    }
    return check_new_member(path, s, e);
}

/* Applies rules 4 to 6 of the header, to a file that the patterns match if there are any. */
static int by_place(
    const char *path, const struct owning_member_settings *s, char first[FIRST_PATH_SIZE], struct err *e)
{
    OFF_STACK(char, root, PATH_SIZE);
    int rv;

    if (s->patterns == NULL) {
        return owning_member_by_directory(path, first) ? DUST_OK : DUST_NOTFOUND;
    }
    patterns_root(s->patterns, path, root);
    if (!by_directory(path, root, s, first)) {
        return by_patterns(path, s, first, e);
    }
    rv = owning_member_check_claim(root, s, first, e);
    if (rv != DUST_OK) {
        first[0] = '\0';
    }
    return rv;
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
    } else {
        int by_others = by_place(path, s, first, e);

        rv = by_others != DUST_NOTFOUND ? by_others : rv;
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
    if (by_directory(inside, root, s, first)) {
        return 1;
    }
    matches_visit_members(s->patterns, REACH_NEAR, count, c);

    /* An only member counts even if it does not have the given address, because it may be moving. */
    if (c->is_named || c->n == 1) {
        memcpy(first, c->found, FIRST_PATH_SIZE);
    }
    return c->n;
}
