/* Without --data, each database has a record of its rights (identity/shared_rights.h), which the members exchange outside the log
 * (databases/rights_watch.c). So a withdrawal needs no majority, and the log keeps the format that older releases read.
 *
 * What a member finds on its file decides what happens:
 *
 *   The file                                         The record                     Then the file gets
 *   is added here, or is older than the table        narrows to it, if private      no more than the record
 *   has other rights than at the last look           takes them, as a change        … likewise
 *   is another file, with other rights               narrows to it, if private      … likewise
 *   is as it was, and another member made a change                                  the record's rights
 *   was created by this member                                                      the record's, and is private until then
 *
 * A record sets no limit as long as everybody may read the database, and nobody has changed that. A new file then gets the rights
 * of the first database. So does one that a member of an older release may have added, because no record will come.
 *
 * Invariants
 *   - The member looks at a file again after it has set its rights, so its own narrowing never counts as a change.
 *   - A change that was made before the file had followed the record is merged with it, and grants nothing that the record withdrew.
 *   - `files_lock` comes before `lock`, and only the former is held during a call to the file system.
 *
 * Failure cases
 *   - The file belongs to another user: that is logged, and tried again at each look.
 *   - A power loss undoes the setting of rights: if the first look finds those that were replaced, that change grants nothing.
 *   - The process ends between setting rights and saving the table, or `rights` is lost or corrupt: the member's own narrowing can
 *     reach the others.
 *   - The member that has added a database is lost before it has sent the record: the copies stay private until the next change.
 *
 * The file `rights`, little-endian: the magic "dustrgt1", the cluster id in 16 bytes, `young_from` in 8, the lines, and the XXH3 of all
 * that in 8. */
#include "raft/core/rights_table.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "raft/core/state.h"
#include "raft/util/smallfile.h"
#include "vfs/format/page_sum.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/ownership.h"
#include "vfs/util/array.h"
#include "vfs/util/bytes.h"
#include "vfs/util/off_stack.h"

#define MAGIC "dustrgt1"
#define OFF_CLUSTER 8
#define OFF_YOUNG_FROM 24
#define HEAD_SIZE 32U
#define SUM_SIZE 8U
#define SLOTS_MAX (2 * DATABASES_MAX)
#define UNDECIDED UINT64_MAX

struct slot {
    struct rights_line line;
    uint64_t hash;    /* of the record; 0 without one */
    uint64_t warned;  /* the hash of the rights that could not be set */
    bool is_news;     /* the record has changed since it was last sent */
    bool was_checked; /* in this process */
};

struct rights_table {
    pthread_mutex_t files_lock;
    _Atomic bool is_active, has_news;
    _Atomic bool has_replaced; /* a file's rights, since the last save */
    bool has_data;             /* event loop thread only */

    pthread_mutex_t lock; /* for all below */
    struct slot *slots;   /* by ascending id */
    unsigned n, room;
    uint64_t digest;
    uint64_t young_from; /* the files of databases from this id on are younger than the table */
    bool is_unsaved;
    uint64_t old_members[MAX_MEMBERS];
    unsigned n_old_members;
};

struct rights_table *rights_table_new(void)
{
    struct rights_table *t = calloc(1, sizeof *t);

    if (t != NULL) {
        pthread_mutex_init(&t->files_lock, NULL);
        pthread_mutex_init(&t->lock, NULL);
        t->young_from = UNDECIDED;
    }
    return t;
}

void rights_table_deinit(struct node *n)
{
    free(n->rights_table->slots);
    pthread_mutex_destroy(&n->rights_table->files_lock);
    pthread_mutex_destroy(&n->rights_table->lock);
}

/* ---- slots; with the lock ---- */

