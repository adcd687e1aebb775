/* A member's archive is that of --archive, or else the one among its known archives that has most of its log, or else that of
 * DUST_ARCHIVE. `dust undo` prefers the variable, because it checks for itself whose the archive is.
 *
 * Failure cases
 *   - An archive is another cluster's: it is not read for this member.
 *   - One cannot be read: another is taken, with a warning. If there is none, the subcommand tries the first, and reports why. */
#include "tools/dust/restore/archive_source.h"

#include <string.h>
#include <unistd.h>

#include "raft/identity/label.h"
#include "raft/identity/member.h"
#include "tools/dust/cli/archive_library.h"
#include "tools/dust/cli/archive_settings.h"
#include "tools/dust/cli/database_path.h"
#include "tools/dust/cli/flags.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/member_path.h"
#include "tools/dust/restore/archive_readers.h"
#include "tools/dust/restore/known_archives.h"
#include "vfs/paths/data_dir.h"

static struct known_archives known;

struct candidate {
    const char *url;
    struct keys keys;
    struct archive_end end;
    struct err failure;
};

/* ---- the archive ---- */

/* Finds where a known archive ends for this cluster, with its recorded key unless one was given. DUST_REFUSED: it is of
 * no use for this member. */
static int examine(const struct archive_module *module, const struct archive_settings *s, const struct vid *cluster,
    const struct known_archive *archive, struct candidate *c)
{
    const struct reader reader = {.url = archive->url, .keys = &c->keys};
    bool needs_key = s->key_path == NULL && archive->key_path[0] != '\0';

    *c = (struct candidate){.url = archive->url, .keys = s->archiver.keys};
    if (needs_key && keys_read(archive->key_path, &c->keys, &c->failure) != DUST_OK) {
        err_add(&c->failure, ". Give the archive's key with --archive-key");
        return DUST_REFUSED;
    }
    return module->find_end(&reader, cluster, &c->end, &c->failure);
}

/* Puts the known archive that has most of the member's log into the request, and its keys into the settings. Returns an
 * exit code. */
static int choose_among_known(struct request *r, const struct vid *cluster, struct archive_settings *s)
{
    struct candidate best = {.url = NULL}, c;
    const struct archive_module *module;
    bool has_readable = false;
    int rv = archive_library_load(NULL, 0, &module);

    if (rv != EXIT_OK) {
        return rv;
    }
    for (unsigned i = 0; i < known.n; i++) {
        rv = examine(module, s, cluster, &known.at[i], &c);
        if (rv == DUST_OK && (!has_readable || c.end.index > best.end.index)) {
            best = c;
            has_readable = true;
        } else if (rv != DUST_REFUSED && best.url == NULL) {
            /* Keep an unreadable one as the last resort, so that the subcommand reports why it fails. */
            best = c;
        }
        if (rv == DUST_REFUSED || (rv != DUST_OK && known.n > 1)) {
            log_warning("%s: %s", c.url, c.failure.text);
        }
    }
    if (best.url == NULL) {
        return complain(EXIT_FAILED, "no archive of %s can be read. Add --archive URL", r->args[0]);
    }
    if (known.n > 1) {
        log_notice("reading the archive %s. --archive chooses another", best.url);
    }
    r->urls[0] = best.url;
    r->n_urls = 1;
    s->archiver.keys = best.keys;
    return EXIT_OK;
}

/* Chooses the archive of the member whose first database is `first`, unless the request has named one. Returns an exit
 * code. */
static int find_archive(struct request *r, const char *first, struct archive_settings *s)
{
    struct member member;
    struct err e;

    if (flags_given(r, "--archive") != NULL || (r->command->id == COMMAND_UNDO && r->n_urls != 0)) {
        return EXIT_OK;
    }
    if (known_archives_read(first, &known, &e) != DUST_OK || member_load(DATA_DIR(first), &member, &e) != DUST_OK) {
        return complain(EXIT_FAILED, "cannot find the archive of %s: %s. Add --archive URL", r->args[0], e.text);
    }

    /* DUST_ARCHIVE counts only for a member without a record, because it may be meant for another. */
    if (known.n == 0 && r->n_urls != 0) {
        known.at[known.n++] = (struct known_archive){r->urls[0], ""};
    }
    if (known.n == 0) {
        return complain(EXIT_USAGE,
            "%s has no record of an archive. Add --archive URL, or run this on a member that archives", r->args[0]);
    }
    return choose_among_known(r, &member.cluster, s);
}

