/* The format, little-endian:
 *     0   8  magic "dustnam1"
 *     8   8  XXH3 of everything after it
 *    16   8  index of the newest log entry or Raft snapshot that has changed a name
 *    24      records: first the directories in the order of their renames, then the databases by ascending id
 * A record:
 *     0   8  database id, or 0
 *     8   1  bytes of the name
 *     9   1  bytes of a directory's new name, or 0
 *    10      the names */
#include "raft/storage/names_file.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "raft/util/smallfile.h"
#include "vfs/format/page_sum.h"
#include "vfs/paths/data_dir.h"
#include "vfs/util/bytes.h"

#define FILE_NAME "names"
#define OFF_INDEX 16U
#define RECORD_HEAD_SIZE 10U

static const uint8_t magic[8] = {'d', 'u', 's', 't', 'n', 'a', 'm', '1'};

size_t stored_name_write(uint64_t id, const char *name, const char *to, uint8_t *out)
{
    size_t name_len = strlen(name), to_len = strlen(to);

    if (out != NULL) {
        put64(out, id);
        out[8] = (uint8_t)name_len;
        out[9] = (uint8_t)to_len;
        memcpy(out + RECORD_HEAD_SIZE, name, out[8]);
        memcpy(out + RECORD_HEAD_SIZE + name_len, to, out[9]);
    }
    return RECORD_HEAD_SIZE + name_len + to_len;
}

/* Decodes the record at *at and moves *at past it, if it is complete and its names are valid. */
bool stored_name_read(const uint8_t *bytes, size_t len, size_t *at, struct stored_name *out)
{
    const uint8_t *p = bytes + *at;
    const char *name;

    if (len - *at < RECORD_HEAD_SIZE || len - *at - RECORD_HEAD_SIZE < (size_t)p[8] + p[9]) {
        return false;
    }
    name = (const char *)p + RECORD_HEAD_SIZE;

    /* Only the record of a directory, whose id is 0, has a second name. */
    if (database_name_check_path(name, p[8], NULL) != DUST_OK ||
        (get64(p) == 0 ? database_name_check_path(name + p[8], p[9], NULL) != DUST_OK : p[9] != 0)) {
        return false;
    }
    *out = (struct stored_name){.id = get64(p)};
    memcpy(out->name, name, p[8]);
    memcpy(out->to, name + p[8], p[9]);
    *at += RECORD_HEAD_SIZE + p[8] + p[9];
    return true;
}

int names_file_save(const char *data_dir, uint64_t index, uint8_t *bytes, size_t len, struct err *e)
{
    char dir[PATH_SIZE];
    int rv = smallfile_path(dir, data_dir, DATA_OTHERS, e);

    if (rv != DUST_OK) {
        return rv;
    }
    memcpy(bytes, magic, sizeof magic);
    put64(bytes + OFF_INDEX, index);
    put64(bytes + sizeof magic, page_sum(bytes + OFF_INDEX, len - OFF_INDEX));
    return smallfile_save(dir, FILE_NAME, (const char *)bytes, len, e);
}

static bool is_whole(const uint8_t *bytes, size_t len)
{
    return len >= NAMES_FILE_HEAD_SIZE && memcmp(bytes, magic, sizeof magic) == 0 &&
           get64(bytes + sizeof magic) == page_sum(bytes + OFF_INDEX, len - OFF_INDEX);
}

/* Reads the whole file into memory that the caller frees, and checks its magic and its checksum. */
int names_file_load(const char *data_dir, uint64_t *index, uint8_t **bytes, size_t *len, struct err *e)
{
    char path[PATH_SIZE];
    struct stat st;
    uint8_t *content;
    int rv = smallfile_path(path, data_dir, DATA_OTHERS "/" FILE_NAME, e);

    if (rv != DUST_OK) {
        return rv;
    }
    if (stat(path, &st) != 0) {
        return errno == ENOENT || errno == ENOTDIR ? DUST_NOTFOUND : err_sys(e, errno, "cannot read %s", path);
    }
    content = malloc((size_t)st.st_size + 1);
    if (content == NULL) {
        return err_set(e, DUST_NOMEM, "out of memory");
    }
    rv = smallfile_read(path, (char *)content, (size_t)st.st_size, len, e);
    if (rv == DUST_OK && !is_whole(content, *len)) {
        rv = err_set(e, DUST_CORRUPT, "%s is corrupt", smallfile_shown(path));
    }
    if (rv != DUST_OK) {
        free(content);
        return rv;
    }
    *index = get64(content + OFF_INDEX);
    *bytes = content;
    return DUST_OK;
}
