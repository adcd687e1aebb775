#include "ext/member/classify.h"

#include <errno.h>
#include <string.h>
#include <unistd.h>

#include "ext/member/leftover.h"
#include "ext/member/registry.h"
#include "ext/member/restoring.h"
#include "raft/identity/label.h"
#include "raft/identity/root.h"
#include "vfs/disk/unmark.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/place.h"

static bool has_member_file(const char *path)
{
    return access(DATA_FILE(path, DATA_MEMBER), F_OK) == 0;
}

static bool lacks_member_and_log(const char *path)
{
    if (has_member_file(path) || errno != ENOENT) {
        return false;
    }
    return access(DATA_FILE(path, DATA_LOG), F_OK) != 0 && errno == ENOENT;
}

static bool has_moved(const char *path)
{
    const struct hosted *h;
    bool is_elsewhere;

    visit_begin();
    h = registry_find_folder(path);
    is_elsewhere = h != NULL && place_lost(&h->db->host_place, DATA_IN(h->db->dir, DATA_HOST));
    visit_end();
    return is_elsewhere;
}

/* Works out a path's state from this process's members and from the files in the data directory, without reading the
 * database. */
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
    if (lacks_member_and_log(path)) { /* a label has come since the first look: this is no member's own directory */
        return PATH_LEFTOVER;
    }
    return has_moved(path) ? PATH_MOVED : PATH_MEMBER;
}

/* Works out a path's state: a restore counts first, then the data directory, and without one the file's header
 * marker. */
enum path_state classify(sqlite3_vfs *base, const char *path)
{
    struct err why;
    int restore = registry_find(path, (int)strlen(path)) != NULL ? DUST_OK : restoring_check(path, &why);
    enum path_state state = classify_directory(path);
    struct file_facts file;

    if (restore == DUST_BUSY) {
        return PATH_BEING_RESTORED;
    }

    /* An interrupted restore no longer counts once a member has been started on the file. */
    if (restore != DUST_OK && state != PATH_ADDED && (!has_member_file(path) || state == PATH_ABANDONED)) {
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
    struct member self;

    if (member_load(DATA_DIR(path), &self, NULL) == DUST_OK && (!member_is_alone(&self) || root_is_fixed(path))) {
        return PATH_REPLACED;
    }
    return PATH_REPLACED_SINGLE; /* or another process has just set the directory aside, which the action notices */
}
