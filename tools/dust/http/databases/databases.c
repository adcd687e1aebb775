#include "tools/dust/http/databases/databases.h"

#include <errno.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "raft/identity/root.h"
#include "tools/dust/common/file_uri.h"
#include "tools/dust/common/statement.h"
#include "tools/dust/common/utf8.h"
#include "tools/dust/http/cluster/cluster_view.h"
#include "tools/dust/http/core/access.h"
#include "tools/dust/http/core/reply.h"
#include "tools/dust/http/core/users.h"
#include "tools/dust/http/databases/database_pool.h"
#include "tools/dust/http/databases/lookup.h"
#include "tools/dust/http/sql/member.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/data_scope.h"
#include "vfs/paths/patterns.h"

void databases_list(struct http_request *r)
{
    json_object *result;
    struct view v;

    if (!view_read(r, VIEW_DATABASES, &v)) {
        return;
    }
    result = json_object_new_object();
    put(result, "databases", json_object_get(v.databases));
    view_free(&v);
    reply_json(r, 200, result);
}

/* ---- PUT ---- */

/* Decides whether the database has been created completely. A create that was interrupted leaves the name without
 * content, and the next one completes it. */
static bool has_content(const struct found *found)
{
    return found->exists && strcmp(found->state, "importing") != 0;
}

/* Is there anything at `path` with this suffix, even a broken link? */
static bool is_taken(const char *path, const char *suffix)
{
    char whole[PATH_MAX + 16];
    struct stat st;

    snprintf(whole, sizeof whole, "%s%s", path, suffix);
    return lstat(whole, &st) == 0;
}

/* Decides whether --db leaves this path out. Opening such a path would create a plain file, unless it is a database
 * already. */
static bool is_outside_patterns(const char *path)
{
    const char *patterns = getenv("DUST_DB");

    if (getenv(DATA_SCOPE_VARIABLE) != NULL) {
        return false;
    }
    return patterns != NULL && patterns[0] != '\0' && !patterns_match(patterns, path) && !is_taken(path, DATA_SUFFIX);
}

/* Sets the path of the database to be created, if the server may create one there. A client chooses the name and much
 * of the content. That is safe only in a directory that was given over to dust, and not in, say, a home directory that
 * happens to hold the first database. Replies if it returns false. */
static bool choose_path(struct http_request *r, char path[PATH_MAX])
{
    struct root root;
    struct err e;

    if (root_load(r->server->path, &root, &e) != DUST_OK) {
        reply_error(r, 500, "%s", e.text);
    } else if (!is_taken(root.dir, "/" DIRECTORY_MEMBER)) {
        reply_error(r, 403,
            "this member was started on a file, so HTTP cannot create files beside it. Start it on its directory: "
            "dust serve DIR");
    } else if (snprintf(path, PATH_MAX, "%s/%s", root.dir, r->database) >= PATH_MAX) {
        reply_error(r, 400, "the database's path would be too long. Choose a shorter name");
    } else if (is_outside_patterns(path)) {
        reply_error(r, 403, "--db does not match \"%s\", so it would not be replicated. Choose a name that matches",
            r->database);
    }
    return r->status == 0;
}

/* Creates the directories in the name. Replies if it returns false. */
static bool make_directories(struct http_request *r, char *path)
{
    char *name = path + strlen(path) - strlen(r->database);
    struct stat st;

    for (char *slash = strchr(name, '/'); slash != NULL && r->status == 0; slash = strchr(slash + 1, '/')) {
        *slash = '\0';

        /* lstat does not follow a link, which could lead out of the member's directory. */
        if ((mkdir(path, 0777) != 0 && errno != EEXIST) || lstat(path, &st) != 0) {
            reply_error(r, 500, "cannot create the directory \"%s\": %s", name, strerror(errno));
        } else if (!S_ISDIR(st.st_mode)) {
            reply_error(r, 409, "\"%s\" is a file or a link, and not a directory. Choose another name", name);
        } else if (is_taken(path, "/" DIRECTORY_MEMBER)) {
            reply_error(r, 409, "the directory \"%s\" belongs to another member. Choose another name", name);
        }
        *slash = '/';
    }
    return r->status == 0;
}

