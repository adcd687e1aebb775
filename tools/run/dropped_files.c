#include "tools/run/dropped_files.h"

#include <unistd.h>

#include "tools/common/complain.h"
#include "tools/common/dropped_copies.h"
#include "vfs/util/clock.h"

#define KEPT_S ((time_t)24 * 60 * 60)
#define PERIOD_MS 600000U

static void delete_if_old(void *now, const struct dropped_copy *copy)
{
    bool is_old = copy->st.st_ctime < *(const time_t *)now - KEPT_S;

    if (is_old && !copy->is_first && unlink(copy->path) == 0) {
        log_notice("deleted %s, the copy of a database that was deleted more than a day ago", copy->path);
    }
}

void dropped_files_expire_at(const char *directory, time_t now)
{
    dropped_copies_visit(directory, UINT64_MAX, delete_if_old, &now);
}

void dropped_files_expire(const char *directory)
{
    static uint64_t next_ms;

    if (clock_ms() >= next_ms) {
        dropped_files_expire_at(directory, time(NULL));
        next_ms = clock_ms() + PERIOD_MS;
    }
}
