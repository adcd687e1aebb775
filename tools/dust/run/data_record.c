/* The file has the fields in their order, each as text with a NUL. The paths that are not replicated come last. */
#include "tools/dust/run/data_record.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "tools/dust/common/complain.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/sync_names.h"
#include "vfs/util/fd.h"

#define RECORD_BYTES (128 << 10)

enum field { DIRECTORY, LOCK, PATTERNS, TRAP, WAY, MAX_BYTES, NAMES, EXCLUSIONS, PATHS, FIELDS };

#define LOADED_MAX (FIELDS + SYNC_LOCAL_PATHS_MAX)

static const char *loaded[LOADED_MAX];
static unsigned n_loaded;

/* Writes the plan's settings to the file, in the order of enum field, and makes them durable. */
static bool write_fields(const struct launch_plan *plan, FILE *file)
{
    const struct request *r = plan->host.request;
    const struct sync_settings *files = plan->files;
    char max_bytes[24], way[24];
    const char *const fields[FIELDS] = {[DIRECTORY] = r->data,
        [LOCK] = r->lock,
        [PATTERNS] = plan->patterns,
        [TRAP] = r->trap,
        [WAY] = way,
        [MAX_BYTES] = max_bytes,
        [NAMES] = files->names,
        [EXCLUSIONS] = files->exclusions,
        [PATHS] = files->paths};

    snprintf(way, sizeof way, "%s%s", r->builtin_sqlite ? "view" : "", plan->splits_commits ? " split" : "");
    snprintf(max_bytes, sizeof max_bytes, "%llu", (unsigned long long)files->max_bytes);
    for (size_t i = 0; i < FIELDS; i++) {
        fprintf(file, "%s%c", fields[i], '\0');
    }
    for (unsigned i = 0; i < files->n_local_paths; i++) {
        fprintf(file, "%s%c", files->local_paths[i], '\0');
    }
    return fflush(file) == 0 && fchmod(fileno(file), 0644) == 0 && fsync(fileno(file)) == 0;
}

/* Writes the settings of this `dust run --data` into the member's data directory, where `dust exec` finds them. */
void data_record_save(const struct launch_plan *plan, const char *first)
{
    const char *fresh = DATA_FILE(first, DATA_SETTINGS ".new");
    bool is_written;
    FILE *file;

    /* Write under another name and rename, so that `dust exec` never reads half a record. */
    unlink(fresh);
    file = fopen(fresh, "wxe");
    is_written = file != NULL && write_fields(plan, file) && rename(fresh, DATA_FILE(first, DATA_SETTINGS)) == 0;
    if (!is_written) {
        log_warning("cannot write %s, which `dust exec` needs: %s", fresh, strerror(errno));
    }
    stream_close(file);
}

/* Reads the record into `loaded`, and the file's status into *owner. Returns whether the file has every field. */
static bool read_fields(const char *first, struct stat *owner)
{
    static char text[RECORD_BYTES];
    int fd = open(DATA_FILE(first, DATA_SETTINGS), O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    ssize_t size;

    if (fd < 0) {
        return false;
    }
    size = fstat(fd, owner) == 0 ? read(fd, text, RECORD_BYTES) : -1;
    close(fd);

    /* Without its last NUL the record is cut short, and a part of a path must not be taken for the whole. */
    if (size <= 0 || text[size - 1] != '\0') {
        return false;
    }
    n_loaded = 0;
    for (const char *at = text; at < text + size && n_loaded < LOADED_MAX; at += strlen(at) + 1) {
        loaded[n_loaded++] = at;
    }
    return n_loaded >= FIELDS;
}

bool data_record_load(const char *first, struct request *r, struct stat *owner)
{
    if (!read_fields(first, owner)) {
        return false;
    }
    r->data = loaded[DIRECTORY];
    r->lock = loaded[LOCK];
    r->db = loaded[PATTERNS];
    r->trap = loaded[TRAP];
    r->builtin_sqlite = strstr(loaded[WAY], "view") != NULL;
    if (strstr(loaded[WAY], "split") != NULL) {
        setenv("DUST_SPLIT_COMMITS", "1", 0);
    }
    r->files_max = strtoull(loaded[MAX_BYTES], NULL, 10);
    return true;
}

bool data_record_has_directory(const char *first, const char *directory)
{
    struct stat owner;

    return read_fields(first, &owner) && strcmp(loaded[DIRECTORY], directory) == 0;
}

void data_record_apply(struct sync_settings *settings, bool is_trusted)
{
    snprintf(settings->exclusions, sizeof settings->exclusions, "%s", loaded[EXCLUSIONS]);
    if (!is_trusted) {
        return;
    }
    snprintf(settings->names, sizeof settings->names, "%s", loaded[NAMES]);
    snprintf(settings->paths, sizeof settings->paths, "%s", loaded[PATHS]);
    for (unsigned i = FIELDS; i < n_loaded; i++) {
        sync_settings_add_local_path(settings, loaded[i]);
    }
}
