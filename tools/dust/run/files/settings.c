#include "tools/dust/run/files/settings.h"

#include <linux/magic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <unistd.h>

#include "tools/dust/run/database_file/names.h"
#include "vfs/paths/exclusions.h"
#include "vfs/paths/patterns.h"
#include "vfs/paths/sync_names.h"
#include "vfs/util/typed.h"

bool list_next(const char **list, char out[PATH_MAX])
{
    size_t n = strcspn(*list, "\n");

    if ((*list)[n] == '\0' || n >= PATH_MAX) {
        return false;
    }
    memcpy(out, *list, n);
    out[n] = '\0';
    *list += n + 1;
    return true;
}

bool list_has(const char *list, const char *item)
{
    char line[PATH_MAX];

    while (list_next(&list, line)) {
        if (strcmp(line, item) == 0) {
            return true;
        }
    }
    return false;
}

/* Inserts a line into a sorted list, unless it is there already. The order makes equal settings compare equal as
 * text. */
static int list_add(char list[SYNC_LIST_SIZE], const char *item, struct err *e)
{
    size_t n = strlen(item), at = 0;
    char line[PATH_MAX];

    if (strlen(list) + n + 2 > SYNC_LIST_SIZE || n >= PATH_MAX || strchr(item, '\n') != NULL) {
        return err_set(e, DUST_TOOBIG,
            "--files and --files-exclude take %u bytes each, without line breaks. Give fewer", SYNC_LIST_SIZE);
    }
    for (const char *rest = list; list_next(&rest, line) && strcmp(line, item) <= 0; at = (size_t)(rest - list)) {
        if (strcmp(line, item) == 0) {
            return DUST_OK;
        }
    }
    memmove(list + at + n + 1, list + at, strlen(list + at) + 1);
    memcpy(list + at, item, n + 1);
    list[at + n] = '\n';
    return DUST_OK;
}

const char *path_below(const char *directory, const char *path)
{
    size_t n = strlen(directory);

    return strncmp(directory, path, n) == 0 && (path[n] == '\0' || path[n] == '/') ? path + n : NULL;
}

/* Appends one component to a path, and resolves `.` and `..`. The component is the first `n` bytes of `name`. */
static void apply_component(char path[PATH_MAX], const char *name, size_t n)
{
    size_t length = strlen(path);
    bool is_current = n == 1 && name[0] == '.';
    bool is_parent = n == 2 && strncmp(name, "..", n) == 0;

    if (is_current) {
        return;
    }
    if (!is_parent) {
        snprintf(path + length, PATH_MAX - length, "/%.*s", (int)n, name);
    } else if (length != 0) {
        *strrchr(path, '/') = '\0';
    }
}

/* The root directory becomes an empty text, so that a slash and a name can follow. */
static void copy_as_prefix(const char *path, char out[PATH_MAX])
{
    if (strcmp(path, "/") == 0) {
        out[0] = '\0';
    } else {
        snprintf(out, PATH_MAX, "%s", path);
    }
}

/* A path that does not exist stays as it is. */
static void follow_links(char path[PATH_MAX])
{
    char buffer[PATH_MAX];
    const char *real = realpath(path, buffer);

    if (real != NULL) {
        copy_as_prefix(real, path);
    }
}

/* Makes a path absolute, and resolves its links. The path need not exist. A link at its end is followed only with
 * `follows`. The root directory becomes an empty text. */
static void resolve(const char *base, const char *path, bool follows, char out[PATH_MAX])
{
    if (path[0] == '/') {
        base = "/";
    }
    copy_as_prefix(base, out);
    path += strspn(path, "/");
    while (*path != '\0') {
        size_t n = strcspn(path, "/");
        bool is_last;

        apply_component(out, path, n);
        path += n;
        path += strspn(path, "/");
        is_last = *path == '\0';
        if (follows || !is_last) {
            follow_links(out);
        }
    }
}

static bool resolve_given(const char *given, bool follows, char out[PATH_MAX])
{
    char here[PATH_MAX], typed[PATH_SIZE];

    if (!typed_path(given, strlen(given), typed) || typed[0] == '\0' || getcwd(here, sizeof here) == NULL) {
        return false;
    }
    resolve(here, typed, follows, out);
    return true;
}

