#include "tools/dust/http/util/local_user.h"

#include <dirent.h>
#include <grp.h>
#include <limits.h>
#include <pwd.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "tools/dust/common/identity.h"
#include "vfs/util/acl.h"

#define GROUPS_MAX (IDENTITY_GROUPS_MAX + 1)
#define PASSWD_TEXT_SIZE 16384

struct group_list {
    int n;
    gid_t ids[GROUPS_MAX];
};

/* What is known of a user's groups. A group can also take rights away, so those that it may have matter too. */
struct groups {
    struct group_list certain, possible;
    bool is_complete; /* otherwise any group is possible */
};

static bool has_group(const struct group_list *list, gid_t id)
{
    for (int i = 0; i < list->n; i++) {
        if (list->ids[i] == id) {
            return true;
        }
    }
    return false;
}

/* ---- the user's groups ---- */

static void read_listed(uid_t user, struct groups *out)
{
    struct passwd entry, *found = NULL;
    char text[PASSWD_TEXT_SIZE];
    int n = GROUPS_MAX;

    if (getpwuid_r(user, &entry, text, sizeof text, &found) != 0 || found == NULL) {
        return;
    }
    out->is_complete = getgrouplist(entry.pw_name, entry.pw_gid, out->certain.ids, &n) >= 0;
    out->certain.n = out->is_complete ? n : 0;
    out->possible = out->certain;
}

static void add_process(struct groups *all, const struct identity *process, bool is_first)
{
    struct group_list own = {.n = process->n_groups + 1, .ids = {process->group}};
    int kept = 0;

    memcpy(own.ids + 1, process->groups, (size_t)process->n_groups * sizeof(gid_t));
    if (is_first) {
        *all = (struct groups){.certain = own, .is_complete = true};
    }
    for (int i = 0; i < all->certain.n; i++) {
        if (has_group(&own, all->certain.ids[i])) {
            all->certain.ids[kept++] = all->certain.ids[i];
        }
    }
    all->certain.n = kept;
    for (int i = 0; i < own.n && all->is_complete; i++) {
        if (!has_group(&all->possible, own.ids[i])) {
            all->possible.ids[all->possible.n++] = own.ids[i];
            all->is_complete = all->possible.n < GROUPS_MAX;
        }
    }
}

/* Only root can see which of a user's processes has a socket, so this goes by all of them. */
static void read_running(uid_t user, struct groups *out)
{
    DIR *processes = opendir("/proc");
    const struct dirent *entry;
    struct identity process;
    bool is_first = true;

    if (processes == NULL) {
        return;
    }
    while ((entry = readdir(processes)) != NULL) {
        pid_t pid = (pid_t)strtol(entry->d_name, NULL, 10);

        if (pid > 0 && identity_read(pid, &process) && process.user == user) {
            add_process(out, &process, is_first);
            is_first = false;
        }
    }
    closedir(processes);
}

/* Returns NULL if memory has run out. */
static const struct groups *load(struct groups **kept, uid_t user, void (*read_groups)(uid_t user, struct groups *out))
{
    if (*kept == NULL) {
        *kept = calloc(1, sizeof **kept);
        if (*kept != NULL) {
            read_groups(user, *kept);
        }
    }
    return *kept;
}

/* ---- the rights ---- */

static bool grants(const struct acl_entry *entry, unsigned rights)
{
    return (entry->rights & rights) == rights;
}

/* Decides for a user that has no entry of its own. `groups` is NULL if nothing is known of them. */
static bool groups_allow(const struct acl *acl, gid_t files_group, const struct groups *groups, unsigned rights)
{
    bool may_be_shut_out = false;

    for (const struct acl_entry *entry = acl->entries; entry < acl->entries + acl->n; entry++) {
        gid_t id = entry->tag == ACL_TAG_GROUP ? files_group : entry->id;

        if (entry->tag == ACL_TAG_OTHER) {
            return grants(entry, rights) && !may_be_shut_out; /* it is the last one */
        }
        if (entry->tag != ACL_TAG_GROUP && entry->tag != ACL_TAG_NAMED_GROUP) {
            continue;
        }
        if (grants(entry, rights) && groups != NULL && has_group(&groups->certain, id)) {
            return true;
        }
        if (!grants(entry, rights) && (groups == NULL || !groups->is_complete || has_group(&groups->possible, id))) {
            may_be_shut_out = true;
        }
    }
    return false;
}

static bool has_rights(struct local_user *user, const char *path, unsigned rights)
{
    bool is_granted_to_any = false;
    struct stat st;
    struct acl acl;

    if (lstat(path, &st) != 0 || S_ISLNK(st.st_mode)) {
        return false;
    }
    acl_read(path, st.st_mode, &acl);
    for (const struct acl_entry *entry = acl.entries; entry < acl.entries + acl.n; entry++) {
        if (entry->tag != ACL_TAG_OWNER && entry->tag != ACL_TAG_NAMED_USER) {
            is_granted_to_any = is_granted_to_any || grants(entry, rights);
        } else if (user->id == (entry->tag == ACL_TAG_OWNER ? st.st_uid : entry->id)) {
            return grants(entry, rights);
        }
    }
    if (!is_granted_to_any) {
        return false;
    }
    return groups_allow(&acl, st.st_gid, NULL, rights) ||
           groups_allow(&acl, st.st_gid, load(&user->listed, user->id, read_listed), rights) ||
           groups_allow(&acl, st.st_gid, load(&user->running, user->id, read_running), rights);
}

bool local_user_may(struct local_user *user, const char *path, unsigned rights)
{
    char above[PATH_MAX];

    if (snprintf(above, sizeof above, "%s", path) >= (int)sizeof above || !has_rights(user, path, rights)) {
        return false;
    }
    for (char *slash = strrchr(above, '/'); slash != NULL && slash != above; slash = strrchr(above, '/')) {
        *slash = '\0';
        if (!has_rights(user, above, X_OK)) {
            return false;
        }
    }
    return true;
}

void local_user_deinit(struct local_user *user)
{
    free(user->listed);
    free(user->running);
}
