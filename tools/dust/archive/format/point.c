#include "tools/dust/archive/format/point.h"

#include <stdio.h>

bool step_name_is_valid(uint64_t database, const char *name, size_t len)
{
    return (database == 0 ? database_name_check_path : database_name_check)(name, len, NULL) == DUST_OK;
}

bool step_may_concern(const struct step *step, const char *name)
{
    char renamed[DATABASE_NAME_MAX + 1];

    if (step->kind == ENVELOPE_RENAME) {
        return renaming_apply(&step->renaming, name, renamed);
    }
    return step->name_len == 0 || (step->name_len == strlen(name) && memcmp(step->name, name, step->name_len) == 0);
}

static void describe(struct step *out, const char *verb, const uint8_t *name, size_t len)
{
    out->name = (const char *)name;
    out->name_len = len;
    out->entry.sql_len = (uint32_t)snprintf(out->text, sizeof out->text, "%s DATABASE %.*s", verb, (int)len, out->name);
}

static void describe_rename(struct step *out, const struct envelope *v)
{
    const struct renaming *r = &out->renaming;

    renaming_read(v, &out->renaming);
    out->name = (const char *)v->body + ENVELOPE_TIME_SIZE;
    out->name_len = r->is_directory ? 0 : strlen(r->from);
    out->entry.time_us = r->time_us;
    out->entry.sql_len = (uint32_t)snprintf(out->text, sizeof out->text,
        r->is_directory ? "RENAME DATABASES %s/ TO %s/" : "RENAME DATABASE %s TO %s", r->from, r->to);
}

/* Decodes the log entry in a shared record. A create, drop or rename gets a text that stands in for its SQL. */
static int read_envelope(struct step *out, struct err *e)
{
    struct envelope v;
    int rv = envelope_read(out->shared.entry, out->shared.len, &v, e);

    if (rv != DUST_OK) {
        return rv;
    }
    out->kind = v.kind;

    /* A new database's id is the index of the entry that creates it. */
    out->database = v.kind == ENVELOPE_CREATE ? out->record.index : v.database;
    out->record.entry = v.body;
    out->record.len = (uint32_t)v.len;
    if (v.kind == ENVELOPE_CREATE) {
        describe(out, "CREATE", v.body, v.len);
    } else if (v.kind == ENVELOPE_DROP && v.len != 0) {
        out->entry.time_us = get64(v.body);
        describe(out, "DROP", v.body + ENVELOPE_TIME_SIZE, v.len - ENVELOPE_TIME_SIZE);
    } else if (v.kind == ENVELOPE_RENAME) {
        describe_rename(out, &v);
    }
    return v.kind == ENVELOPE_CHUNK ? entry_decode(v.body, v.len, &out->entry, e) : DUST_OK;
}

/* Decodes a record of a shared log, and checks the name in it. */
static int read_shared(struct step *out, struct err *e)
{
    const struct shared_record *r = &out->shared;
    bool names_first;
    int rv;

    if (!shared_record_get(&out->record, &out->shared)) {
        return err_set(e, DUST_CORRUPT, "a record is cut short");
    }
    out->kind = ENVELOPE_NONE;
    out->record.transaction_index = out->record.index;
    out->entry = (struct entry){.sql = out->text};
    out->text[0] = '\0';
    out->name = r->name;
    out->name_len = r->name_len;

    /* A record without an entry stands for one of Raft's own. */
    rv = r->len != 0 ? read_envelope(out, e) : DUST_OK;

    /* A record that is not about an existing added database carries the name of the first one. */
    names_first = out->database == 0 || out->kind == ENVELOPE_CREATE;
    out->first_name = r->name;
    out->first_name_len = names_first ? r->name_len : 0;
    if (rv == DUST_OK && r->name_len != 0 &&
        !step_name_is_valid(names_first ? 0 : out->database, r->name, r->name_len)) {
        return err_set(e, DUST_CORRUPT, "a record has a name that no database can have");
    }
    return rv;
}

/* Decodes the next record of a log object, whether the log is of one database or is shared by several. */
int step_read(const uint8_t *body, size_t len, size_t *offset, uint64_t archived_us, struct step *out, struct err *e)
{
    int rv;

    if (!log_record_get(body, len, offset, &out->record)) {
        err_set(e, DUST_CORRUPT, "a record is cut short");
        return DUST_CORRUPT;
    }
    out->kind = ENVELOPE_CHUNK;
    out->database = out->name_len = out->first_name_len = 0;
    out->is_shared = log_record_is_shared(&out->record);
    rv = out->is_shared ? read_shared(out, e) : entry_decode(out->record.entry, out->record.len, &out->entry, e);
    if (rv == DUST_OK) {
        /* An entry without a time gets that of its object. In a shared log, such a time does not order it. */
        out->time_us = out->entry.time_us != 0 ? out->entry.time_us : archived_us;
        out->is_dated = out->entry.part == 0 && (out->entry.time_us != 0 || !out->is_shared);
    }
    return rv;
}

/* Does point_advance for a record of a shared log. */
static bool advance_shared(struct point *p, const struct step *step)
{
    uint64_t index = step->record.index;

    /* A shared log has a record for every index. Only the first may skip some, after entries of Raft's own that were
     * compacted, and it must not interrupt a transaction. */
    if (index <= p->at.index || index == UINT64_MAX ||
        (p->at.is_shared ? index != p->at.index + 1 : p->at.chunk != 0)) {
        return false;
    }
    if (step->is_dated && step->time_us > p->newest_time_us) {
        p->newest_time_us = step->time_us;
    }
    shared_record_pass(&p->at, index, &step->shared);
    p->head_index = index;
    p->head_time_us = p->newest_time_us;
    return true;
}

/* Checks that a record is the one that follows the point, and moves the point past it. */
bool point_advance(struct point *p, const struct step *step)
{
    const struct log_record *r = &step->record;
    const struct entry *chunk = &step->entry;

    if (step->is_shared) {
        return advance_shared(p, step);
    }

    /* The record has to be the next chunk of a transaction whose parent is the point's head. A log that is shared stays
     * so. */
    if (p->at.is_shared || r->index <= p->at.index || r->index > r->transaction_index || r->index == UINT64_MAX ||
        chunk->last != (r->index == r->transaction_index) || chunk->part != p->at.chunk ||
        (chunk->part != 0 && r->transaction_index != p->at.pending) || !vid_equal(&chunk->parent, &p->at.head)) {
        return false;
    }
    if (chunk->part == 0 && step->time_us > p->newest_time_us) {
        p->newest_time_us = step->time_us;
    }

    /* The head moves only at the last chunk. Until then the point records which chunk comes next. */
    if (chunk->last) {
        p->at = (struct log_cursor){.index = r->index, .head = chunk->id};
        p->head_index = r->index;
        p->head_time_us = p->newest_time_us;
    } else {
        p->at = (struct log_cursor){r->index, chunk->parent, chunk->part + 1, r->transaction_index, false};
    }
    return true;
}

static bool is_unmarked(const struct point *p)
{
    return p->at.is_shared && vid_none(&p->at.head);
}

bool point_agrees(const struct point *a, const struct point *b)
{
    return vid_equal(&a->at.head, &b->at.head) || is_unmarked(a) || is_unmarked(b);
}

bool point_equal(const struct point *a, const struct point *b)
{
    return a->at.index == b->at.index && vid_equal(&a->at.head, &b->at.head) && a->at.chunk == b->at.chunk &&
           a->at.pending == b->at.pending && a->head_index == b->head_index && a->head_time_us == b->head_time_us &&
           a->newest_time_us == b->newest_time_us && a->at.is_shared == b->at.is_shared;
}
