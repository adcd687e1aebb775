#include "ext/conn/checkpoint_pragma.h"

#include <sqlite3ext.h>

#include "ext/util/target.h"
#include "vfs/file/up_to_date.h"

struct checkpoint_pragma {
    char schema[TARGET_NAME_MAX]; /* "": all */
    char mode[TARGET_NAME_MAX];
};

/* Copies the next token into `out`. If the token does not fit, `out` is empty. */
static void copy_next(const char **sql, char out[TARGET_NAME_MAX])
{
    struct token t = next_token(sql);

    token_copy((struct token){t.at, t.n < TARGET_NAME_MAX ? t.n : 0}, out);
}

/* Reads `PRAGMA [schema.]wal_checkpoint`, with an optional mode after "(" or "=". False: it is another statement. */
static bool parse(const char *sql, struct checkpoint_pragma *out)
{
    char name[TARGET_NAME_MAX];
    struct token after;

    if (!token_is(first_token(&sql), "PRAGMA")) {
        return false;
    }
    out->schema[0] = out->mode[0] = '\0';
    copy_next(&sql, name);
    after = next_token(&sql);
    if (token_is(after, ".")) {
        memcpy(out->schema, name, sizeof name);
        copy_next(&sql, name);
        after = next_token(&sql);
    }
    if (token_is(after, "(") || token_is(after, "=")) {
        copy_next(&sql, out->mode);
    }
    return strcasecmp(name, "wal_checkpoint") == 0;
}

/* Runs a checkpoint of each file that a PRAGMA wal_checkpoint means: the named one, or all of the connection's. */
void checkpoint_pragma_begin(struct conn *c, const char *sql)
{
    struct checkpoint_pragma pragma;
    const struct dfile *named;
    struct err e;

    if (!parse(sql, &pragma)) {
        return;
    }
    named = pragma.schema[0] != '\0' ? layered_file_of(c->lib, c->db, pragma.schema) : NULL;
    for (struct dfile *f = c->files; f != NULL; f = f->next) {
        if ((pragma.schema[0] == '\0' || f == named) && file_checkpoint_in_mode(f, pragma.mode, &e) != DUST_OK) {
            (void)file_fail(f, &e, false);

            /* The statement hook has no other way to make the statement fail. */
            c->lib->api->interruptx(c->db);
        }
    }
}
