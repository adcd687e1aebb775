#include "tools/dust/run/view/uri_parameters.h"

#include <string.h>

#include "ext/member/option_table.h"
#include "tools/dust/common/complain.h"
#include "vfs/util/quantity.h"

#define PARAMETERS_MAX 64
#define JOURNAL_SUFFIX "-journal"

/* Reads a text, and moves *address behind it. */
static bool read_next(const struct caller *c, uint64_t *address, char out[PATH_MAX])
{
    if (!caller_read_text(c, *address, out)) {
        return false;
    }
    *address += strlen(out) + 1;
    return true;
}

/* Collects the URI parameters behind a path that are options of dust's, and returns how many there are. */
static size_t read_options(const struct caller *c, uint64_t address, const struct member_option *found[PARAMETERS_MAX])
{
    char path[PATH_MAX], text[PATH_MAX];
    size_t n = 0;

    if (!read_next(c, &address, path)) {
        return 0;
    }
    for (int i = 0; i < PARAMETERS_MAX && read_next(c, &address, text); i++) {
        /* An empty name ends the list. Only the journal's path behind it proves that these were parameters. */
        if (text[0] == '\0') {
            bool is_block = n != 0 && read_next(c, &address, text) && strncmp(text, path, strlen(path)) == 0 &&
                            strcmp(text + strlen(path), JOURNAL_SUFFIX) == 0;

            return is_block ? n : 0;
        }
        found[n] = strcmp(text, "timeout") != 0 ? option_named(text) : NULL; /* drivers have one of their own */
        n += found[n] != NULL;
        if (!read_next(c, &address, text)) {
            return 0;
        }
    }
    return 0;
}

void uri_parameters_warn(struct view_table *list, const struct caller *c, uint64_t path)
{
    const struct member_option *found[PARAMETERS_MAX];
    size_t n = read_options(c, path, found);
    char flag[OPTION_NAME_MAX];

    for (size_t i = 0; i < n; i++) {
        if (view_table_is_new_warning(list, option_spelling(found[i], FORM_FLAG, flag))) {
            log_warning(
                "the URI parameter %s has no effect on a program with its own SQLite or under the static command. Only "
                "the flags of `dust run`, such as --consistency, and their variables reach dust",
                found[i]->name);
        }
    }
}

bool uri_parameters_say_immutable(const struct caller *c, uint64_t path)
{
    char name[PATH_MAX], value[PATH_MAX];
    bool is_on = false;

    if (!read_next(c, &path, name)) {
        return false;
    }
    for (int i = 0; i < PARAMETERS_MAX && read_next(c, &path, name) && name[0] != '\0'; i++) {
        if (read_next(c, &path, value) && strcmp(name, "immutable") == 0) {
            return quantity_switch(value, &is_on) && is_on;
        }
    }
    return false;
}