/* ---- the databases ---- */

/* Returns whether this is the member's only database, which an archive does not name. */
static bool is_only_database(const char *first, const char *name)
{
    char own[REAL_PATH_SIZE];

    return access(DATA_FILE(first, DATA_OTHERS), F_OK) != 0 && name_in_member(first, first, own) &&
           strcmp(own, name) == 0;
}

static bool was_archived_to(const char *first, const char *url)
{
    static struct known_archives all;
    struct err e;

    known_archives_read(first, &all, &e);
    for (unsigned i = 0; i < all.n; i++) {
        if (strcmp(all.at[i].url, url) == 0) {
            return true;
        }
    }
    return false;
}

/* Turns the paths among the values of --database into the names that the archive has, and drops duplicates. `member` is
 * the first database of the member that the argument names, or NULL. */
static void name_databases(const char *argument, const char *member, struct selection *databases)
{
    static char names[SELECTION_MAX][REAL_PATH_SIZE];
    struct selection named = {.n = 0};

    for (unsigned i = 0; i < databases->n; i++) {
        const char *name = databases->items[i], *owner = member;
        char first[REAL_PATH_SIZE];

        if (database_path_is_likely(name, first, names[i]) && (member == NULL || strcmp(first, member) == 0)) {
            name = names[i];
            owner = was_archived_to(first, argument) ? first : member;
        } else if (strncmp(name, "./", 2) == 0) {
            name += 2;
        }
        if (!selection_has(&named, name) && (owner == NULL || !is_only_database(owner, name))) {
            named.items[named.n++] = name;
        }
    }
    *databases = named;
}

/* The archive names a file like a database, relative to the member's root. */
static const char *name_file(const char *text)
{
    static char name[REAL_PATH_SIZE];
    char first[REAL_PATH_SIZE];

    return database_path_is_certain(text, first, name) ? name : text;
}

/* Selects the database at `path` if it is an added one. The first database and the directory stand for the whole
 * member. */
static void select_if_added(const char *path, const char *first, struct selection *databases)
{
    static char name[REAL_PATH_SIZE];
    char real[REAL_PATH_SIZE];

    if (databases->n == 0 && label_exists(real_path(path, real)) && name_in_member(first, path, name)) {
        databases->items[databases->n++] = name;
    }
}

/* ---- the whole ---- */

/* Decides whether the argument of `dust restore` stands for an archive, or for a file to copy. */
bool archive_source_is_restored(const struct request *r)
{
    char first[REAL_PATH_SIZE];
    struct err e;

    if (is_archive_url(r->args[0])) {
        return true;
    }
    if (!is_member(first_database_named(r->args[0], first))) {
        return false;
    }
    if (flags_any_given(r, GROUP_ARCHIVE) != NULL || r->force || names_directory(r->args[0])) {
        return true;
    }

    /* Nothing on the command line asks for an archive. Read one if there is any, unless --bind asks for a new
     * cluster. */
    known_archives_read(first, &known, &e);
    return flags_given(r, "--bind") == NULL && known.n + r->n_urls != 0;
}

/* Lets a member's path stand for its archive: finds the URL, and adjusts the request to it. */
int archive_source_choose(struct request *r)
{
    char first[REAL_PATH_SIZE];
    const char *argument = r->args[0];
    bool names_member = !is_archive_url(argument) && is_member(first_database_named(argument, first));
    struct archive_settings *s;
    int rv;

    if (r->command->id == COMMAND_RESTORE && !archive_source_is_restored(r)) {
        return EXIT_OK;
    }
    rv = archive_settings_read(r, &s);
    if (rv != EXIT_OK) {
        return rv;
    }
    name_databases(argument, names_member ? first : NULL, &s->databases);
    if (s->file != NULL) {
        s->file = name_file(s->file);
    }
    if (!names_member) {
        return EXIT_OK;
    }
    rv = find_archive(r, first, s);

    /* `dust undo` keeps its argument, because it also opens the live database. */
    if (rv == EXIT_OK && r->command->id != COMMAND_UNDO) {
        if (s->file == NULL) {
            select_if_added(argument, first, &s->databases);
        }
        r->args[0] = (char *)r->urls[0];
    }
    return rv;
}
