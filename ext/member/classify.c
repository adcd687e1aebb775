#include "ext/member/classify.h"

#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "ext/member/leftover.h"
#include "ext/member/registry.h"
#include "ext/member/restoring.h"
#include "raft/identity/label.h"
#include "raft/identity/root.h"
#include "vfs/disk/unmark.h"
#include "vfs/util/path.h"
#include "vfs/util/place.h"

#define NAME_SIZE (PATH_SIZE + 16)

static bool has_member_file(const char *path)
{
    char name[NAME_SIZE];

    snprintf(name, sizeof name, "%s-dust/member", path);
    return access(name, F_OK) == 0;
}

static bool has_moved(const char *path)
{
    const struct hosted *h = registry_find_folder(path);
    char old_name[NAME_SIZE];

    if (h == NULL) {
        return false;
    }
    snprintf(old_name, sizeof old_name, "%s/host", h->db->dir);
    return place_lost(&h->db->host_place, old_name);
}

enum path_state classify_directory(const char *path)
{
    if (registry_find(path, (int)strlen(path)) != NULL) {
        return PATH_RUNNING;
    }
    if (!registry_is_member_path(path)) {
        return PATH_PLAIN;
    }
    if (label_exists(path)) {
        return PATH_ADDED;
    }
    if (leftover_is(path)) {
        return has_member_file(path) ? PATH_ABANDONED : PATH_LEFTOVER;
    }
    return has_moved(path) ? PATH_MOVED : PATH_MEMBER;
}

enum path_state classify(sqlite3_vfs *base, const char *path)
{
    struct err why;
    int restore = registry_find(path, (int)strlen(path)) != NULL ? DUST_OK : restoring_check(path, &why);
    enum path_state state = classify_directory(path);
    struct file_facts file;

    if (restore == DUST_BUSY) {
        return PATH_BEING_RESTORED;
    }
    if (restore != DUST_OK && (!has_member_file(path) || state == PATH_ABANDONED)) {
        return PATH_RESTORE_INTERRUPTED;
    }
    if (state != PATH_PLAIN || base == NULL) {
        return state;
    }
    file = unmark_inspect(base, path);
    if (file.kind != FILE_MARKED) {
        return PATH_PLAIN;
    }
    return file.alone ? PATH_COPY_OF_SINGLE : PATH_COPY;
}

enum path_state classify_replaced(const char *path)
{
    char dir[NAME_SIZE];
    struct member self;

    snprintf(dir, sizeof dir, "%s-dust", path);
    if (member_load(dir, &self, NULL) == DUST_OK && (!member_is_alone(&self) || root_is_fixed(path))) {
        return PATH_REPLACED;
    }
    return PATH_REPLACED_SINGLE; /* or another process has just set the directory aside, which the action notices */
}
