#include "ext/conn/lookup.h"

#include <sqlite3ext.h>

#include "vfs/file/forked.h"

struct dfile *lookup_file(struct conn *c)
{
    sqlite3_file *file = NULL;

    if (c->lib->api->file_control(c->db, "main", SQLITE_FCNTL_FILE_POINTER, &file) == SQLITE_OK &&
        file_of(file) != NULL) {
        return file_of(file);
    }
    return c->files != NULL && c->files->next == NULL ? c->files : NULL;
}

struct hosted *lookup_member(struct conn *c)
{
    struct dfile *f = lookup_file(c);
    struct err e;

    if (f != NULL) {
        (void)file_rejoin(f, &e); /* if this fails, the registry finds no member below */
    }
    return f != NULL ? registry_of(f->db) : NULL;
}
