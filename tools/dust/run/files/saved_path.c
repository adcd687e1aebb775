#include "tools/dust/run/files/saved_path.h"

#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "tools/dust/common/relative_path.h"
#include "tools/dust/run/files/skipped.h"

/* Paths are compared as text, below a root that leaves room for `..` and is not on this machine. */
#define ROOT "/\n/\n/\n/\n/\n/\n/\n/\n/\n/\n/\n/\n/\n/\n/\n/\n"
#define AT_OR_BELOW_KEY "(path = ?1 OR " BELOW_KEY ")"

/* Where a relative path leads from a directory, without `.`, `..` or a slash at the end. */
static const char *follow_path(const char *directory, const char *path, char out[REAL_PATH_SIZE])
{
    snprintf(out, REAL_PATH_SIZE, "%s", directory);
    for (size_t n; *path != '\0'; path += n + (path[n] == '/')) {
        size_t length = strlen(out);

        n = strcspn(path, "/");
        if (n > 2 || strspn(path, ".") < n) {
            snprintf(out + length, REAL_PATH_SIZE - length, "/%.*s", (int)n, path);
        } else if (n == 2 && strrchr(out, '/') != out) {
            *strrchr(out, '/') = '\0';
        }
    }
    return out;
}

bool saved_path_includes(const char *path, const char *other)
{
    char outer[REAL_PATH_SIZE], inner[REAL_PATH_SIZE];

    return path_below(follow_path(ROOT, path, outer), follow_path(ROOT, other, inner)) != NULL;
}

/* A directory's name is relative to the store. */
static const char *place_of(const struct saved_path *p, const char *directory, char out[REAL_PATH_SIZE])
{
    char store[REAL_PATH_SIZE], base[REAL_PATH_SIZE];

    return follow_path(parent_path(follow_path(ROOT, p->store_name, store), base), directory, out);
}

/* Looks `wanted` up in one stored directory, which is taken to be at `place`. If it has an entry there, this fills in
 * `p`. */
static void try_directory(struct saved_path *p, const char *directory, const char *place, const char *wanted)
{
    const char *below = path_below(place, wanted);
    char root[ROOT_KEY_LENGTH + 1], key[KEY_SIZE];
    sqlite3_stmt *row;

    if (below == NULL) {
        return;
    }
    sync_directory_key(directory, root);
    snprintf(key, sizeof key, "%s%s", root, below);
    row = sql_query(&p->store, "SELECT mode FROM entry WHERE path = ?", "k", key);
    if (row != NULL) {
        p->mode = sqlite3_column_int64(row, 0);
        memcpy(p->key, key, sizeof key);
        snprintf(p->directory, sizeof p->directory, "%s", directory);
    }
}

/* Looks for `wanted` in each seeded directory, unless it has been found already. With `is_short`, a directory goes by
 * its name without the leading `..`. */
static void find_key(struct saved_path *p, const char *wanted, bool is_short)
{
    char place[REAL_PATH_SIZE];
    sqlite3_stmt *row = sql_query(&p->store, "SELECT name FROM seeded", "");

    for (; row != NULL && p->key[0] == '\0'; row = sql_next(&p->store, row)) {
        const char *directory = sql_text(row, 0), *rest = directory + (directory[0] == '.');

        while (strncmp(rest, "/../", 4) == 0) {
            rest += 3;
        }
        if (is_short) {
            follow_path(ROOT, rest, place);
        } else {
            place_of(p, directory, place);
        }
        try_directory(p, directory, place, wanted);
    }
}

/* Opens a saved store, reads its version, and finds the key of `path` in it. */
void saved_path_open(struct saved_path *p, const char *file, const char *store_name, const char *path)
{
    char wanted[REAL_PATH_SIZE];

    *p = (struct saved_path){.store_name = store_name, .store.error = &p->error};
    if (access(file, F_OK) != 0 || !sql_open(&p->store, file, SQLITE_OPEN_READONLY, "unix", &p->error)) {
        return;
    }

    /* A store that has no tables yet counts as empty. */
    if (!sql_run(&p->store, "SELECT 1 FROM sqlite_master WHERE name = 'entry'", "")) {
        sql_close(&p->store);
        return;
    }
    p->seq = sql_run(&p->store, "SELECT seq FROM state", "");
    p->has_forgotten = sql_run(&p->store, "SELECT pruned_seq > 0 FROM state", "");
    if (path[0] != '/') {
        /* The path as it is given comes first. Only then is it tried as the short form, without the leading `..`. */
        find_key(p, follow_path(ROOT, path, wanted), false);
        find_key(p, wanted, true);
    }
}

