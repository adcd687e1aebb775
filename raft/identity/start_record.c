#include "raft/identity/start_record.h"

#include <string.h>

#define FIELD_NAME(constant, column) #column,

bool start_kind_is_service(const char *kind)
{
    return strcmp(kind, START_SERVE) == 0 || strcmp(kind, START_RUN) == 0 || strcmp(kind, START_SERVICE) == 0 ||
           strcmp(kind, START_LOCK) == 0 || strcmp(kind, START_JOB) == 0;
}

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
    size_t begin = *offset + (*offset < all->size && all->bytes[*offset] == 0); /* auxiliary records follow a zero */
    unsigned count = begin < all->size ? (unsigned char)all->bytes[begin] : 0;
    size_t at = begin + 1;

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

bool start_records_end_services(struct start_records *all)
{
    if (all->size == sizeof all->bytes) {
        return false;
    }
    all->bytes[all->size++] = 0;
    return true;
}
