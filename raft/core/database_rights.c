#include "raft/core/database_rights.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "vfs/paths/placeholder.h"
#include "vfs/util/fd.h"
#include "vfs/util/file_rights.h"
#include "vfs/util/off_stack.h"

/* Who can pass through the directory that the first `len` bytes of this path name? False: it does not exist. */
static bool read_passage(const char *path, size_t len, struct shared_rights *out)
{
    OFF_STACK(char, directory, DATA_PATH_SIZE);
    struct stat st;

    snprintf(directory, DATA_PATH_SIZE, "%.*s/", (int)len, path);
    if (stat(directory, &st) != 0) {
        return false;
    }
    out->group = st.st_gid;
    acl_read(directory, st.st_mode, &out->acl);
    for (struct acl_entry *entry = out->acl.entries; entry < out->acl.entries + out->acl.n; entry++) {
        entry->rights = (entry->rights & X_OK) != 0 ? R_OK | W_OK | X_OK : 0;
    }
    shared_rights_simplify(out);
    return true;
}

/* The other members create the directories like their own roots, so the file has to keep out whom these do. One that is like the
 * root may be such a copy, and does not count. */
static void narrow_to_directories(const struct database_file *file, struct shared_rights *rights)
{
    const char *name = file->own_path + strlen(file->own_path) - file->name_len;
    OFF_STACK(struct shared_rights, passage, 1);
    uint64_t of_root;

    if (strchr(name, '/') == NULL || !read_passage(file->own_path, (size_t)(name - 1 - file->own_path), passage)) {
        return;
    }
    of_root = shared_rights_hash(passage);
    for (const char *at = name; (at = strchr(at, '/')) != NULL; at++) {
        if (read_passage(file->own_path, (size_t)(at - file->own_path), passage) &&
            shared_rights_hash(passage) != of_root) {
            shared_rights_narrow(rights, passage);
        }
    }
}

void database_rights_read(const struct database_file *file, struct open_rights *open)
{
    struct acl *acl = &open->rights.acl;
    unsigned n_entries;

    (void)fstat(open->fd, &open->st);
    open->rights.group = open->st.st_gid;
    acl_read(FD_LINK(open->fd), open->st.st_mode, acl);
    n_entries = acl->n;
    if (open->st.st_uid != open->first_owner) {
        acl_unname(acl, open->first_owner, ACL_NO_ID);
        acl_apply_mask(acl);
    }
    open->names_first_owner = acl->n != n_entries;
    shared_rights_simplify(&open->rights);
    narrow_to_directories(file, &open->rights);
}

bool database_rights_open(const char *first, const struct database_file *file, struct open_rights *out)
{
    OFF_STACK(char, name, DATA_PATH_SIZE);
    const char *model = placeholder_model(first, name);

    if (lstat(model, &out->st) != 0) {
        return false;
    }
    out->first_owner = out->st.st_uid;
    out->fd = fd_high(open(file->id == 0 ? model : file->path, O_PATH | O_NOFOLLOW | O_CLOEXEC));
    if (out->fd < 0 || fstat(out->fd, &out->st) != 0 || !S_ISREG(out->st.st_mode)) {
        fd_close(out->fd);
        return false;
    }
    database_rights_read(file, out);
    return true;
}

bool database_rights_set(const struct open_rights *open, const struct shared_rights *rights)
{
    OFF_STACK(struct file_rights, whole, 1);

    /* A second name may be that of a file elsewhere, which root must not open up. */
    if (open->st.st_nlink != 1 && geteuid() == 0 && open->st.st_uid != open->first_owner) {
        errno = EMLINK;
        return false;
    }
    whole->uid = open->st.st_uid;
    whole->gid = rights->group != ACL_NO_ID ? rights->group : open->st.st_gid;
    whole->mode = S_IFREG;
    whole->access = rights->acl;
    file_rights_allow_owner(whole, open->st.st_mode);
    if (open->names_first_owner) {
        acl_name_owner(&whole->access, open->first_owner);
    }
    acl_add_mask(&whole->access);
    return file_rights_set(open->fd, whole);
}