int saved_path_close(struct saved_path *p, struct err *e)
{
    sql_close(&p->store);
    if (p->error.code != DUST_OK) {
        return err_set(e, p->error.code, "cannot read the archive's copy of %s: %s", p->store_name, p->error.text);
    }
    return DUST_OK;
}

sqlite3_stmt *saved_path_changes(struct saved_path *p, int64_t seq)
{
    if (p->key[0] == '\0') {
        return NULL;
    }
    return sql_query(&p->store,
        "SELECT path, mode, size FROM entry INDEXED BY entry_by_seq WHERE seq > ?2 AND " AT_OR_BELOW_KEY
        " ORDER BY path",
        "ki", p->key, seq);
}

/* Finds the packs that hold the chunks of the regular files at and below the path. A store of format 1 has none. */
sqlite3_stmt *saved_path_packs(struct saved_path *p)
{
    static const char of_chunk[] =
        "INSERT OR IGNORE INTO temp.needed SELECT pack FROM chunk WHERE hash = ? AND pack != 0";
    static const char of_chain[] =
        "WITH RECURSIVE chain(hash) AS (SELECT ? UNION SELECT base FROM chain JOIN chunk USING(hash)) "
        "INSERT OR IGNORE INTO temp.needed SELECT pack FROM chain CROSS JOIN chunk USING(hash) WHERE pack != 0";
    int64_t format = sql_run(&p->store, "SELECT format FROM state", "");
    sqlite3_stmt *row;

    if (format < PACKS_FORMAT) {
        return NULL;
    }

    /* An entry's content is a string of hashes, which is taken apart here. The temporary table removes duplicate
     * packs. */
    sql_script(&p->store, "CREATE TEMP TABLE needed(pack INTEGER PRIMARY KEY)");
    row =
        sql_query(&p->store, "SELECT content FROM entry WHERE mode & 61440 = 32768 AND " AT_OR_BELOW_KEY, "k", p->key);
    for (; row != NULL; row = sql_next(&p->store, row)) {
        const uint8_t *hashes = sqlite3_column_blob(row, 0);

        for (size_t at = 0; at + HASH_BYTES <= (size_t)sqlite3_column_bytes(row, 0); at += HASH_BYTES) {
            sql_run(&p->store, format < DELTAS_FORMAT ? of_chunk : of_chain, "b", hashes + at, (size_t)HASH_BYTES);
        }
    }
    return sql_query(&p->store, "SELECT pack FROM temp.needed", "");
}

sqlite3_stmt *saved_path_unstored(struct saved_path *p)
{
    /* Version 0.5.0 skips nothing. A temporary table takes the place of one that is missing. */
    if (!sql_run(&p->store, "SELECT 1 FROM sqlite_master WHERE name = 'skipped'", "")) {
        sql_script(&p->store, "CREATE TEMP TABLE skipped(path, token, kind)");
    }
    return sql_query(&p->store,
        "SELECT path FROM (SELECT path FROM unstored UNION SELECT path FROM skipped WHERE token != 0 AND kind = ?2) "
        "WHERE " AT_OR_BELOW_KEY,
        "ki", p->key, (int64_t)SKIP_UNREADABLE);
}

const char *saved_path_of(struct saved_path *p, const char *key, char out[REAL_PATH_SIZE])
{
    char root[ROOT_KEY_LENGTH + 1], place[REAL_PATH_SIZE], whole[2 * REAL_PATH_SIZE];
    sqlite3_stmt *row = sql_query(&p->store, "SELECT name FROM seeded", "");

    out[0] = '\0';
    for (; row != NULL; row = sql_next(&p->store, row)) {
        sync_directory_key(sql_text(row, 0), root);
        if (path_below(root, key) != NULL) {
            snprintf(whole, sizeof whole, "%s%s", place_of(p, sql_text(row, 0), place), key + ROOT_KEY_LENGTH);
            relative_path(ROOT, whole, out);
        }
    }
    return out;
}

bool saved_path_namesake(struct saved_path *p, const char *path, char out[REAL_PATH_SIZE])
{
    char whole[REAL_PATH_SIZE];
    sqlite3_stmt *row = NULL;

    if (p->store.db != NULL) {
        row = sql_query(&p->store,
            "SELECT path FROM entry WHERE substr(path, -length(?1)) = ?1 ORDER BY mode = 0" NOT_RECURRING, "k",
            strrchr(follow_path(ROOT, path, whole), '/'));
    }
    return row != NULL && saved_path_of(p, sql_text(row, 0), out)[0] != '\0';
}
