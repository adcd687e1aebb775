#include "ext/conn/vacuum.h"

#include <sqlite3ext.h>
#include <stdio.h>

#include "ext/util/target.h"

/* Passes the page size that the program has asked for to SQLite just before a VACUUM INTO, which alone may use it. */
void vacuum_set_page_size(struct conn *c, const char *sql)
{
    const sqlite3_api_routines *api = c->lib->api;
    sqlite3_file *file = NULL;
    struct dfile *f;
    char pragma[48];

    if (!is_vacuum(sql) || api->file_control(c->db, "main", SQLITE_FCNTL_FILE_POINTER, (void *)&file) != SQLITE_OK) {
        return;
    }
    f = file_of(file);
    if (f == NULL || f->vacuum_page_size == 0) {
        return;
    }

    /* For a plain VACUUM, a size of 0 takes back any that SQLite was given earlier. */
    if (!is_vacuum_into(sql)) {
        f->vacuum_page_size = 0;
    }
    snprintf(pragma, sizeof pragma, "PRAGMA main.page_size=%u", f->vacuum_page_size);

    /* The flags keep the statement hook and the file from intercepting this PRAGMA. */
    c->inside = f->own_pragma = true;
    api->exec(c->db, pragma, NULL, NULL, NULL);
    c->inside = f->own_pragma = false;
}
