#include "ext/member/founding.h"

#include <errno.h>
#include <sodium.h>
#include <stdatomic.h>
#include <sys/stat.h>

#include "vfs/format/lineage.h"

static const struct founding_hooks *_Atomic current;

void founding_set_hooks(const struct founding_hooks *hooks)
{
    atomic_store(&current, hooks);
}

int founding_fill(const char *path, struct err *e)
{
    const struct founding_hooks *hooks = atomic_load(&current);
    struct stat st;

    if (hooks == NULL || (stat(path, &st) == 0 ? st.st_size != 0 : errno != ENOENT)) {
        return DUST_OK;
    }
    return hooks->fill(path, e);
}

void founding_choose_id(const char *path, struct vid *cluster)
{
    const struct founding_hooks *hooks = atomic_load(&current);
    struct vid predecessor;

    randombytes_buf(cluster->b, sizeof cluster->b);
    if (hooks != NULL && hooks->predecessor(path, &predecessor)) {
        lineage_derive(cluster, &predecessor);
    }
}
