/* `dust status` for a user who can only read the last checkpoint: it shows what the member's files say. */
#include "tools/dust/cli/checkpoint_status.h"

#include "raft/identity/member.h"
#include "tools/dust/cli/output.h"
#include "tools/dust/cli/query.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/member_path.h"
#include "vfs/format/mark.h"
#include "vfs/paths/data_dir.h"

/* A row whose value is not known is left out. */
#define STATUS_SQL                                                                                                     \
    "SELECT column1 AS name, column2 AS value FROM (VALUES ('version', dust_version()), ('id', ?1), ('address', ?2), " \
    "('checkpointed', ?3), ('page_size', (SELECT page_size FROM temp.pragma_page_size))) WHERE column2 IS NOT NULL"

bool is_checkpoint_only(sqlite3 *db)
{
    return sqlite3_db_readonly(db, "main") == 1 && one_int(db, "SELECT dust_status() IS NULL", 0) != 0;
}

static bool read_checkpointed(sqlite3 *db, struct vid *id)
{
    uint8_t header[HEADER_SIZE] = {0};
    sqlite3_file *file = NULL;

    return sqlite3_file_control(db, "main", SQLITE_FCNTL_FILE_POINTER, &file) == SQLITE_OK && file != NULL &&
           file->pMethods != NULL && file->pMethods->xRead(file, header, sizeof header, 0) == SQLITE_OK &&
           mark_read(header, id) == MARK_DUST;
}

/* Prints the member's id, its address and the checkpoint's version, as far as its files give them. */
int print_checkpoint_status(sqlite3 *db, bool json)
{
    char first[REAL_PATH_SIZE], hex[VID_HEX_SIZE];
    sqlite3_stmt *stmt = NULL;
    struct member self;
    struct vid id;
    int rv;

    if (sqlite3_prepare_v2(db, STATUS_SQL, -1, &stmt, NULL) != SQLITE_OK) {
        return complain_sql(db, NULL);
    }
    if (member_load(DATA_DIR(first_database(sqlite3_db_filename(db, "main"), first)), &self, NULL) == DUST_OK) {
        sqlite3_bind_int64(stmt, 1, (sqlite3_int64)self.id);
        sqlite3_bind_text(stmt, 2, self.address, -1, SQLITE_STATIC);
    }
    if (read_checkpointed(db, &id)) {
        sqlite3_bind_text(stmt, 3, vid_hex(&id, hex), -1, SQLITE_STATIC);
    }
    rv = print_rows(stmt, json) == SQLITE_OK ? EXIT_OK : complain_sql(db, NULL);
    sqlite3_finalize(stmt);
    return rv;
}
