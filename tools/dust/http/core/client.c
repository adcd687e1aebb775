#include "tools/dust/http/core/client.h"

#include <libgen.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "raft/identity/label.h"
#include "raft/identity/root.h"
#include "vfs/paths/placeholder.h"

struct client *client_new(struct server *s, int socket, const struct sockaddr *address)
{
    struct client *c = calloc(1, sizeof *c);

    if (c == NULL) {
        return NULL;
    }
    c->server = s;
    c->user.id = s->socket_owners != NULL ? socket_owner(s->socket_owners, socket, address) : OWNER_UNKNOWN;
    c->may_do_everything = c->user.id == 0 || c->user.id == s->user;
    return c;
}

void client_free(struct client *c)
{
    local_user_deinit(&c->user);
    free(c);
}

/* Any change of a file's rights also changes its ctime, but perhaps within one tick of the clock. */
static bool is_unchanged(const struct stat *a, const struct stat *b)
{
    return a->st_dev == b->st_dev && a->st_ino == b->st_ino && a->st_mode == b->st_mode && a->st_uid == b->st_uid &&
           a->st_gid == b->st_gid && a->st_ctim.tv_sec == b->st_ctim.tv_sec && a->st_ctim.tv_nsec == b->st_ctim.tv_nsec;
}

bool client_may_write(struct client *c, const char *database_path)
{
    char file[DATA_PATH_SIZE];
    struct stat st;

    if (c->may_do_everything) {
        return true;
    }
    if (c->user.id == OWNER_UNKNOWN) {
        return false;
    }

    /* Most requests are for the same database as the one before. */
    if (c->has_database && stat(database_path, &st) == 0 && is_unchanged(&st, &c->written)) {
        return true;
    }
    placeholder_name(database_path, file);
    if (stat(file, &st) != 0 || !local_user_may(&c->user, file, R_OK | W_OK)) {
        return false;
    }
    c->has_database = true;
    c->written = st;
    return true;
}

bool client_owns_member(struct client *c)
{
    return c->may_do_everything || (client_may_write(c, c->server->path) && c->written.st_uid == c->user.id);
}

bool client_may_ask_for(struct client *c, const char *name)
{
    char path[PATH_MAX];
    struct root root;
    struct err e;

    /* A writer of any database can read all names in dust_databases. */
    if (c->has_database || client_may_write(c, c->server->path)) {
        return true;
    }
    if (root_load(c->server->path, &root, &e) != DUST_OK ||
        snprintf(path, sizeof path, "%s/%s", root.dir, name) >= (int)sizeof path) {
        return false;
    }
    return label_exists(path) && client_may_write(c, path);
}

bool client_may_change_directory(struct client *c, const char *path)
{
    char copy[PATH_MAX], *directory = copy;
    struct stat st;

    if (c->may_do_everything) {
        return true;
    }
    snprintf(copy, sizeof copy, "%s", path);
    do {
        directory = dirname(directory);
    } while (directory[1] != '\0' && lstat(directory, &st) != 0);
    return c->user.id != OWNER_UNKNOWN && local_user_may(&c->user, directory, W_OK | X_OK);
}
