/* tools/dust/run/files/stored_rights: the input is the text of a `mode` column.
 *
 * The result has lists that acl.c can work on. It survives encoding and decoding again, and the number
 * that older releases read gives the others no more than the list does. */
#include "tests/fuzz/fuzz.h"
#include "tools/dust/run/files/stored_rights.h"

/* Takes the place of the function in sql.c. No row is read here. */
const char *sql_text(sqlite3_stmt *stmt, int column)
{
    (void)stmt;
    (void)column;
    abort();
}

static void check_list(const struct acl *acl)
{
    bool has_group = false;

    check(acl->n >= 3 && acl->n <= ACL_ENTRIES_MAX);
    check(acl->entries[0].tag == ACL_TAG_OWNER && acl->entries[acl->n - 1].tag == ACL_TAG_OTHER);
    for (unsigned i = 0; i < acl->n; i++) {
        check(acl->entries[i].rights <= 7 && (i == 0 || acl->entries[i - 1].tag <= acl->entries[i].tag));
        has_group = has_group || (acl->entries[i].tag == ACL_TAG_GROUP && acl->entries[i].id == ACL_NO_ID);
    }
    check(has_group);
}

static void check_round_trip(const struct file_rights *rights)
{
    struct file_entry stored = {.mode_text = NULL};
    struct file_rights again;

    stored_rights_encode(rights, true, &stored);
    check(stored.mode_text != NULL && strtoll(stored.mode_text, NULL, 10) == stored.mode);
    check((stored.mode & S_IRWXO & ~(int64_t)rights->access.entries[rights->access.n - 1].rights) == 0);
    stored_rights_decode(&stored, &again);
    check(again.uid == rights->uid && again.gid == rights->gid);
    check(acl_is_equal(&again.access, &rights->access) && acl_is_equal(&again.for_new_files, &rights->for_new_files));
    free(stored.mode_text);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct file_entry entry = {.mode = S_IFDIR | ACCESSPERMS, .uid = 7, .gid = 8, .mode_text = must_alloc(size + 1)};
    struct input in = {data, size};
    struct file_rights rights;

    input_bytes(&in, entry.mode_text, size + 1);
    memset(&rights, 0x5a, sizeof rights);
    stored_rights_decode(&entry, &rights);
    check_list(&rights.access);
    if (rights.for_new_files.n != 0) {
        check_list(&rights.for_new_files);
    }

    /* The entry's mode admits everybody, but only the text may. */
    check((acl_narrowest_mode(&rights.access) & (S_IRWXG | S_IRWXO)) == 0 || strstr(entry.mode_text, " O") != NULL);
    check_round_trip(&rights);

    /* A member that cannot set the group does this. */
    file_rights_adapt_to_group(&rights, 9);
    check(rights.access.n <= ACL_ENTRIES_MAX + 1);
    free(entry.mode_text);
    return 0;
}
