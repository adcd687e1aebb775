/* See permission.h. */
#include "ext/member/permission.h"

#include <errno.h>
#include <fcntl.h>
#include <sqlite3ext.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "ext/member/kept.h"
#include "ext/member/opener.h"
#include "ext/member/option_table.h"
#include "ext/member/registry.h"
#include "ext/util/folder.h"
#include "ext/util/sqlite_api.h"
#include "raft/identity/label.h"
#include "raft/identity/owning_member.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/ownership.h"
#include "vfs/paths/placeholder.h"
#include "vfs/util/off_stack.h"

/* Is this process refused this access to the path? Only a definite refusal counts. Any other failure is left for the
 * open to report. */
static bool is_denied(const char *path, int mode)
{
    if (faccessat(AT_FDCWD, path, mode, AT_EACCESS) == 0) {
        return false;
    }
    /* EPERM means an immutable file, or a seccomp filter that does not know faccessat2. */
    if (errno == EPERM && access(path, mode) == 0) {
        return false;
    }
    return errno == EACCES || errno == EROFS || errno == EPERM;
}

static bool file_is_denied(const char *path)
{
    char name[DATA_PATH_SIZE];

    return is_denied(placeholder_name(path, name), W_OK);
}

static bool parent_is_denied(const char *path)
{
    const char *slash = strrchr(path, '/');
    char parent[PATH_SIZE];

    if (slash == NULL) {
        return false;
    }
    snprintf(parent, sizeof parent, "%.*s/", (int)(slash - path), path);
    return is_denied(parent, W_OK);
}

/* Does any process host the member? */
static bool is_running(const char *path, const char *dir)
{
    struct hosted *h;
    bool has_host;

    /* If this process has the host file open, opening and closing it again would release the lock. */
    visit_begin();
    h = registry_find_folder(path);
    has_host = h != NULL ? atomic_load(&h->node) != NULL || hostlock_holder(&h->db->lock) != 0 : folder_in_use(dir);
    visit_end();
    return has_host;
}

/* An added database has no host while it is asleep, and its file may lag then. */
static bool can_be_woken(const char *path)
{
    OFF_STACK(char, first, FIRST_PATH_SIZE);
    OFF_STACK(char, dir, DATA_PATH_SIZE);

    if (!label_exists(path) || owning_member_by_label(path, first, NULL) != DUST_OK || first[0] == '\0') {
        return false;
    }
    data_dir(dir, DATA_PATH_SIZE, first);
    if (file_is_denied(first) || is_denied(dir, R_OK | W_OK | X_OK)) {
        return false;
    }
    return is_running(first, dir);
}

static bool has_data_directory(const char *path, char dir[PATH_SIZE])
{
    return snprintf(dir, PATH_SIZE, "%s" DATA_SUFFIX, path) < PATH_SIZE && faccessat(AT_FDCWD, dir, F_OK, 0) == 0;
}

enum permission permission_of(const char *path)
{
    char dir[PATH_SIZE];
    struct stat st;
    bool shut_out;

    if (!has_data_directory(path, dir) || placeholder_stat(path, &st) != 0) {
        return PERMISSION_WRITE;
    }
    shut_out = is_denied(dir, R_OK | W_OK | X_OK);
    if ((!shut_out && !file_is_denied(path) && !parent_is_denied(path)) || !registry_is_member_path(path)) {
        return PERMISSION_WRITE;
    }
    return !shut_out && (is_running(path, dir) || can_be_woken(path)) ? PERMISSION_READ_LIVE
                                                                      : PERMISSION_READ_CHECKPOINT;
}

int permission_refuse(const char *path, struct err *e)
{
    if (file_is_denied(path) || parent_is_denied(path)) {
        return err_set(e, DUST_REFUSED,
            "this user can only read the last checkpoint of %s. To use the member itself, run as a user who may write "
            "to that file and to its directory",
            path);
    }
    return err_set(e, DUST_REFUSED,
        "this user may not write to the state directory, and so can only read the last checkpoint of %s. Run `dust "
        "status` on it as root or as the owner of the state directory, which then takes the database's permissions",
        path);
}

/* Gets a connection's level from its URI, the variable or the member's kept options, in that order. */
static enum consistency level_of(struct sqlite_lib *lib, const char *name)
{
    const char *text = lib->api->uri_parameter(name, "consistency");
    OFF_STACK(char, first, FIRST_PATH_SIZE);
    OFF_STACK(char, dir, DATA_PATH_SIZE);
    struct start_options o;
    bool is_added = label_exists(name) && owning_member_by_label(name, first, NULL) == DUST_OK && first[0] != '\0';

    start_options_init(&o);
    if (text != NULL) {
        (void)option_parse(option_named("consistency"), FORM_PARAMETER, text, &o, NULL);
    }
    (void)kept_read(data_dir(dir, DATA_PATH_SIZE, is_added ? first : name), &o, NULL); /* this user may be shut out */
    return o.db.consistency;
}

int permission_check_level(struct sqlite_lib *lib, const char *name, const char **unmet, struct err *e)
{
    enum consistency level = level_of(lib, name);
    struct err why;

    *unmet = level > CONSISTENCY_LOCAL ? consistency_names[level] : NULL;

    /* The command sets the level of each of its connections, and dust_backup() reads at that of its caller. */
    if (*unmet == NULL || &dust_opener != NULL || registry_in_function) {
        return DUST_OK;
    }
    permission_refuse(name, &why);
    return err_set(e, DUST_REFUSED,
        "consistency=%s: %s. To read the checkpoint, which may be out of date, use consistency=local", *unmet,
        why.text);
}

/* Finds out what a new connection may do. If it can only read the last checkpoint, this logs why, or fails if its level
 * asks for current data. */
int permission_at_open(struct sqlite_lib *lib, const char *name, enum permission *out, struct err *e)
{
    const char *unmet;
    struct err why;

    *out = permission_of(name);
    if (*out != PERMISSION_READ_CHECKPOINT) {
        return DUST_OK;
    }
    ownership_follow_directory(name); /* any other connection does this once it has reached the member */
    if (permission_check_level(lib, name, &unmet, e) != DUST_OK) {
        return DUST_REFUSED;
    }
    permission_refuse(name, &why);
    sqlite_api_logf(lib, SQLITE_NOTICE, "%s", why.text);
    return DUST_OK;
}
