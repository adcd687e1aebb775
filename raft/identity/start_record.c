#include "raft/identity/start_record.h"

#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "vfs/util/data_dir.h"
#include "vfs/util/fd.h"
#include "vfs/util/tree.h"

#define FIELD_NAME(constant, column) #column,

const char *start_field_name(enum start_field field)
{
    static const char *const names[] = {START_FIELD_LIST(FIELD_NAME)};

    return names[field];
}

bool start_record_has(const struct start_record *record, enum start_field field, const char *text)
{
    return strcmp(record->field[field], text) == 0;
}

/* Appends a record as its number of fields, and then each field with a NUL. */
bool start_records_add(struct start_records *all, const struct start_record *record)
{
    size_t end = all->size + 1;

    for (unsigned i = 0; i < START_FIELDS; i++) {
        const char *text = record->field[i] != NULL ? record->field[i] : "";
        size_t size = strlen(text) + 1;

        if (end + size > sizeof all->bytes || end + size - all->size > START_RECORD_BYTES) {
            return false;
        }
        memcpy(all->bytes + end, text, size);
        end += size;
    }

    /* The size changes last, so that a record that does not fit leaves the list as it was. */
    all->bytes[all->size] = START_FIELDS;
    all->size = end;
    return true;
}

/* Splits the record at *offset into its fields, and moves *offset past it. False: no complete record is there. */
bool start_records_next(const struct start_records *all, size_t *offset, struct start_record *out)
{
    unsigned count = *offset < all->size ? (unsigned char)all->bytes[*offset] : 0;
    size_t at = *offset + 1;

    if (count < OLD_START_FIELDS) {
        return false;
    }

    /* An older release writes fewer fields, and a newer one may write more, which are skipped. */
    for (unsigned i = count; i < START_FIELDS; i++) {
        out->field[i] = "";
    }
    for (unsigned i = 0; i < count; i++) {
        if (memchr(all->bytes + at, '\0', all->size - at) == NULL) {
            return false;
        }
        if (i < START_FIELDS) {
            out->field[i] = all->bytes + at;
        }
        at += strlen(all->bytes + at) + 1;
    }
    *offset = at;
    return true;
}

/* Is the process that wrote this record still running? It keeps the file locked. A file that has just been replaced has
 * lost its name and its lock. Only a living process replaces one. */
static bool is_alive(int fd, const char *path)
{
    struct flock lock = {.l_type = F_RDLCK};
    struct stat opened, named;

    if (fcntl(fd, F_OFD_GETLK, &lock) == 0 && lock.l_type != F_UNLCK) {
        return true;
    }
    return fstat(fd, &opened) == 0 && (stat(path, &named) != 0 || named.st_ino != opened.st_ino);
}

/* Adds the record in one file to `out`, with a state that says whether its process is alive. A file that cannot be read
 * is skipped. */
static void load_file(const char *path, struct start_records *scratch, struct start_records *out)
{
    int fd = fd_high(open(path, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC));
    struct start_record record;
    size_t offset = 0;
    ssize_t size;

    if (fd < 0) {
        return;
    }
    size = read(fd, scratch->bytes, START_RECORD_BYTES);
    scratch->size = size > 0 ? (size_t)size : 0;
    if (start_records_next(scratch, &offset, &record)) {
        record.field[START_STATE] = is_alive(fd, path) ? START_ALIVE : START_STOPPED;
        (void)start_records_add(out, &record);
    }
    close(fd);
}

/* Collects the records from all start files in a data directory. */
void start_records_load(const char *dir, struct start_records *out)
{
    struct start_records *scratch = malloc(sizeof *scratch);
    struct dir_reader d = {.stream = scratch != NULL ? opendir(dir) : NULL};

    out->size = 0;
    while (dir_read(&d, true)) {
        if (strncmp(d.name, DATA_STARTED "-", strlen(DATA_STARTED "-")) == 0) {
            load_file(DATA_IN(dir, d.name), scratch, out);
        }
    }
    free(scratch);
}