/* Checks that nothing foreign has the path, and replies if it returns false. A file that is there already would be
 * imported, unless it has become this database meanwhile. */
static bool check_free(struct http_request *r, const char *path)
{
    struct found found;

    if (!is_taken(path, "") && !is_taken(path, DATA_SUFFIX)) {
        return true;
    }
    if (lookup_confirmed(r, &found) && found.exists &&
        (has_content(&found) || !http_database_is_gone(path, found.id))) {
        return true;
    }
    if (r->status == 0) {
        reply_error(r, 409,
            "this member has another file or directory called \"%s\" or \"%s-dust\". Move it away, or choose another "
            "name",
            r->database, r->database);
    }
    return false;
}

/* Creates the database on all members, by opening its file for this member, and replies. */
static void open_new(struct http_request *r, const char *path)
{
    const int flags = SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE | SQLITE_OPEN_NOFOLLOW | SQLITE_OPEN_URI;
    char *uri = file_uri_in_member(path, r->server->path, "");
    sqlite3 *db = NULL;
    int rc = uri != NULL ? sqlite3_open_v2(uri, &db, flags, "dust") : SQLITE_NOMEM;

    sqlite3_free(uri);
    if (rc == SQLITE_OK) {
        reply_empty(r, 201);
    } else {
        reply_error(r, (rc & 0xff) == SQLITE_BUSY ? 503 : 500, "cannot create the database: %s", sqlite3_errmsg(db));
    }
    sqlite3_close(db);
}

/* Answers a PUT for a database that does not exist yet. Requests create one at a time, or one would take another's
 * half-made file for a foreign one. */
static void create(struct http_request *r)
{
    static pthread_mutex_t creating = PTHREAD_MUTEX_INITIALIZER;
    char path[PATH_MAX];

    if (!is_utf8(r->database, strlen(r->database))) {
        reply_error(r, 400, "the name is not UTF-8. Encode it as UTF-8, and then with percent signs");
    } else if (choose_path(r, path) && access_check_directory(r, path) && make_directories(r, path)) {
        pthread_mutex_lock(&creating);
        if (atomic_load(&r->server->stopping)) {
            reply_error(r, 503, NOT_READY);
        } else if (check_free(r, path)) {
            open_new(r, path);
        }
        pthread_mutex_unlock(&creating);
    }
}

/* ---- DELETE ---- */

/* Drops the request's database on all members, and replies. */
static void drop(struct http_request *r, uint64_t id)
{
    struct session *s = session_take(r, SESSION_ADMIN, LEVEL_STALE);
    sqlite3_stmt *stmt = NULL;
    int rc;

    if (s == NULL) {
        return;
    }
    rc = statement_start(session_db(s), "SELECT dust_drop(?)", r->database, &stmt);
    if (rc == SQLITE_ROW) {
        reply_empty(r, 200);
    } else {
        reply_error(r, (rc & 0xff) == SQLITE_BUSY ? 503 : 500, "%s", sqlite3_errmsg(session_db(s)));
    }
    sqlite3_finalize(stmt);
    session_give(s);

    /* Even after an error the drop may commit, so the next request has to look the name up again. */
    database_pool_forget(r->server->database_pool, id);
}

/* Answers PUT /NAME/db, which creates a database unless it exists, and DELETE, which drops it. */
void databases_change(struct http_request *r)
{
    bool drops = strcmp(r->method, "DELETE") == 0;
    struct found found;

    if (drops && !access_check_permissions(r, MAY_LOAD | MAY_REMOVE)) {
        return;
    }
    if (!lookup_confirmed(r, &found)) {
        return;
    }
    if (!drops && has_content(&found)) {
        reply_empty(r, 200);
    } else if (!drops) {
        create(r);
    } else if (!found.exists) {
        lookup_reply_unknown(r);
    } else if (found.id == 0) {
        reply_error(r, 409, "the member's first database cannot be dropped. To empty it, load an empty database");
    } else if (access_check_database(r, found.path) && access_check_directory(r, found.path)) {
        drop(r, found.id);
    }
    atomic_store(&r->server->data.counted_until_ms, 0); /* lookup_has_several */
}