bool sync_resolve_path(const char *given, char out[PATH_MAX])
{
    return resolve_given(given, true, out);
}

void sync_directory_path(const struct sync_settings *settings, const char *name, char out[PATH_MAX])
{
    resolve(settings->base, name, true, out);
}

const char *sync_store_path(const struct sync_settings *settings, char out[PATH_MAX])
{
    snprintf(out, PATH_MAX, "%.*s" FILE_STORE_PREFIX "%s" FILE_STORE_SUFFIX,
        (int)(patterns_file_name(settings->first) - settings->first), settings->first, settings->lock);
    return out;
}

void sync_directory_key(const char *name, char out[ROOT_KEY_LENGTH + 1])
{
    snprintf(out, ROOT_KEY_LENGTH + 1, "%08x", (uint32_t)names_hash(name));
}

bool sync_key_of(const struct sync_settings *settings, const char *names, const char *path, char out[KEY_SIZE])
{
    char name[PATH_MAX], directory[PATH_MAX];

    while (list_next(&names, name)) {
        sync_directory_path(settings, name, directory);
        if (path_below(directory, path) != NULL) {
            sync_directory_key(name, out);
            snprintf(out + ROOT_KEY_LENGTH, KEY_SIZE - ROOT_KEY_LENGTH, "%s", path_below(directory, path));
            return true;
        }
    }
    return false;
}

/* Writes the path relative to the member's directory, beginning with a dot. */
static void name_of(const struct sync_settings *settings, const char *path, char out[PATH_MAX])
{
    char base[PATH_MAX];
    size_t n = (size_t)snprintf(out, PATH_MAX, ".");

    sync_directory_path(settings, ".", base);
    while (path_below(base, path) == NULL) {
        *strrchr(base, '/') = '\0';
        n += (size_t)snprintf(out + n, PATH_MAX - n, "/..");
    }
    snprintf(out + n, PATH_MAX - n, "%s", path_below(base, path));
}

/* Returns whether the path is on a network or FUSE file system. The kernel reports no change that another machine makes
 * there. */
static bool is_shared(const char *path)
{
    static const uint32_t types[] = {NFS_SUPER_MAGIC, V9FS_MAGIC, 0x65735546 /* FUSE */, 0xff534d42 /* CIFS */,
        0xfe534d42 /* SMB 2 */, 0x00c36400 /* Ceph */};
    struct statfs fs;

    for (size_t i = 0; i < sizeof types / sizeof types[0]; i++) {
        if (statfs(path, &fs) == 0 && (uint32_t)fs.f_type == types[i]) {
            return true;
        }
    }
    return false;
}

/* Under root, refuses a path that leads through a user's symbolic link to something that the user does not own. */
int sync_check_links(const char *path, struct err *e)
{
    char part[2 * PATH_MAX];
    struct stat link, target;

    for (size_t n = 0; geteuid() == 0 && path[n] != '\0';) {
        n += 1 + strcspn(path + n + 1, "/");
        snprintf(part, sizeof part, "%.*s", (int)n, path);
        if (lstat(part, &link) != 0 || !S_ISLNK(link.st_mode) || link.st_uid == 0) {
            continue;
        }

        /* A user's link is harmless if it leads to something that the same user owns. */
        if (stat(part, &target) != 0 || target.st_uid != link.st_uid) {
            return err_set(e, DUST_MISUSE,
                "%s is another user's link to a directory that is not theirs. If that is meant, give --files its "
                "target",
                part);
        }
    }
    return DUST_OK;
}

/* Checks that a directory can be replicated, and that the settings have room for it. */
static int check_directory(const struct sync_settings *settings, const char *path, struct err *e)
{
    char name[PATH_MAX];
    struct stat st;
    unsigned n = 0;

    if (path[0] == '\0' || path_is_in_state(path) || (stat(path, &st) == 0 && !S_ISDIR(st.st_mode))) {
        return err_set(e, DUST_MISUSE, "--files cannot take %s/. Name a directory with the program's data", path);
    }
    if (is_shared(path)) {
        return err_set(e, DUST_MISUSE,
            "%s is on a network or FUSE file system, where dust cannot see every change. Shared storage needs no "
            "--files. Otherwise, move the directory to a local disk",
            path);
    }
    for (const char *rest = settings->names; list_next(&rest, name);) {
        n++;
    }
    if (n == SYNC_DIRECTORIES_MAX) {
        return err_set(e, DUST_TOOBIG, "--files takes at most %u directories. Give one that holds several", n);
    }
    return DUST_OK;
}

