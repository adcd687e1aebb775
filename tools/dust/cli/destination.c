#include "tools/dust/cli/destination.h"

#include <fcntl.h>
#include <linux/landlock.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>

#include "raft/identity/root.h"
#include "tools/dust/cli/connect.h"
#include "tools/dust/cli/directory.h"
#include "tools/dust/cli/flag_table.h"
#include "tools/dust/cli/stream_names.h"
#include "tools/dust/cli/temporary.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/first_database.h"
#include "vfs/paths/patterns.h"
#include "vfs/util/fd.h"
#include "vfs/util/text_match.h"
#include "vfs/util/url.h"

#define ACCESS_REFER (1U << 13) /* older headers lack it */
#define CREATIONS                                                                                                      \
    (LANDLOCK_ACCESS_FS_MAKE_REG | LANDLOCK_ACCESS_FS_MAKE_DIR | LANDLOCK_ACCESS_FS_MAKE_SYM |                         \
        LANDLOCK_ACCESS_FS_MAKE_SOCK | LANDLOCK_ACCESS_FS_REMOVE_FILE | LANDLOCK_ACCESS_FS_REMOVE_DIR | ACCESS_REFER)

static bool is_held;

/* Can another user rename anything on the way to this directory, or in it? `path` is real. */
static bool is_in_others_hands(const char *path)
{
    char above[2 * PATH_MAX + 1];
    struct stat st;

    snprintf(above, sizeof above, "%s/", path);
    for (char *slash; (slash = strrchr(above, '/')) != NULL; *slash = '\0') {
        slash[1] = '\0';
        if (stat(above, &st) != 0 || st.st_uid != 0 ||
            ((st.st_mode & (S_IWGRP | S_IWOTH)) != 0 && (st.st_mode & S_ISVTX) == 0)) {
            return true;
        }
    }
    return false;
}

static void allow_held(int rules, int directory)
{
    const struct landlock_path_beneath_attr below = {.allowed_access = CREATIONS, .parent_fd = directory};

    (void)syscall(SYS_landlock_add_rule, rules, LANDLOCK_RULE_PATH_BENEATH, &below, 0);
}

static void allow_below(int rules, const char *directory)
{
    int fd = open(directory, O_PATH | O_DIRECTORY | O_CLOEXEC);

    allow_held(rules, fd);
    fd_close(fd);
}

/* The command may have to host the member that it copies. */
static void allow_member(int rules, const char *source)
{
    char first[REAL_PATH_SIZE];
    struct root root;

    if (!is_member(first_database_named(source, first)) && !directory_member_above(source, first)) {
        return;
    }
    if (root_load(first, &root, NULL) != DUST_OK || root.dir[0] == '\0') {
        snprintf(root.dir, sizeof root.dir, "%.*s", (int)(patterns_file_name(first) - first), first);
    }
    allow_below(rules, root.dir);
}

static void confine(int directory, const char *source)
{
    const struct landlock_ruleset_attr handled = {.handled_access_fs = CREATIONS};
    int rules = (int)syscall(SYS_landlock_create_ruleset, &handled, sizeof handled.handled_access_fs, 0);

    if (rules < 0) {
        return;
    }
    allow_held(rules, directory);
    allow_below(rules, temporary_directory());
    if (source != NULL) {
        allow_member(rules, source);
    }
    prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
    (void)syscall(SYS_landlock_restrict_self, rules, 0);
    close(rules);
}

/* Holds the last directory on the path that exists, and replaces the path by the real one if another user could swap anything. */
static void hold(char **path, const char *source)
{
    static char whole[2 * PATH_MAX];
    char given[PATH_MAX] = "", existing[PATH_MAX], real[PATH_MAX] = "";
    struct stat st;
    struct err e;
    int fd = -1;
    size_t n;

    /* One that exists may be named by dots. */
    if (directory_open_trusted(*path, false, &fd, &e) == DUST_OK) {
        (void)!readlink(FD_LINK(fd), given, sizeof given - 2);
        close(fd);
    }
    n = strlen(strncat(given,
        given[0] == '\0'        ? *path
        : ends_with(*path, "/") ? "/"
                                : "",
        sizeof given - 1 - strlen(given)));

    /* The destination itself is left out, because its temporary names lie beside it. */
    do {
        for (; n > 0 && given[n - 1] == '/'; n--) {
        }
        for (; n > 0 && given[n - 1] != '/'; n--) {
        }
        snprintf(existing, sizeof existing, "%.*s.", (int)n, given);
    } while (directory_open_trusted(existing, false, &fd, &e) != DUST_OK && n > 1);
    if (readlink(FD_LINK(fd), real, sizeof real - 1) > 0) {
        snprintf(whole, sizeof whole, "%s/%s", real[1] != '\0' ? real : "", given + n);
        is_held = is_in_others_hands(stat(whole, &st) == 0 && S_ISDIR(st.st_mode) ? whole : real);
        *path = is_held ? whole : *path;
    }
    if (is_held) {
        confine(fd, source);
    }
    fd_close(fd);
}

char **destination_argument(struct request *r)
{
    if (r->command->id == COMMAND_BACKUP) {
        return &r->args[1 - database_argument(r)];
    }
    if (command_is_among(r->command, "restore recover")) {
        return r->n == 2 ? &r->args[1] : NULL;
    }
    return r->command->id == COMMAND_KEY && r->n == 1 && !stream_is_named(r->args[0]) ? &r->args[0] : NULL;
}

int destination_check_new_member(const char *path)
{
    return is_member(first_database_named(path, (char[REAL_PATH_SIZE]){0})) ? EXIT_OK : directory_check_links(path);
}

int destinations_secure(struct request *r)
{
    char **copy = destination_argument(r);
    int rv = EXIT_OK;

    if (geteuid() != 0) {
        return EXIT_OK;
    }
    if (command_is_among(r->command, "serve start join")) {
        rv = destination_check_new_member(r->args[0]);
    } else if (r->command->id == COMMAND_RENAME) {
        rv = directory_check_links(r->args[1]);
    } else if (copy != NULL && (rv = directory_check_links(*copy)) == EXIT_OK) {
        hold(copy, r->n == 2 ? r->args[copy == r->args] : NULL);
    }
    for (unsigned i = 0; rv == EXIT_OK && command_is_among(r->command, "serve run archive") && i < r->n_urls; i++) {
        char path[PATH_MAX];

        if (url_local_path(r->urls[i], path, sizeof path)) {
            rv = directory_check_links(path);
        }
    }
    return rv;
}

const char *destination_real_path(const char *path, char out[REAL_PATH_SIZE])
{
    size_t n = strlen(path);

    if (!is_held || path[0] != '/') {
        return real_path(path, out);
    }
    for (; n > 1 && path[n - 1] == '/'; n--) {
    }
    snprintf(out, REAL_PATH_SIZE, "%.*s", (int)n, path);
    return out;
}
