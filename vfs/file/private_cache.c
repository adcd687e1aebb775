#include "vfs/file/private_cache.h"

#include <errno.h>
#include <sqlite3ext.h>
#include <stdint.h>
#include <string.h>
#include <unistd.h>
#include <xxhash.h>

#define PAGE_BYTES_MIN 4096u

/* The last question of this thread, unless an open has followed it. */
static _Thread_local struct {
    const char *name;
    uint64_t hash;
} asked;

/* The byte before p can be read. If p begins a page, the kernel tells whether that is mapped. */
static bool can_read(const char *p)
{
    return (uintptr_t)p % PAGE_BYTES_MIN != 0 || access(p, F_OK) == 0 || errno != EFAULT;
}

/* Moves *p past its string. False: that runs into memory that cannot be read. */
static bool skip_string(const char **p)
{
    do {
        if (!can_read(*p)) {
            return false;
        }
    } while (*(*p)++ != '\0');
    return true;
}

static bool skip_parameter(const char **p)
{
    bool has_key = skip_string(p);

    return has_key && skip_string(p);
}

/* Decides whether a name can be given to sqlite3_uri_parameter. SQLite begins an allocation with four NULs, the name
 * and its URI parameters. Other callers pass ordinary strings, and nothing says which kind this is. So the four bytes
 * are read only if they share an aligned word with the name, which they do in SQLite's, and the parameters count only
 * if they can be read to their end. */
static bool has_parameters(const char *name)
{
    const char *p = name;

    if ((uintptr_t)name % 8 != 4 || memcmp(name - 4, "\0\0\0", 4) != 0) {
        return false;
    }
    for (bool is_whole = skip_string(&p); is_whole && can_read(p); is_whole = skip_parameter(&p)) {
        if (*p == '\0') {
            return true;
        }
    }
    return false;
}

static bool asks_for_shared_cache(struct sqlite_lib *lib, const char *name)
{
    const char *cache = lib->api->uri_parameter(name, "cache");

    return cache != NULL && strcmp(cache, "shared") == 0;
}

static void add_slashes(char *path, int size, size_t count)
{
    size_t n = strlen(path) + 1;

    if (path[0] == '/' && n + count + sizeof "-journal" <= (size_t)size) {
        memmove(path + count, path, n);
        memset(path, '/', count);
    }
}

/* Adds leading slashes to a member's full path where SQLite uses it as the name of a shared cache, so that no two
 * connections find the same cache. */
void private_cache_respell(struct sqlite_lib *lib, const char *name, char *path, int size)
{
    uint64_t hash = XXH3_64bits(path, strlen(path));
    bool is_second = asked.name == name && asked.hash == hash;

    asked.name = name;
    asked.hash = hash;

    /* The same question twice in a row means that SQLite is naming a cache that could be shared. */
    if (is_second) {
        if (lib->host->expects_member != NULL &&
            lib->host->expects_member(lib, path, has_parameters(name) ? name : NULL)) {
            add_slashes(path, size, 1);
        }
    } else if (lib->host->is_member(path, (int)strlen(path)) && has_parameters(name) &&
               asks_for_shared_cache(lib, name)) {
        add_slashes(path, size, 2);
    }
}

void private_cache_opening(void)
{
    asked.name = NULL;
}

const char *private_cache_path(const char *name)
{
    while (name != NULL && name[0] == '/' && name[1] == '/') {
        name++;
    }
    return name;
}

const char *private_cache_main_path(struct sqlite_lib *lib, sqlite3 *db)
{
    return private_cache_path(lib->api->db_filename(db, "main"));
}

/* Refuses a connection that shares its cache with another, because a member's file belongs to one connection. */
int private_cache_check(struct sqlite_lib *lib, sqlite3 *db, struct err *e)
{
    int whole = 0, own_share = 0, highest;

    if (!asks_for_shared_cache(lib, lib->api->db_filename(db, "main"))) {
        return DUST_OK;
    }

    /* SQLite divides a shared cache's memory among its connections, so the two numbers differ only if there are
     * several. */
    lib->api->db_status(db, SQLITE_DBSTATUS_CACHE_USED, &whole, &highest, 0);
    lib->api->db_status(db, SQLITE_DBSTATUS_CACHE_USED_SHARED, &own_share, &highest, 0);
    return whole == own_share
               ? DUST_OK
               : err_set(e, DUST_MISUSE,
                     "this connection has a shared cache with another one: close the other "
                     "connections to the database first. Those that are opened later get private caches");
}