/* Returns the position of the first slot whose id is not lower than this one. */
static unsigned place_of(const struct rights_table *t, uint64_t id)
{
    unsigned low = 0, high = t->n;

    while (low < high) {
        unsigned middle = low + (high - low) / 2;

        if (t->slots[middle].line.record.database < id) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

/* Finds or adds a database's slot. NULL: there is no room. */
static struct slot *slot_of(struct rights_table *t, uint64_t id)
{
    unsigned at = place_of(t, id);

    if (at < t->n && t->slots[at].line.record.database == id) {
        return &t->slots[at];
    }
    if (t->n == SLOTS_MAX || !ARRAY_MAKE_ROOM(t->slots, t->n, t->room, 4)) {
        return NULL;
    }
    memmove(&t->slots[at + 1], &t->slots[at], (t->n - at) * sizeof *t->slots);
    t->n++;
    memset(&t->slots[at], 0, sizeof *t->slots);
    t->slots[at].line.record.database = id;
    return &t->slots[at];
}

/* Call this after writing to a slot's record. Returns whether that has changed. */
static bool note_record(struct rights_table *t, struct slot *slot)
{
    uint64_t hash = rights_record_hash(&slot->line.record);

    if (hash == slot->hash) {
        return false;
    }
    t->digest += hash - slot->hash;
    slot->hash = hash;
    slot->line.has_record = true;
    slot->is_news = true;
    t->has_news = true;
    t->is_unsaved = true;
    return true;
}

/* ---- records ---- */

bool rights_table_merge(struct node *n, const struct rights_record *record)
{
    struct rights_table *t = n->rights_table;
    bool has_changed = false;
    struct slot *slot;

    pthread_mutex_lock(&t->lock);
    slot = slot_of(t, record->database);
    if (slot != NULL) {
        rights_record_merge(&slot->line.record, record);
        has_changed = note_record(t, slot);
    }
    pthread_mutex_unlock(&t->lock);
    return has_changed;
}

uint64_t rights_table_digest(struct node *n)
{
    uint64_t digest;

    pthread_mutex_lock(&n->rights_table->lock);
    digest = n->rights_table->digest;
    pthread_mutex_unlock(&n->rights_table->lock);
    return digest;
}

bool rights_table_has_news(const struct node *n)
{
    return n->rights_table->has_news;
}

size_t rights_table_encode(struct node *n, bool only_news, uint64_t *next, uint8_t *out, size_t size)
{
    struct rights_table *t = n->rights_table;
    size_t len = 0;

    pthread_mutex_lock(&t->lock);
    if (only_news && *next == 0) {
        t->has_news = false;
    }
    for (unsigned i = place_of(t, *next); i < t->n && size - len >= RIGHTS_RECORD_MAX; i++) {
        struct slot *slot = &t->slots[i];

        if (only_news ? slot->is_news : slot->line.has_record) {
            len += rights_record_write(&slot->line.record, out + len);
        }
        slot->is_news = slot->is_news && !only_news;
        *next = slot->line.record.database + 1;
    }
    pthread_mutex_unlock(&t->lock);
    return len;
}

void rights_table_prune(struct node *n, bool (*is_gone)(const struct node *n, uint64_t id))
{
    struct rights_table *t = n->rights_table;
    unsigned n_kept = 0;

    pthread_mutex_lock(&t->lock);
    for (unsigned i = 0; i < t->n; i++) {
        if (is_gone(n, t->slots[i].line.record.database)) {
            t->digest -= t->slots[i].hash;
            t->is_unsaved = true;
            continue;
        }
        if (n_kept != i) {
            t->slots[n_kept] = t->slots[i];
        }
        n_kept++;
    }
    t->n = n_kept;
    pthread_mutex_unlock(&t->lock);
}

/* ---- from the file to the record; with the lock ---- */

static void contribute(struct rights_table *t, struct slot *slot, const struct shared_rights *rights)
{
    if (!shared_rights_are_public(rights)) {
        shared_rights_narrow(&slot->line.record.rights, rights);
    }
    note_record(t, slot);
}

static void count_change(struct node *n, struct slot *slot, const struct shared_rights *rights, bool may_widen)
{
    if (may_widen) {
        slot->line.record.rights = *rights;
    } else {
        shared_rights_narrow(&slot->line.record.rights, rights);
    }
    rights_record_count_change(&slot->line.record, n->self.id);
    note_record(n->rights_table, slot);
}

/* Follows the table at the top of this file. A file that has followed no record gets no more than the record allows. */
static void take_in(struct node *n, struct slot *slot, const struct database_file *file, const struct open_rights *open)
{
    struct rights_table *t = n->rights_table;
    struct local_rights *local = &slot->line.local;
    uint64_t hash = shared_rights_hash(&open->rights);
    bool may_be_undone = !slot->was_checked && hash == local->replaced;

    slot->was_checked = true;
    if (local->seen == 0 && !file->is_added_here) {
        if (!local->is_new && file->id < t->young_from) {
            contribute(t, slot, &open->rights);
        }
        return;
    }
    if (hash == local->seen && !file->is_added_here) {
        return;
    }
    if (file->is_added_here || open->st.st_ino != local->inode) {
        contribute(t, slot, &open->rights);
    } else {
        count_change(n, slot, &open->rights, local->followed == slot->hash && !may_be_undone);
    }
    *local = (struct local_rights){.seen = local->seen};
}

/* May a member that shares no rights have added the database? Only an import says where it came from. */
static bool may_lack_record(const struct rights_table *t, const struct database_file *file)
{
    for (unsigned i = 0; i < t->n_old_members; i++) {
        if (file->importer == 0 || file->importer == t->old_members[i]) {
            return true;
        }
    }
    return false;
}

static bool is_due(const struct rights_table *t, const struct slot *slot, const struct database_file *file)
{
    if (slot->line.local.is_new) {
        return slot->line.has_record || may_lack_record(t, file);
    }
    return slot->line.local.followed != slot->hash;
}

/* ---- from the record to the file ---- */

/* The result sets no limit if a new file is to get the rights of the first database. */
static void choose_rights(const struct slot *slot, const struct shared_rights *present, struct shared_rights *out)
{
    const struct local_rights *local = &slot->line.local;
    const struct rights_record *record = &slot->line.record;
    bool is_whole = local->followed != 0 && local->n_changes != rights_record_changes(record);

    /* The user has created the file of a first database, and may have made it more private than the cluster's. */
    if (local->is_new) {
        is_whole = record->database != 0 || (shared_rights_are_public(present) && record->rights.acl.n != 0);
    }
    *out = record->rights;
    if (!is_whole) {
        shared_rights_narrow(out, present);
    }
}

static void report_setting(struct node *n, const struct slot *slot, const char *path, bool is_whole)
{
    if (!is_whole) {
        report_warning(&n->db->report,
            "%s cannot get the group or the access control list that it has on another member, so it has narrower "
            "rights. Put this member's user in that group, and use a file system with such lists",
            path);
    } else if (!slot->line.local.is_new) {
        report(&n->db->report, DUST_OK, "%s now has the rights that it was given on another member", path);
    }
}

/* Makes the file follow the record in `slot`, which is a copy. */
static void follow(struct node *n, struct slot *slot, const struct database_file *file, struct open_rights *open)
{
    struct local_rights *local = &slot->line.local;
    uint64_t before = shared_rights_hash(&open->rights), hash;
    OFF_STACK(struct shared_rights, wanted, 1);

    choose_rights(slot, &open->rights, wanted);
    hash = shared_rights_hash(wanted);
    if (local->is_new) {
        open->names_first_owner = open->st.st_uid != open->first_owner;
    }
    if (wanted->acl.n == 0) {
        ownership_copy(n->db->path, open->fd);
        database_rights_read(file, open);
    } else if (hash != before || (local->is_new && open->names_first_owner)) {
        bool is_set = database_rights_set(open, wanted);

        if (!is_set && slot->warned != hash) {
            report_warning(&n->db->report,
                "%s cannot get the rights that it has on another member: %s. Run this member as the file's owner",
                file->path, strerror(errno));
            slot->warned = hash;
        }
        database_rights_read(file, open);
        if (!is_set) {
            return;
        }
        shared_rights_narrow(wanted, &open->rights);
        report_setting(n, slot, file->path, shared_rights_hash(wanted) == hash);
        local->replaced = before;
        n->rights_table->has_replaced = n->rights_table->has_replaced || !local->is_new;
    }
    local->is_new = false;
    local->followed = slot->hash;
    local->n_changes = rights_record_changes(&slot->line.record);
}

static bool is_equal(const struct local_rights *a, const struct local_rights *b)
{
    return a->is_new == b->is_new && a->inode == b->inode && a->seen == b->seen && a->followed == b->followed;
}

/* With `files_lock`. */
static void settle_open_file(struct node *n, const struct database_file *file, struct open_rights *open)
{
    struct rights_table *t = n->rights_table;
    OFF_STACK(struct slot, copy, 1);
    struct local_rights before;
    struct slot *slot;
    bool has_work;

    pthread_mutex_lock(&t->lock);
    slot = slot_of(t, file->id);
    if (slot == NULL) {
        pthread_mutex_unlock(&t->lock);
        return;
    }
    before = slot->line.local;
    take_in(n, slot, file, open);
    has_work = is_due(t, slot, file);
    *copy = *slot;
    pthread_mutex_unlock(&t->lock);

    if (has_work) {
        follow(n, copy, file, open);
    }
    copy->line.local.inode = open->st.st_ino;
    copy->line.local.seen = shared_rights_hash(&open->rights);
    if (copy->line.local.seen != before.seen) {
        ownership_follow(file->path);
    }

    pthread_mutex_lock(&t->lock);
    slot = slot_of(t, file->id);
    if (slot != NULL) {
        slot->line.local = copy->line.local;
        slot->warned = copy->warned;
        t->is_unsaved = t->is_unsaved || !is_equal(&before, &copy->line.local);
    }
    pthread_mutex_unlock(&t->lock);
}

void rights_table_settle(struct node *n, const struct database_file *file)
{
    OFF_STACK(struct open_rights, open, 1);

    if (!n->rights_table->is_active) {
        return;
    }
    pthread_mutex_lock(&n->rights_table->files_lock);
    if (database_rights_open(n->db->path, file, open)) {
        settle_open_file(n, file, open);
        close(open->fd);
    }
    pthread_mutex_unlock(&n->rights_table->files_lock);
}

bool rights_table_is_settled(struct node *n, const struct database_file *file)
{
    struct rights_table *t = n->rights_table;
    OFF_STACK(struct open_rights, open, 1);
    const struct slot *slot;
    bool is_settled;

    if (!database_rights_open(n->db->path, file, open)) {
        return false;
    }
    close(open->fd);
    pthread_mutex_lock(&t->lock);
    slot = slot_of(t, file->id);
    is_settled = slot != NULL && slot->was_checked && slot->line.local.inode == open->st.st_ino &&
                 slot->line.local.seen == shared_rights_hash(&open->rights) && !is_due(t, slot, file);
    pthread_mutex_unlock(&t->lock);
    return is_settled;
}

bool rights_table_expect_file(struct node *n, uint64_t id)
{
    struct rights_table *t = n->rights_table;
    bool is_active = t->is_active;
    struct slot *slot;

    if (!is_active) {
        return false;
    }
    pthread_mutex_lock(&t->files_lock);
    pthread_mutex_lock(&t->lock);
    slot = slot_of(t, id);
    if (slot != NULL) {
        slot->line.local = (struct local_rights){.is_new = true};
    }
    pthread_mutex_unlock(&t->lock);
    pthread_mutex_unlock(&t->files_lock);
    return true;
}

/* ---- the file `rights` ---- */

/* With the lock. Returns the content, which the caller frees, or NULL without memory. */
static uint8_t *encode_file(const struct node *n, size_t *len)
{
    const struct rights_table *t = n->rights_table;
    uint8_t *bytes = malloc(HEAD_SIZE + (size_t)t->n * RIGHTS_LINE_MAX + SUM_SIZE);

    if (bytes == NULL) {
        return NULL;
    }
    memcpy(bytes, MAGIC, OFF_CLUSTER); // NOLINT(bugprone-not-null-terminated-result)
    memcpy(bytes + OFF_CLUSTER, n->self.cluster.b, sizeof n->self.cluster.b);
    put64(bytes + OFF_YOUNG_FROM, t->young_from);
    *len = HEAD_SIZE;
    for (unsigned i = 0; i < t->n; i++) {
        *len += rights_line_write(&t->slots[i].line, bytes + *len);
    }
    put64(bytes + *len, page_sum(bytes, *len));
    *len += SUM_SIZE;
    return bytes;
}

bool rights_table_needs_save(const struct node *n)
{
    return n->rights_table->has_replaced;
}

void rights_table_save(struct node *n)
{
    struct rights_table *t = n->rights_table;
    uint8_t *bytes = NULL;
    size_t len = 0;

    pthread_mutex_lock(&t->lock);
    if (t->is_unsaved && t->is_active) {
        t->has_replaced = false;
        bytes = encode_file(n, &len);
        t->is_unsaved = bytes == NULL;
    }
    pthread_mutex_unlock(&t->lock);
    if (bytes != NULL && smallfile_save(n->db->dir, DATA_RIGHTS, (const char *)bytes, len, NULL) != DUST_OK) {
        pthread_mutex_lock(&t->lock);
        t->is_unsaved = true;
        pthread_mutex_unlock(&t->lock);
    }
    free(bytes);
}

static void decode_file(struct node *n, const uint8_t *bytes, size_t len)
{
    struct rights_table *t = n->rights_table;
    OFF_STACK(struct rights_line, line, 1);
    size_t at = HEAD_SIZE;

    if (len < HEAD_SIZE + SUM_SIZE || memcmp(bytes, MAGIC, OFF_CLUSTER) != 0 ||
        memcmp(bytes + OFF_CLUSTER, n->self.cluster.b, sizeof n->self.cluster.b) != 0 ||
        get64(bytes + len - SUM_SIZE) != page_sum(bytes, len - SUM_SIZE)) {
        return;
    }
    t->young_from = get64(bytes + OFF_YOUNG_FROM);
    while (rights_line_read(bytes, len - SUM_SIZE, &at, line)) {
        struct slot *slot = slot_of(t, line->record.database);

        if (slot != NULL) {
            slot->line = *line;
        }
        if (slot != NULL && line->has_record) {
            note_record(t, slot);
            slot->is_news = false;
        }
    }
    t->is_unsaved = false;
}

void rights_table_load(struct node *n)
{
    struct rights_table *t = n->rights_table;
    OFF_STACK(char, path, DATA_PATH_SIZE);
    char *bytes = NULL;
    struct stat st;
    size_t len = 0;

    t->has_data = ownership_is_in_store(n->db->path);
    t->is_active = !t->has_data && !member_is_alone(&n->self);
    data_in(path, DATA_PATH_SIZE, n->db->dir, DATA_RIGHTS);
    if (lstat(path, &st) == 0 && S_ISREG(st.st_mode) && st.st_size <= (SLOTS_MAX + 1) * RIGHTS_LINE_MAX) {
        bytes = malloc((size_t)st.st_size + 1);
    }
    if (bytes != NULL && smallfile_read(path, bytes, (size_t)st.st_size, &len, NULL) == DUST_OK) {
        decode_file(n, (const uint8_t *)bytes, len);
    }
    free(bytes);
}

/* ---- the members ---- */

bool rights_table_update(struct node *n)
{
    const struct raft_configuration *conf = &n->raft.configuration;
    struct rights_table *t = n->rights_table;
    bool is_alone = conf->n == 1 && conf->servers[0].id == n->self.id;

    pthread_mutex_lock(&t->lock);
    if (is_alone || t->young_from == UNDECIDED) {
        t->young_from = inside_last_index(&n->raft) + 1;
        t->is_unsaved = true;
    }
    pthread_mutex_unlock(&t->lock);
    t->is_active = !t->has_data && !is_alone;
    return t->is_active;
}

void rights_table_set_old_members(struct node *n, const uint64_t *ids, unsigned count)
{
    struct rights_table *t = n->rights_table;

    pthread_mutex_lock(&t->lock);
    memcpy(t->old_members, ids, count * sizeof *ids);
    t->n_old_members = count;
    pthread_mutex_unlock(&t->lock);
}

static void settle_first(struct node *n)
{
    rights_table_settle(n, &(struct database_file){.path = n->db->path, .own_path = n->db->path});
}

size_t rights_table_offer(struct node *n, uint8_t out[RIGHTS_RECORD_MAX])
{
    uint64_t next = 0;
    size_t len;

    if (!rights_table_update(n)) {
        return 0;
    }
    settle_first(n);
    len = rights_table_encode(n, false, &next, out, RIGHTS_RECORD_MAX);
    return next == 1 ? len : 0;
}

void rights_table_join(struct node *n, const uint8_t *offer, size_t len)
{
    struct rights_table *t = n->rights_table;
    OFF_STACK(struct rights_record, record, 1);
    size_t at = 0;

    t->is_active = !t->has_data;
    t->is_unsaved = true;

    /* Of the members that start a cluster together, none comes first. So each one's file counts. */
    t->young_from = n->forming ? 1 : 0;
    settle_first(n);
    if (rights_record_read(offer, len, &at, record) && record->database == 0 && rights_table_expect_file(n, 0)) {
        rights_table_merge(n, record);
        settle_first(n);
    }
    rights_table_save(n);
}
