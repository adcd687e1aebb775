/* data_dir_files - what fuzz_data_dir.c and its seeds share: the kinds of input, and a temporary data directory. */
#ifndef DUST_TESTS_FUZZ_DATA_DIR_FILES_H
#define DUST_TESTS_FUZZ_DATA_DIR_FILES_H

#include <ftw.h>
#include <sys/stat.h>
#include <unistd.h>

#include "tests/fuzz/fuzz.h"
#include "vfs/paths/data_dir.h"

/* The first byte of an input. The corpus depends on this order. */
enum input_kind {
    INPUT_BOOTSTRAP,
    INPUT_ROOT,
    INPUT_NAMES,
    INPUT_NAMES_SUMMED, /* the target corrects the checksum */
    INPUT_START_RECORDS,
    INPUT_LAST_STOP,
    INPUT_ARCHIVES,
    INPUT_SYNC_STATUS,
    INPUT_KINDS
};

static char temp_root[32], temp_database[48], temp_data_dir[64];

static inline int remove_visited(const char *path, const struct stat *st, int type, struct FTW *at)
{
    (void)st;
    (void)type;
    (void)at;
    return remove(path);
}

static inline void temp_data_dir_remove(void)
{
    nftw(temp_root, remove_visited, 4, FTW_DEPTH | FTW_PHYS);
}

/* The directory lasts until the process exits. It is in memory if possible, because the encoders flush their files. */
static inline void temp_data_dir_create(void)
{
    if (temp_root[0] != '\0') {
        return;
    }
    snprintf(temp_root, sizeof temp_root, "%s/dust-fuzz-XXXXXX", access("/dev/shm", W_OK) == 0 ? "/dev/shm" : "/tmp");
    check(mkdtemp(temp_root) != NULL);
    atexit(temp_data_dir_remove);
    snprintf(temp_database, sizeof temp_database, "%s/app.db", temp_root);
    data_dir(temp_data_dir, sizeof temp_data_dir, temp_database);
    check(mkdir(temp_data_dir, 0700) == 0);
    check(mkdir(DATA_FILE(temp_database, DATA_OTHERS), 0700) == 0);
}

#endif
