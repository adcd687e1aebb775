#include "tools/dust/restore/known_archives.h"

#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "raft/util/smallfile.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/member_path.h"
#include "vfs/paths/data_dir.h"

#define FILE_NAME "archives"

/* Reads the URLs at which the member has been archived, each with the path of its key. */
int known_archives_read(const char *first, struct known_archives *out, struct err *e)
{
    size_t len;
    int rv = smallfile_read(DATA_FILE(first, FILE_NAME), out->text, KNOWN_ARCHIVES_SIZE, &len, e);

    out->n = 0;
    if (rv != DUST_OK) {
        return rv == DUST_NOTFOUND ? DUST_OK : rv;
    }
    for (char *rest = out->text; rest != NULL && out->n < KNOWN_ARCHIVES_MAX;) {
        char *line = strsep(&rest, "\n");
        const char *url = strsep(&line, "\t");

        if (line != NULL) {
            out->at[out->n++] = (struct known_archive){url, line};
        }
    }
    return DUST_OK;
}

static void add(struct known_archives *all, struct known_archive entry)
{
    size_t len = strlen(all->text);

    for (unsigned i = 0; i < all->n; i++) {
        if (strcmp(all->at[i].url, entry.url) == 0 && strcmp(all->at[i].key_path, entry.key_path) == 0) {
            return;
        }
    }
    if (all->n < KNOWN_ARCHIVES_MAX && strpbrk(entry.url, "\t\n") == NULL && strchr(entry.key_path, '\n') == NULL) {
        all->at[all->n++] = entry;
        snprintf(all->text + len, sizeof all->text - len, "%s\t%s\n", entry.url, entry.key_path);
    }
}

/* Prefixes a relative path with the current directory. Links stay in it, because Kubernetes moves a secret behind its
 * link. */
static void make_absolute(const char *path, char out[2 * PATH_MAX])
{
    char dir[PATH_MAX] = "";
    bool is_relative = path[0] != '/' && access(path, F_OK) == 0 && getcwd(dir, sizeof dir) != NULL;

    snprintf(out, (size_t)2 * PATH_MAX, "%s%s%s", dir, is_relative ? "/" : "", path);
}

/* Merges an archiver's targets into the member's list of archives, and saves that if it has changed. */
void known_archives_note(const struct archiver_options *archiver, const char *key_path, bool is_continuous)
{
    static struct known_archives old, merged;
    static char key[2 * PATH_MAX];
    char first[REAL_PATH_SIZE];
    struct err e;
    size_t len;

    make_absolute(key_path != NULL ? key_path : "", key);
    known_archives_read(first_database(archiver->path, first), &old, &e);
    merged.n = 0;
    merged.text[0] = '\0';

    /* The list is limited, and the first entries stay. A single upload must not displace a continuous archiver's. */
    for (unsigned i = 0; !is_continuous && i < old.n && i < ARCHIVE_TARGETS_MAX; i++) {
        add(&merged, old.at[i]);
    }
    for (unsigned i = 0; i < archiver->n_urls; i++) {
        add(&merged, (struct known_archive){archiver->urls[i], key});
    }
    for (unsigned i = 0; i < old.n; i++) {
        add(&merged, old.at[i]);
    }
    if (smallfile_read(DATA_FILE(first, FILE_NAME), old.text, KNOWN_ARCHIVES_SIZE, &len, &e) != DUST_OK ||
        strcmp(old.text, merged.text) != 0) {
        smallfile_save(DATA_DIR(first), FILE_NAME, merged.text, strlen(merged.text), &e);
    }
}
