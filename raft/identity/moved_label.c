#include "raft/identity/moved_label.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "raft/identity/member.h"
#include "raft/identity/root.h"
#include "vfs/paths/data_dir.h"
#include "vfs/util/off_stack.h"

struct search {
    char path[PATH_SIZE + DATABASE_NAME_MAX + 16], first[PATH_SIZE];
    struct member member;
    struct root root;
};

/* Are the first `len` bytes of the path the root of the label's member? */
static bool is_root(struct search *s, const char *path, int len, const struct label *label)
{
    if (snprintf(s->first, sizeof s->first, "%.*s/%s", len, path, label->first) >= (int)sizeof s->first) {
        return false;
    }
    snprintf(s->path, sizeof s->path, "%s" DATA_SUFFIX, s->first);
    return member_load(s->path, &s->member, NULL) == DUST_OK && vid_equal(&s->member.cluster, &label->cluster) &&
           root_load(s->first, &s->root, NULL) == DUST_OK && strcmp(s->root.first, label->first) == 0;
}

static bool is_missing(struct search *s, const char *name, const char *suffix)
{
    struct stat st;

    snprintf(s->path, sizeof s->path, "%s/%s%s", s->root.dir, name, suffix);
    return lstat(s->path, &st) != 0 && errno == ENOENT;
}

/* Decides whether the file was moved here with its label, and finds the member that it belongs to. */
bool moved_label_find(const char *path, struct label *label, char first[PATH_SIZE])
{
    OFF_STACK(struct search, s, 1);
    struct stat st;

    snprintf(s->path, sizeof s->path, "%s" DATA_SUFFIX, path);
    if (lstat(path, &st) != 0 || label_load(s->path, label, NULL) != DUST_OK) {
        return false;
    }

    /* The label's name no longer tells where the root is, so try each directory above the file, the nearest first. */
    for (int len = (int)strlen(path); len-- > 0;) {
        if (path[len] == '/' && is_root(s, path, len, label)) {
            memcpy(first, s->first, strlen(s->first) + 1);

            /* If anything is left under the label's name, this file is a copy and was not moved. */
            return is_missing(s, label->name, "") && is_missing(s, label->name, DATA_SUFFIX);
        }
    }
    return false;
}
