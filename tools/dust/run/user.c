/* The files in /etc are read directly, because the static command cannot load the C library's name services. */
#include "tools/dust/run/user.h"

#include <errno.h>
#include <fnmatch.h>
#include <grp.h>
#include <pwd.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <unistd.h>

#include "tools/dust/common/complain.h"
#include "vfs/util/text_match.h"
#include "vfs/util/variables.h"

#define GROUPS_MAX 256U

/* Looks the user up in /etc/passwd. The result lasts until the next call. NULL: the user has only a number, as is usual
 * in a container. */
static const struct passwd *find_account(uid_t user)
{
    FILE *file = fopen("/etc/passwd", "re");
    const struct passwd *account;

    if (file == NULL) {
        return NULL;
    }
    do {
        account = fgetpwent(file);
    } while (account != NULL && account->pw_uid != user);
    fclose(file);
    return account;
}

static bool is_in_group(const char *name, const struct group *group)
{
    for (char *const *member = group->gr_mem; *member != NULL; member++) {
        if (strcmp(*member, name) == 0) {
            return true;
        }
    }
    return false;
}

/* Lists the groups in /etc/group that have this user as a member, and returns their number. */
static size_t find_groups(const char *name, gid_t out[GROUPS_MAX])
{
    FILE *file = fopen("/etc/group", "re");
    size_t n = 0;

    if (file == NULL) {
        return 0;
    }
    for (const struct group *group; n < GROUPS_MAX && (group = fgetgrent(file)) != NULL;) {
        if (is_in_group(name, group)) {
            out[n++] = group->gr_gid;
        }
    }
    fclose(file);
    return n;
}

/* Changes this process to another user for good, with that user's groups and variables. A user without an account gets
 * the group with the same number. */
int user_become(uid_t user)
{
    const struct passwd *account = find_account(user);
    gid_t groups[GROUPS_MAX], own_group = account != NULL ? account->pw_gid : user;
    size_t n_groups = account != NULL ? find_groups(account->pw_name, groups) : 0;

    /* The user changes last, because only root may change the groups. */
    if (setgroups(n_groups, groups) != 0 || setgid(own_group) != 0 || setuid(user) != 0) {
        return complain(EXIT_FAILED,
            "cannot become the user %u, whose `dust run` has the directory: %s. Run this as that user", (unsigned)user,
            strerror(errno));
    }
    prctl(PR_SET_DUMPABLE, 1); /* the change has cleared it, and the view has to inspect this process's children */
    if (account != NULL) {
        setenv("HOME", account->pw_dir, 1);
        setenv("USER", account->pw_name, 1);
        setenv("LOGNAME", account->pw_name, 1);
    }
    return EXIT_OK;
}

/* Goes by the variable's name, and by a password in a URL. */
static bool looks_secret(const char *entry, const char *name)
{
    static const char *const signs[] = {
        "PASS", "_PW", "SECRET", "TOKEN", "KEY", "CRED", "AUTH", "PRIVATE", "COOKIE", "DSN"};
    static const char *const paths[] = {"DUST_KEYFILE", SECRET_FILE_VARIABLES, "SSH_AUTH_SOCK", "XAUTHORITY"};

    if (IS_AMONG(name, paths)) {
        return false;
    }
    for (size_t i = 0; i < sizeof signs / sizeof signs[0]; i++) {
        if (strcasestr(name, signs[i]) != NULL) {
            return true;
        }
    }
    return fnmatch("*://*:*@*", entry, 0) == 0;
}

void user_announce_secrets(uid_t user)
{
    char names[1024] = "", name[64];

    for (char **entry = environ; *entry != NULL; entry++) {
        size_t n = strlen(names);

        snprintf(name, sizeof name, "%.*s", (int)strcspn(*entry, "="), *entry);
        if (looks_secret(*entry, name)) {
            snprintf(names + n, sizeof names - n, "%s%s", n != 0 ? ", " : "", name);
        }
    }
    if (names[0] != '\0') {
        log_warning("the command runs as user %u, who can then read root's environment, including %s. Add --as-root to "
                    "stay root, or leave that out with `env -u`",
            (unsigned)user, names);
    }
}
