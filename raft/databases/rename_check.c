#include "raft/databases/rename_check.h"

#include <stdio.h>
#include <string.h>

#include "raft/replication/catalog.h"
#include "raft/replication/renames.h"

bool names_collide(const char *a, const char *b)
{
    return strcmp(a, b) == 0 || name_is_below(a, b) || name_is_below(b, a);
}

/* Returns a database that is in the way of this name, or NULL. */
static const struct catalog_row *find_collision(const struct node *n, const char *name)
{
    for (unsigned i = 0; i < catalog_size(n); i++) {
        const struct catalog_row *row = catalog_at(n, i);

        if (row->dropped_at == 0 && names_collide(row->listing.name, name)) {
            return row;
        }
    }
    return NULL;
}

/* Checks that one database has content, and that the name which the rename gives it is valid and free. */
static int check_row(
    const struct node *n, const struct renaming *r, const struct catalog_row *row, bool may_collide, struct err *e)
{
    char name[2 * DATABASE_NAME_MAX + 1];
    const struct catalog_row *other;
    int rv;

    if (!row_has_content(row)) {
        return err_set(e, DUST_BUSY,
            "the database %s is still being created. Try again later, or drop it if that was interrupted",
            row->listing.name);
    }
    snprintf(name, sizeof name, "%s%s", r->to, row->listing.name + strlen(r->from));
    rv = database_name_check(name, strlen(name), e);
    if (rv != DUST_OK) {
        return rv;
    }
    other = may_collide ? find_collision(n, name) : NULL;
    if (other != NULL) {
        return err_set(e, DUST_EXISTS,
            "%s cannot be renamed to %s, because the cluster has the database %s. Drop that, or choose another name",
            row->listing.name, name, other->listing.name);
    }
    return DUST_OK;
}

static bool is_source(const struct envelope *v, const struct renaming *r, const struct listing *l)
{
    return r->is_directory ? name_is_below(l->name, r->from) : l->id == v->database && strcmp(l->name, r->from) == 0;
}

/* Checks a rename against the catalog: its source has to exist, and each database that it moves has to get a valid,
 * free name. */
int rename_check(const struct node *n, const struct envelope *v, struct err *e)
{
    bool has_source = false, may_collide;
    struct renaming r;

    (void)renaming_read(v, &r);
    if (name_is_below(r.to, r.from)) {
        return err_set(e, DUST_MISUSE, "%s cannot be moved into itself. Choose a name outside it", r.from);
    }
    may_collide = find_collision(n, r.to) != NULL; /* else a large directory would take quadratic time */
    for (unsigned i = 0; i < catalog_size(n); i++) {
        const struct catalog_row *row = catalog_at(n, i);

        if (row->dropped_at == 0 && is_source(v, &r, &row->listing)) {
            int rv = check_row(n, &r, row, may_collide, e);

            if (rv != DUST_OK) {
                return rv;
            }
            has_source = true;
        }
    }
    if (!has_source) {
        return err_set(e, DUST_NOTFOUND,
            "the cluster has no database %s, and none below it: see `dust databases` or the table dust_databases",
            r.from);
    }
    return DUST_OK;
}