/* Does the part of an absolute path that does not exist yet look like a pattern or a list? */
static bool is_pattern_or_list(const char *path)
{
    char existing[PATH_MAX];

    snprintf(existing, sizeof existing, "%s", path);
    while (existing[0] != '\0' && access(existing, F_OK) != 0) {
        *strrchr(existing, '/') = '\0';
    }
    return strpbrk(path + strlen(existing), "*?[{:,;") != NULL;
}

/* Checks a directory of --files, and adds its path and its name to the settings. */
int sync_settings_add_directory(struct sync_settings *settings, const char *given, struct err *e)
{
    char link[PATH_MAX], real[PATH_MAX], name[PATH_MAX];
    int rv;

    if (!resolve_given(given, false, link) || !resolve_given(given, true, real)) {
        return err_set(e, DUST_MISUSE, "the path for --files is empty or too long. Name a directory");
    }
    if (is_pattern_or_list(real)) {
        return err_set(e, DUST_MISUSE,
            "--files takes one directory, and not a pattern or a list such as '%s'. Repeat --files for each "
            "directory. If that is a directory's name, create it first",
            given);
    }
    rv = sync_check_links(given, e);
    if (rv == DUST_OK) {
        rv = check_directory(settings, real, e);
    }
    if (rv == DUST_OK) {
        rv = list_add(settings->paths, real, e);
    }
    if (rv != DUST_OK) {
        return rv;
    }

    /* A link may lead to another disk on each machine, so it keeps its own name, unless the databases are behind it. */
    name_of(settings, path_below(real, settings->base) != NULL ? real : link, name);
    return list_add(settings->names, name, e);
}

int sync_settings_add_data_directory(struct sync_settings *settings, const char *path, struct err *e)
{
    int rv = sync_settings_add_directory(settings, path, e);

    return rv == DUST_OK ? list_add(settings->exclusions, DATA_MODE_LINE, e) : rv;
}

/* For a pattern that begins with one of the directories. */
static bool anchor_in_directory(const struct sync_settings *settings, const char *given, char out[KEY_SIZE])
{
    char path[PATH_MAX];

    return resolve_given(given, false, path) && sync_key_of(settings, settings->names, path, out);
}

/* Turns a value of --files-exclude into a pattern for keys, and adds that to the settings. */
int sync_settings_add_exclusion(struct sync_settings *settings, const char *given, struct err *e)
{
    char typed[PATH_SIZE] = "", path[2 * PATH_MAX], pattern[EXCLUSION_SIZE];
    size_t n = typed_path(given, strlen(given), typed) ? strlen(typed) : 0;

    while (n > 0 && typed[n - 1] == '/') {
        typed[--n] = '\0';
    }

    /* A bare name is excluded everywhere. A path into one of the directories applies only there, and any other path
     * applies below each of them. */
    if (strchr(typed, '/') == NULL) {
        exclusion_for_name(typed, pattern);
    } else if (anchor_in_directory(settings, typed, path)) {
        exclusion_for_path(path, pattern);
    } else {
        const char *below = typed + (strncmp(typed, "./", 2) == 0);

        snprintf(path, sizeof path, ANY_ROOT_KEY "/%s", below + strspn(below, "/"));
        exclusion_for_path(path, pattern);
    }
    if (n == 0 || strchr(pattern, '/') == NULL) {
        return err_set(e, DUST_MISUSE,
            "--files-exclude '%s' names nothing below a directory of --files. Give a name "
            "such as 'cache', or a path",
            given);
    }
    return list_add(settings->exclusions, pattern, e);
}

void sync_settings_add_local_path(struct sync_settings *settings, const char *given)
{
    char path[PATH_MAX];

    if (given != NULL && settings->n_local_paths < SYNC_LOCAL_PATHS_MAX && resolve_given(given, true, path)) {
        settings->local_paths[settings->n_local_paths] = strdup(path);
        settings->n_local_paths += settings->local_paths[settings->n_local_paths] != NULL;
    }
}
