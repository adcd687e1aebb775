#include "tools/dust/run/database_file/deferred_files.h"

#include <unistd.h>

#include "tools/dust/run/database_file/flush_request.h"
#include "tools/dust/run/database_file/names.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/data_scope.h"

bool deferred_files_may_exist(const char *first)
{
    return first != NULL && access(DATA_FILE(first, DEFERRAL_SIGN), F_OK) == 0;
}

void deferred_files_await(const char *first)
{
    struct flush_request all;

    if (!deferred_files_may_exist(first)) {
        return;
    }

    /* After a failure the store still lists the files as unstored, so whoever saves it is told. */
    flush_request_init(&all, FLUSH_ALL, &(struct stat){.st_mode = 0});
    (void)flush_request_send(&(struct flush_sender){.first = first}, &all);
}

void deferred_files_await_for(const char *first, const char *path)
{
    struct stat st;

    if (!data_scope_has(path) || !deferred_files_may_exist(first) || lstat(path, &st) != 0) {
        return;
    }
    if (S_ISREG(st.st_mode) && st.st_size >= DEFERRAL_MIN_BYTES && !names_is_member(path)) {
        deferred_files_await(first);
    }
}
