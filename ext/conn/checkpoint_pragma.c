#include "ext/conn/checkpoint_pragma.h"

#include <sqlite3ext.h>

#include "ext/util/target.h"
#include "vfs/file/up_to_date.h"

/* Runs a checkpoint of each file that a PRAGMA wal_checkpoint means: the named one, or all of the connection's. */
void checkpoint_pragma_begin(struct conn *c, const char *sql)
{
    struct pragma_text pragma;
    const struct dfile *named;
    struct err e;

    if (!pragma_of(sql, &pragma) || strcasecmp(pragma.name, "wal_checkpoint") != 0) {
        return;
    }
    named = pragma.schema[0] != '\0' ? layered_file_of(c->lib, c->db, pragma.schema) : NULL;
    for (struct dfile *f = c->files; f != NULL; f = f->next) {
        if ((pragma.schema[0] == '\0' || f == named) && file_checkpoint_in_mode(f, pragma.value, &e) != DUST_OK) {
            (void)file_fail(f, &e, false);

            /* The statement hook has no other way to make the statement fail. */
            c->lib->api->interruptx(c->db);
        }
    }
}
