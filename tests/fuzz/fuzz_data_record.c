/* tools/dust/run/data_record: the settings of `dust run --data`, as `dust exec` reads them.
 *
 * The input is the file. One that is refused leaves the request as it was. Otherwise the request's texts are the file's first
 * fields, in their order, and the file has every path that is passed on. */
#include <fcntl.h>

#include "tests/fuzz/data_dir_files.h"
#include "tools/dust/run/data_record.h"
#include "vfs/paths/sync_names.h"

static struct input record;
static unsigned n_local_paths;

/* Takes the place of the function in settings.c, which would look at the file system. */
void sync_settings_add_local_path(struct sync_settings *settings, const char *given)
{
    (void)settings;
    check(memmem(record.p, record.left, given, strlen(given)) != NULL);
    n_local_paths++;
}

/* Checks that the input goes on with this text, and moves behind its NUL. */
static void check_field(struct input *in, const char *text)
{
    size_t size = strlen(text) + 1;

    check(size <= in->left && memcmp(in->p, text, size) == 0);
    in->p += size;
    in->left -= size;
}

static void check_loaded(const struct request *r)
{
    static struct sync_settings settings;
    struct input in = record;

    check_field(&in, r->data);
    check_field(&in, r->lock);
    check_field(&in, r->db);
    check_field(&in, r->trap);
    n_local_paths = 0;
    data_record_apply(&settings, true);
    check(n_local_paths <= SYNC_LOCAL_PATHS_MAX);
    check(memmem(in.p, in.left, settings.paths, strlen(settings.paths)) != NULL);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static struct request r;
    struct stat owner;
    int fd;

    temp_data_dir_create();
    fd = open(DATA_FILE(temp_database, DATA_SETTINGS), O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    check(fd >= 0 && write(fd, data, size) == (ssize_t)size);
    close(fd);

    record = (struct input){data, size};
    memset(&r, 0, sizeof r);
    if (data_record_load(temp_database, &r, &owner)) {
        check_loaded(&r);
    } else {
        check(all_are(&r, 0, sizeof r));
    }
    return 0;
}
