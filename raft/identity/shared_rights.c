/* A record, little-endian:
 *     0   8  database id
 *     8   4  group
 *    12   1  number of entries
 *    13   1  number of members that have made changes
 *    14      for each entry its tag in 1 byte, its rights in 1 and its id in 4
 *            for each of those members its id in 8 bytes, and its number of changes in 8
 * A line:
 *     0   1  flags: 1 if it has a record, and 2 if the file is new
 *     1  40  the five numbers of `struct local_rights`
 *    41      a record */
#include "raft/identity/shared_rights.h"

#include <string.h>
#include <sys/stat.h>

#include "vfs/format/page_sum.h"
#include "vfs/util/bytes.h"

#define RECORD_HEAD 14U
#define ENTRY_SIZE 6U
#define CHANGER_SIZE 16U
#define LINE_HEAD 41U

enum { HAS_RECORD = 1, IS_NEW = 2 };

/* ---- rights ---- */

void shared_rights_simplify(struct shared_rights *rights)
{
    struct acl *acl = &rights->acl;
    unsigned other = acl->entries[acl->n - 1].rights;
    bool users_differ = false, groups_differ = false;

    acl->entries[0].rights = 0;
    for (const struct acl_entry *entry = acl->entries + 1; entry < acl->entries + acl->n; entry++) {
        if (entry->rights != other && entry->tag == ACL_TAG_NAMED_USER) {
            users_differ = true;
        } else if (entry->rights != other) {
            groups_differ = true;
        }
    }
    if (!groups_differ) {
        rights->group = ACL_NO_ID;
    }
    if (!groups_differ && !users_differ) {
        acl_from_mode(other << 3 | other, acl);
    }
}

void shared_rights_narrow(struct shared_rights *rights, const struct shared_rights *limit)
{
    struct shared_rights other = *limit;

    if (other.acl.n == 0) {
        return;
    }
    if (rights->acl.n == 0) {
        *rights = other;
        return;
    }

    /* Of two groups the lower one stays, so that the order of the two makes no difference. */
    if (other.group < rights->group) {
        acl_narrow_group(&rights->acl);
        rights->group = other.group;
    } else if (rights->group < other.group) {
        acl_narrow_group(&other.acl);
    }
    acl_intersect(&rights->acl, &other.acl);
    shared_rights_simplify(rights);
}

bool shared_rights_are_public(const struct shared_rights *rights)
{
    const mode_t for_all = S_IRGRP | S_IROTH;

    return (acl_narrowest_mode(&rights->acl) & for_all) == for_all;
}

uint64_t shared_rights_hash(const struct shared_rights *rights)
{
    return rights_record_hash(&(struct rights_record){.rights = *rights});
}

/* ---- records ---- */

uint64_t rights_record_hash(const struct rights_record *record)
{
    uint8_t bytes[RIGHTS_RECORD_MAX];
    size_t len = rights_record_write(record, bytes);

    return page_sum(bytes, len) | 1;
}

uint64_t rights_record_changes(const struct rights_record *record)
{
    uint64_t sum = 0;

    for (unsigned i = 0; i < record->n_changers; i++) {
        sum += record->changers[i].n_changes;
    }
    return sum;
}

static uint64_t changes_of(const struct rights_record *record, uint64_t member)
{
    for (unsigned i = 0; i < record->n_changers; i++) {
        if (record->changers[i].member == member) {
            return record->changers[i].n_changes;
        }
    }
    return 0;
}

/* Raises a member's number of changes to this one. */
static void raise_changes(struct rights_record *record, struct rights_changer changer)
{
    struct rights_changer *changers = record->changers;
    unsigned at = 0;

    while (at < record->n_changers && changers[at].member > changer.member) {
        at++;
    }
    if (at == RIGHTS_CHANGERS_MAX || changes_of(record, changer.member) >= changer.n_changes) {
        return;
    }
    if (at == record->n_changers || changers[at].member != changer.member) {
        record->n_changers += record->n_changers < RIGHTS_CHANGERS_MAX;
        memmove(&changers[at + 1], &changers[at], (record->n_changers - 1 - at) * sizeof *changers);
    }
    changers[at] = changer;
}

void rights_record_count_change(struct rights_record *record, uint64_t member)
{
    raise_changes(record, (struct rights_changer){.member = member, .n_changes = changes_of(record, member) + 1});
}

static bool has_changes_of(const struct rights_record *record, const struct rights_record *other)
{
    for (unsigned i = 0; i < other->n_changers; i++) {
        if (changes_of(record, other->changers[i].member) < other->changers[i].n_changes) {
            return false;
        }
    }
    return true;
}

