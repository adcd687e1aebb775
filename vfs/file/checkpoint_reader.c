#include "vfs/file/checkpoint_reader.h"

#include <sqlite3ext.h>
#include <stdlib.h>
#include <strings.h>

struct reader {
    sqlite3_io_methods methods; /* first, so that the file's pointer to them leads here */
    const sqlite3_io_methods *real;
    struct sqlite_lib *lib;
    const char *level;
};

static struct reader *reader_of(sqlite3_file *file)
{
    return (struct reader *)(void *)file->pMethods;
}

static int reader_close(sqlite3_file *file)
{
    struct reader *r = reader_of(file);

    file->pMethods = r->real;
    free(r);
    return file->pMethods->xClose(file);
}

static int reader_control(sqlite3_file *file, int op, void *arg)
{
    struct reader *r = reader_of(file);
    char **pragma = arg; /* the answer, the name and the value */

    if (op != SQLITE_FCNTL_PRAGMA || strcasecmp(pragma[1], "dust_consistency") != 0) {
        return r->real->xFileControl(file, op, arg);
    }
    if (pragma[2] == NULL && r->level != NULL) {
        pragma[0] = r->lib->api->mprintf("%s", r->level);
        return pragma[0] != NULL ? SQLITE_OK : SQLITE_NOMEM;
    }
    if (pragma[2] == NULL || strcasecmp(pragma[2], "stale") == 0 || strcasecmp(pragma[2], "local") == 0) {
        r->level = NULL;
        return SQLITE_NOTFOUND;
    }
    pragma[0] = r->lib->api->mprintf("dust_consistency: \"%s\" is not possible, because this user can only read the "
                                     "last checkpoint. Run as a user who may write to the database and its directory, "
                                     "or accept older data with --consistency local or consistency=local",
        pragma[2]);
    return SQLITE_ERROR;
}

int checkpoint_reader_wrap(struct sqlite_lib *lib, sqlite3_file *file, const char *level)
{
    if (file->pMethods->xClose != reader_close) {
        struct reader *r = malloc(sizeof *r);

        if (r == NULL) {
            return SQLITE_NOMEM;
        }
        *r = (struct reader){.methods = *file->pMethods, .real = file->pMethods, .lib = lib};
        r->methods.xClose = reader_close;
        r->methods.xFileControl = reader_control;
        file->pMethods = &r->methods;
    }
    reader_of(file)->level = level;
    return SQLITE_OK;
}
