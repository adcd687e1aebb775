/* raft/shared_rights: the input is lines of the file `rights`, each of which ends with a record as members send it.
 *
 * A line that is read is written as the same bytes, and a malformed one changes nothing. Two records merge alike in either order, and
 * the result is a valid record. Narrowed rights give no user more than either side did, whatever his groups are. */
#include "raft/identity/shared_rights.h"
#include "tests/fuzz/fuzz.h"

#define N_IDS 4U /* the users and groups that are tried */

static bool is_in(unsigned groups, uint32_t group)
{
    return group < N_IDS && (groups >> group & 1) != 0;
}

/* The check of acl(5), for a user who does not own the file. `groups` has a bit for each of his. */
static bool allows(const struct shared_rights *rights, unsigned user, unsigned groups, unsigned wanted)
{
    bool has_group = false;

    for (const struct acl_entry *entry = rights->acl.entries; entry < rights->acl.entries + rights->acl.n; entry++) {
        bool is_enough = (entry->rights & wanted) == wanted;

        if (entry->tag == ACL_TAG_NAMED_USER && entry->id == user) {
            return is_enough;
        }
        if (entry->tag == ACL_TAG_OTHER) {
            return is_enough && !has_group;
        }
        if ((entry->tag == ACL_TAG_GROUP && is_in(groups, rights->group)) ||
            (entry->tag == ACL_TAG_NAMED_GROUP && is_in(groups, entry->id))) {
            if (is_enough) {
                return true;
            }
            has_group = true;
        }
    }
    return true;
}

static void check_narrowing(const struct shared_rights *a, const struct shared_rights *b)
{
    struct shared_rights both = *a;

    shared_rights_narrow(&both, b);
    for (unsigned user = 0; user < N_IDS; user++) {
        for (unsigned groups = 0; groups < 1U << N_IDS; groups++) {
            for (unsigned wanted = 1; wanted <= 7; wanted++) {
                check(!allows(&both, user, groups, wanted) ||
                      (allows(a, user, groups, wanted) && allows(b, user, groups, wanted)));
            }
        }
    }
}

static void check_merge(const struct rights_record *a, const struct rights_record *b)
{
    struct rights_record one = *a, other = *b, read;
    uint8_t bytes[RIGHTS_RECORD_MAX];
    size_t at = 0, len;

    other.database = one.database;
    rights_record_merge(&one, b);
    rights_record_merge(&other, a);
    check(rights_record_hash(&one) == rights_record_hash(&other));
    len = rights_record_write(&one, bytes);
    check(rights_record_read(bytes, len, &at, &read) && at == len);
    rights_record_merge(&one, &read);
    check(rights_record_hash(&one) == rights_record_hash(&other));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    uint8_t *input = exact_copy(data, size), again[RIGHTS_LINE_MAX];
    struct rights_record previous = {.database = 0};
    struct rights_line line;
    size_t at = 0, before = 0;

    memset(&line, 0x5a, sizeof line);
    while (rights_line_read(input, size, &at, &line)) {
        check(at <= size && rights_line_write(&line, again) == at - before);
        check(memcmp(again, input + before, at - before) == 0);
        check_narrowing(&previous.rights, &line.record.rights);
        check_merge(&previous, &line.record);
        previous = line.record;
        before = at;
        memset(&line, 0x5a, sizeof line);
    }
    check(at == before && all_are(&line, 0x5a, sizeof line));
    free(input);
    return 0;
}
