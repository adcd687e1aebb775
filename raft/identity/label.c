/* The format, little-endian:
 *     0   8  magic "dustbase"
 *     8   4  format 1
 *    12   2  bytes of the name
 *    14   2  bytes of the first database's name
 *    16  16  cluster id
 *    32   8  database id
 *    40  24  noted version and its index
 *    64  24  the same, of the note before
 *    88  16  imported version
 *   104      the two names, and the XXH3 of everything before it in 8 bytes */
#include "raft/identity/label.h"

#include <string.h>
#include <unistd.h>

#include "raft/util/smallfile.h"
#include "vfs/format/page_sum.h"
#include "vfs/paths/data_dir.h"
#include "vfs/util/bytes.h"

#define MAGIC "dustbase"
#define FORMAT 1
#define OFF_NAMES 104
#define SUM_SIZE 8
#define BYTES_MAX (OFF_NAMES + 2 * DATABASE_NAME_MAX + SUM_SIZE)

/* Checks and decodes a label in the format above. */
int label_decode(const uint8_t *bytes, size_t len, struct label *out)
{
    struct label l = {.id = 0};
    size_t name_len, first_len;

    if (len < OFF_NAMES + SUM_SIZE || memcmp(bytes, MAGIC, 8) != 0 ||
        get64(bytes + len - SUM_SIZE) != page_sum(bytes, len - SUM_SIZE)) {
        return DUST_CORRUPT;
    }
    if (get32(bytes + 8) != FORMAT) {
        return DUST_VERSION;
    }
    name_len = get32(bytes + 12) & 0xffff;
    first_len = get32(bytes + 12) >> 16;

    /* Both names become paths, so they are checked like any name from outside. */
    if (len != OFF_NAMES + name_len + first_len + SUM_SIZE ||
        database_name_check((const char *)bytes + OFF_NAMES, name_len, NULL) != DUST_OK ||
        database_name_check_path((const char *)bytes + OFF_NAMES + name_len, first_len, NULL) != DUST_OK) {
        return DUST_CORRUPT;
    }
    memcpy(l.cluster.b, bytes + 16, 16);
    l.id = get64(bytes + 32);
    memcpy(l.note.version.b, bytes + 40, 16);
    l.note.index = get64(bytes + 56);
    memcpy(l.note.prior_version.b, bytes + 64, 16);
    l.note.prior_index = get64(bytes + 80);
    memcpy(l.imported.b, bytes + 88, 16);
    memcpy(l.name, bytes + OFF_NAMES, name_len);
    memcpy(l.first, bytes + OFF_NAMES + name_len, first_len);
    *out = l;
    return DUST_OK;
}

/* Reads the label in a data directory, and says what to do if it is corrupt or too new. */
int label_load(const char *dir, struct label *out, struct err *e)
{
    char path[PATH_SIZE], bytes[BYTES_MAX + 1];
    size_t len = 0;
    int rv = smallfile_path(path, dir, DATA_LABEL, e);

    if (rv == DUST_OK) {
        rv = smallfile_read(path, bytes, BYTES_MAX, &len, e);
    }
    if (rv != DUST_OK && rv != DUST_TOOBIG) {
        return rv;
    }
    rv = rv == DUST_OK ? label_decode((const uint8_t *)bytes, len, out) : DUST_CORRUPT;
    if (rv == DUST_VERSION) {
        return err_set(e, rv, "%s was written by a newer version of dust: upgrade dust", smallfile_shown(path));
    }
    return rv == DUST_OK ? rv
                         : err_set(e, rv, "%s is corrupt: delete it, and open the database with member=PATH in its URI",
                               smallfile_shown(path));
}

/* Encodes a label in the format above, and replaces the file in the data directory. */
int label_save(const char *dir, const struct label *label, struct err *e)
{
    size_t name_len = strlen(label->name), first_len = strlen(label->first), len = OFF_NAMES + name_len + first_len;
    uint8_t bytes[BYTES_MAX];

    memcpy(bytes, MAGIC, 8); // NOLINT(bugprone-not-null-terminated-result)
    put32(bytes + 8, FORMAT);
    put32(bytes + 12, (uint32_t)(name_len | first_len << 16));
    memcpy(bytes + 16, label->cluster.b, 16);
    put64(bytes + 32, label->id);
    memcpy(bytes + 40, label->note.version.b, 16);
    put64(bytes + 56, label->note.index);
    memcpy(bytes + 64, label->note.prior_version.b, 16);
    put64(bytes + 80, label->note.prior_index);
    memcpy(bytes + 88, label->imported.b, 16);
    memcpy(bytes + OFF_NAMES, label->name, name_len);
    memcpy(bytes + OFF_NAMES + name_len, label->first, first_len);
    put64(bytes + len, page_sum(bytes, len));
    return smallfile_save(dir, DATA_LABEL, (const char *)bytes, len + SUM_SIZE, e);
}

bool label_exists(const char *path)
{
    return access(DATA_FILE(path, DATA_LABEL), F_OK) == 0;
}