void rights_record_merge(struct rights_record *record, const struct rights_record *other)
{
    bool knows_other = has_changes_of(record, other), is_known = has_changes_of(other, record);

    if (knows_other == is_known) {
        shared_rights_narrow(&record->rights, &other->rights);
    } else if (is_known) {
        record->rights = other->rights;
    }
    for (unsigned i = 0; i < other->n_changers; i++) {
        raise_changes(record, other->changers[i]);
    }
}

/* ---- the formats ---- */

size_t rights_record_write(const struct rights_record *record, uint8_t out[RIGHTS_RECORD_MAX])
{
    const struct acl *acl = &record->rights.acl;
    uint8_t *p = out + RECORD_HEAD;

    put64(out, record->database);
    put32(out + 8, record->rights.group);
    out[12] = (uint8_t)acl->n;
    out[13] = (uint8_t)record->n_changers;
    for (unsigned i = 0; i < acl->n; i++, p += ENTRY_SIZE) {
        p[0] = (uint8_t)acl->entries[i].tag;
        p[1] = (uint8_t)acl->entries[i].rights;
        put32(p + 2, acl->entries[i].id);
    }
    for (unsigned i = 0; i < record->n_changers; i++, p += CHANGER_SIZE) {
        put64(p, record->changers[i].member);
        put64(p + 8, record->changers[i].n_changes);
    }
    return (size_t)(p - out);
}

static bool are_valid(const struct shared_rights *rights)
{
    struct shared_rights simple = *rights;

    if (rights->acl.n == 0) {
        return rights->group == 0;
    }
    if (!acl_is_effective(&rights->acl)) {
        return false;
    }
    shared_rights_simplify(&simple);
    return simple.group == rights->group && acl_is_equal(&simple.acl, &rights->acl);
}

bool rights_record_read(const uint8_t *bytes, size_t len, size_t *at, struct rights_record *out)
{
    struct rights_record record = {.database = 0};
    struct acl *acl = &record.rights.acl;
    const uint8_t *p;

    if (len - *at < RECORD_HEAD) {
        return false;
    }
    p = bytes + *at;
    record.database = get64(p);
    record.rights.group = get32(p + 8);
    acl->n = p[12];
    record.n_changers = p[13];
    if (acl->n >= ACL_ENTRIES_MAX || record.n_changers > RIGHTS_CHANGERS_MAX ||
        len - *at < RECORD_HEAD + acl->n * ENTRY_SIZE + record.n_changers * CHANGER_SIZE) {
        return false;
    }
    p += RECORD_HEAD;
    for (unsigned i = 0; i < acl->n; i++, p += ENTRY_SIZE) {
        acl->entries[i] = (struct acl_entry){.tag = (enum acl_tag)p[0], .rights = p[1], .id = get32(p + 2)};
    }
    for (unsigned i = 0; i < record.n_changers; i++, p += CHANGER_SIZE) {
        record.changers[i] = (struct rights_changer){.member = get64(p), .n_changes = get64(p + 8)};
        if (record.changers[i].n_changes == 0 ||
            (i > 0 && record.changers[i].member >= record.changers[i - 1].member)) {
            return false;
        }
    }
    if (!are_valid(&record.rights)) {
        return false;
    }
    *out = record;
    *at = (size_t)(p - bytes);
    return true;
}

size_t rights_line_write(const struct rights_line *line, uint8_t out[RIGHTS_LINE_MAX])
{
    out[0] = (uint8_t)((line->has_record ? HAS_RECORD : 0) | (line->local.is_new ? IS_NEW : 0));
    put64(out + 1, line->local.inode);
    put64(out + 9, line->local.seen);
    put64(out + 17, line->local.replaced);
    put64(out + 25, line->local.followed);
    put64(out + 33, line->local.n_changes);
    return LINE_HEAD + rights_record_write(&line->record, out + LINE_HEAD);
}

bool rights_line_read(const uint8_t *bytes, size_t len, size_t *at, struct rights_line *out)
{
    size_t end = *at + LINE_HEAD;
    const uint8_t *p;

    if (end > len || bytes[*at] > (HAS_RECORD | IS_NEW) || !rights_record_read(bytes, len, &end, &out->record)) {
        return false;
    }
    p = bytes + *at;
    out->has_record = (p[0] & HAS_RECORD) != 0;
    out->local = (struct local_rights){.is_new = (p[0] & IS_NEW) != 0,
        .inode = get64(p + 1),
        .seen = get64(p + 9),
        .replaced = get64(p + 17),
        .followed = get64(p + 25),
        .n_changes = get64(p + 33)};
    *at = end;
    return true;
}
