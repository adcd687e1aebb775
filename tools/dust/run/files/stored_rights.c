#include "tools/dust/run/files/stored_rights.h"

#include <ctype.h>
#include <stdlib.h>
#include <string.h>

/* The letter at index i stands for the tag 1 << i. */
static const char letters[] = "UuGgmO";

static void append_list(sqlite3_str *text, const struct acl *acl)
{
    for (const struct acl_entry *entry = acl->entries; entry < acl->entries + acl->n; entry++) {
        sqlite3_str_appendf(text, " %c%u", letters[__builtin_ctz(entry->tag)], entry->rights);
        if (entry->id != ACL_NO_ID) {
            sqlite3_str_appendf(text, ":%u", entry->id);
        }
    }
}

void stored_rights_encode(const struct file_rights *rights, bool wants_text, struct file_entry *e)
{
    sqlite3_str *text;

    e->mode = (rights->mode & ~(mode_t)ACCESSPERMS) | acl_narrowest_mode(&rights->access);
    e->uid = rights->uid;
    e->gid = rights->gid;
    free(e->mode_text);
    e->mode_text = NULL;
    if (!wants_text && acl_is_mode(&rights->access) && rights->for_new_files.n == 0) {
        return;
    }
    text = sqlite3_str_new(NULL);
    sqlite3_str_appendf(text, "%u", (unsigned)e->mode);
    append_list(text, &rights->access);
    if (rights->for_new_files.n != 0) {
        sqlite3_str_appendall(text, " /");
        append_list(text, &rights->for_new_files);
    }
    if (sqlite3_str_errcode(text) == SQLITE_OK) {
        e->mode_text = strdup(sqlite3_str_value(text));
    }
    sqlite3_free(sqlite3_str_finish(text));
}

/* Has the list the entries that acl.c relies on? The kernel checks the rest. */
static bool is_complete(const struct acl *acl)
{
    bool has_group = false;

    for (unsigned i = 0; i < acl->n; i++) {
        const struct acl_entry *entry = &acl->entries[i];

        has_group = has_group || (entry->tag == ACL_TAG_GROUP && entry->id == ACL_NO_ID);
        if (i > 0 && entry->tag < entry[-1].tag) {
            return false;
        }
    }
    return has_group && acl->entries[0].tag == ACL_TAG_OWNER && acl->entries[acl->n - 1].tag == ACL_TAG_OTHER;
}

/* Reads one list, and returns the text after it, or NULL if it is malformed. */
static const char *parse_list(const char *text, struct acl *out)
{
    out->n = 0;
    while (text[0] == ' ' && isalpha((unsigned char)text[1])) {
        const char *letter = strchr(letters, text[1]);
        struct acl_entry entry = {.id = ACL_NO_ID};
        char *end;

        if (letter == NULL || text[2] < '0' || text[2] > '7' || out->n == ACL_ENTRIES_MAX) {
            return NULL;
        }
        entry.tag = (enum acl_tag)(1U << (letter - letters));
        entry.rights = (unsigned)(text[2] - '0');
        text += strlen(" U7");
        if (text[0] == ':') {
            entry.id = (unsigned)strtoul(text + 1, &end, 10);
            text = end;
        }
        out->entries[out->n++] = entry;
    }
    return is_complete(out) ? text : NULL;
}

void stored_rights_decode(const struct file_entry *e, struct file_rights *out)
{
    const char *rest;

    out->uid = (uid_t)e->uid;
    out->gid = (gid_t)e->gid;
    out->mode = (mode_t)e->mode;
    out->for_new_files.n = 0;
    if (e->mode_text == NULL) {
        acl_from_mode(out->mode, &out->access);
        return;
    }
    rest = parse_list(e->mode_text + strspn(e->mode_text, "0123456789"), &out->access);
    if (rest != NULL && strncmp(rest, " /", 2) == 0) {
        rest = parse_list(rest + 2, &out->for_new_files);
    }
    if (rest == NULL || rest[0] != '\0') {
        acl_from_mode(out->mode & S_IRWXU, &out->access);
        out->for_new_files.n = 0;
    }
}

void stored_rights_from_row(sqlite3_stmt *row, struct file_entry *e)
{
    if (sqlite3_column_type(row, 0) == SQLITE_TEXT) {
        e->mode_text = strdup(sql_text(row, 0));
    }
    e->mode = sqlite3_column_int64(row, 0);
    e->uid = sqlite3_column_int64(row, 1);
    e->gid = sqlite3_column_int64(row, 2);
}

bool stored_rights_are_equal(const struct file_entry *a, const struct file_entry *b)
{
    if (a->mode != b->mode || a->uid != b->uid || a->gid != b->gid) {
        return false;
    }
    if (a->mode_text == NULL || b->mode_text == NULL) {
        return a->mode_text == b->mode_text;
    }
    return strcmp(a->mode_text, b->mode_text) == 0;
}
