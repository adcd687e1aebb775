#include "tools/dust/setup/installation.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "ext/util/folder.h"
#include "raft/util/smallfile.h"
#include "tools/dust/cli/connect.h"
#include "tools/dust/cli/directory.h"
#include "tools/dust/cli/pasted.h"
#include "tools/dust/cli/query.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/member_path.h"
#include "tools/dust/common/open_files.h"
#include "tools/dust/common/outside_record.h"
#include "tools/dust/common/text.h"
#include "tools/dust/setup/alert_file.h"
#include "tools/dust/setup/child.h"
#include "tools/dust/setup/dialog.h"
#include "vfs/format/lock_table.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/sync_names.h"
#include "vfs/util/fd.h"
#include "vfs/util/text_match.h"

#define PUBLIC_MODE 0644
#define PRIVATE_MODE 0600

static const char *const step_names[STEPS] = {"", "preparing", "starting", "joining", "leaving", "leaving-last"};

/* ---- files ---- */

/* Replaces a file atomically and durably, with this text, mode and owner. Returns an exit code. */
static int replace_file(const char *path, const char *text, mode_t mode, uid_t owner)
{
    const char *fresh = formatted("%s.new", path);
    bool is_written;
    int fd;

    directory_make_parents(path);
    unlink(fresh);

    /* The file is private until it has its owner, because it may hold the cluster key. */
    fd = open(fresh, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, PRIVATE_MODE);
    is_written = fd >= 0 && fd_write_all(fd, text, strlen(text), FD_POSITION) && fchown(fd, owner, (gid_t)-1) == 0 &&
                 fchmod(fd, mode) == 0 && fsync(fd) == 0 && rename(fresh, path) == 0;
    if (!is_written) {
        complain(EXIT_FAILED, "cannot write %s: %s", path, strerror(errno));
    }
    fd_close(fd);
    return is_written && folder_flush_parent(path, NULL) == DUST_OK ? EXIT_OK : EXIT_FAILED;
}

int installation_delete_file(const char *path)
{
    if (unlink(path) != 0) {
        return errno == ENOENT ? EXIT_OK : complain(EXIT_FAILED, "cannot delete %s: %s", path, strerror(errno));
    }
    (void)folder_flush_parent(path, NULL);
    return EXIT_OK;
}

/* Writes the file of flags. The operator may have hidden a secret in it, so it keeps its owner, group and mode. */
static int write_flags(const char *path, const struct config *flags)
{
    struct stat st = {.st_mode = PUBLIC_MODE, .st_uid = geteuid(), .st_gid = (gid_t)-1};
    int rv;

    (void)stat(path, &st);
    rv = replace_file(path, formatted("%z", config_text(flags)), st.st_mode & ALLPERMS, st.st_uid);
    (void)!lchown(path, (uid_t)-1, st.st_gid);
    return rv;
}

/* ---- opening ---- */

/* Returns the set-up's name for a unit's. The name is the lock's too, so an instance such as app@main becomes
 * app-main. */
static const char *name_for(const char *given)
{
    const char *suffix = strrchr(given, '.');
    int n = suffix != NULL && strcmp(suffix, UNIT_SUFFIX) == 0 ? (int)(suffix - given) : (int)strlen(given);
    char name[NAME_MAX + 1], *sign;

    snprintf(name, sizeof name, "%.*s", n, given);
    sign = strchr(name, '@');
    if (sign != NULL) {
        *sign = '-';
    }
    return formatted("%s", name);
}

/* Sets the installation's name, its unit if there is one, and the path of dust's file for that unit. Returns an exit
 * code. */
static int find_unit(struct installation *in, const char *given)
{
    bool names_unit = strlen(name_for(given)) != strlen(given);
    const char *voter = formatted("dust-%s" UNIT_SUFFIX, name_for(given));

    in->name = name_for(given);

    /* A later run recognises a machine that only votes by dust's own unit. */
    in->only_votes = in->request->votes_only || access(formatted(UNIT_DIRECTORY "/%s", voter), F_OK) == 0;
    if (!systemd_is_running()) {
        return names_unit && !in->only_votes
                   ? complain(EXIT_FAILED, "systemd does not run here. `dust setup %s` does all but the unit", in->name)
                   : EXIT_OK;
    }
    if (in->only_votes) {
        in->unit = (struct unit){.name = voter, .properties = "", .files = ""};
        in->unit_path = formatted(UNIT_DIRECTORY "/%s", voter);
    } else if (unit_find(names_unit ? given : formatted("%s" UNIT_SUFFIX, given), &in->unit)) {
        /* The given name may be an alias. */
        in->name = name_for(in->unit.name);
        in->unit_path = formatted(UNIT_DIRECTORY "/%s.d/" DROP_IN_NAME, in->unit.name);
    } else if (names_unit) {
        return complain(
            EXIT_FAILED, "there is no service %s here, or it is masked. Install the application first", given);
    }
    if (in->unit.name != NULL && geteuid() != 0) {
        return complain(EXIT_FAILED, "only root can change %s. Run this with sudo", in->unit.name);
    }
    return EXIT_OK;
}

/* Sets the user who runs the member: the unit's, or else this process's. Returns an exit code. */
static int find_user(struct installation *in)
{
    const char *name = unit_property(&in->unit, "User"), *number = NULL;

    in->user = geteuid();
    if (name[0] == '\0' || strcmp(unit_property(&in->unit, "DynamicUser"), "yes") == 0) {
        return EXIT_OK;
    }

    /* `id` also knows the users of a directory service, which the static command cannot look up. */
    if (name[strspn(name, "0123456789")] == '\0') {
        number = name;
    } else if (!child_run(geteuid(), WORDS("id", "-u", "--", name), &number)) {
        return complain(EXIT_FAILED, "%s runs as %s, who is not a user here. Create that user", in->unit.name, name);
    }
    in->user = (uid_t)strtoul(number, NULL, 10);
    return EXIT_OK;
}

/* Reads the step that an earlier run has saved, and the ports that follow it on the line. */
static void read_step(struct installation *in)
{
    char text[sizeof "leaving-last " + PORTS_TEXT_SIZE] = "", *ports = text;
    size_t n;

    (void)smallfile_read(in->step_path, text, sizeof text - 1, &n, NULL);
    text[strcspn(text, "\n")] = '\0';
    strsep(&ports, " ");
    in->ports = formatted("%s", ports);
    for (enum step step = STEP_NONE; step < STEPS; step++) {
        if (strcmp(text, step_names[step]) == 0) {
            in->step = step;
        }
    }
}

/* Locks the directory of the flags, and waits for another `dust setup` that has it. The lock lasts as long as the
 * process. */
static int lock_directory(const char *directory)
{
    int fd;

    directory_make_parents(formatted("%s/", directory));
    fd = open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0 || access(directory, W_OK) != 0) {
        return complain(EXIT_FAILED, "cannot write to %s: %s. Run this with sudo", directory, strerror(errno));
    }
    if (flock(fd, LOCK_EX | LOCK_NB) != 0) {
        print_line("Waiting for another `dust setup` on this machine to end.");
        flock(fd, LOCK_EX);
    }
    return EXIT_OK;
}

const char *installation_file_beside(const char *flags_path, const char *suffix)
{
    size_t n = strlen(flags_path) - (ends_with(flags_path, CONFIG_SUFFIX) ? strlen(CONFIG_SUFFIX) : 0);

    return formatted("%.*s%s", (int)n, flags_path, suffix);
}

/* Finds a set-up's unit and user, locks out another `dust setup`, and reads the step and the flags that an earlier run
 * has saved. */
int installation_open(struct installation *in, const struct request *r, const char *name)
{
    char directory[PATH_MAX];
    struct stat key;
    struct err e;
    int rv;

    in->request = r;
    umask(S_IWGRP | S_IWOTH); /* the service's user has to get into the directory of the flags */
    if (!lock_name_is_valid(name_for(name)) || name[0] == '.' || name[0] == '-') {
        return complain(EXIT_USAGE, "NAME is a unit, or has 1 to 63 letters, digits, '.', '_' and '-'");
    }
    rv = find_unit(in, name);
    if (rv == EXIT_OK) {
        rv = find_user(in);
    }
    if (rv == EXIT_OK && !r->prints) {
        rv = lock_directory(config_directory(directory));
    }
    if (rv != EXIT_OK) {
        return rv;
    }
    in->flags_path =
        formatted("%s/%s" CONFIG_SUFFIX, real_path(config_directory(directory), (char[REAL_PATH_SIZE]){0}), in->name);
    in->key_path = installation_file_beside(in->flags_path, ".key");
    in->archive_key_path = installation_file_beside(in->flags_path, ".archive-key");
    in->step_path = installation_file_beside(in->flags_path, ".step");
    read_step(in);

    /* Without a unit, the owner of the key file says which user an earlier run has chosen. */
    if (in->unit.name == NULL && stat(in->key_path, &key) == 0) {
        in->user = key.st_uid;
    }
    in->has_flags = access(in->flags_path, F_OK) == 0;
    if (in->has_flags && config_load(in->flags_path, &in->flags, &e) != DUST_OK) {
        return complain(EXIT_FAILED, "%s", e.text);
    }
    if (in->has_flags && installation_data(in) == NULL) {
        return complain(
            EXIT_FAILED, "%s has no --data, so it is not from `dust setup`. Choose another name", in->flags_path);
    }
    return in->has_flags && !r->undo
               ? alert_file_read(installation_file_beside(in->flags_path, ALERT_SUFFIX), &in->alert)
               : EXIT_OK;
}

/* ---- what it has ---- */

const char *installation_data(const struct installation *in)
{
    return config_get(&in->flags, "--data");
}

const char *installation_member(const struct installation *in)
{
    return formatted("%s/" DIRECTORY_MEMBER, installation_data(in));
}

bool installation_has_member(const struct installation *in)
{
    return in->has_flags && access(DATA_FILE(installation_member(in), DATA_MEMBER), F_OK) == 0;
}

const char *unquoted(const char *value)
{
    size_t n;
    const char *start = pasted_trim(value, SYNTAX_PLAIN, &n);

    return formatted("%.*s", (int)n, start);
}

/* A service does not have this process's variables, and its user may have another home. */
const char *installation_config(const struct installation *in)
{
    bool is_found_by_name = in->unit.name == NULL || getenv(CONFIG_DIRECTORY_VARIABLE) == NULL;

    return is_found_by_name ? in->name : in->flags_path;
}

const char *installation_unit_text(const struct installation *in)
{
    const char *lock = config_get(&in->flags, "--lock");

    if (in->only_votes) {
        return unit_for_voter(installation_config(in));
    }
    return unit_drop_in(&in->unit, installation_config(in), installation_data(in), lock != NULL ? lock : in->name);
}

/* ---- changing it ---- */

int installation_save_step(struct installation *in, enum step step)
{
    assert(!in->request->prints);
    in->step = step;
    if (step == STEP_NONE) {
        return installation_delete_file(in->step_path);
    }
    return replace_file(in->step_path, formatted("%s %s\n", step_names[step], in->ports), PUBLIC_MODE, geteuid());
}

static bool save_secret(const char *path, const char *text, uid_t owner)
{
    return text == NULL || replace_file(path, text, PRIVATE_MODE, owner) == EXIT_OK;
}

int installation_save_flags(struct installation *in)
{
    /* systemd reads this file as root, so the application must not be able to put other variables into it. */
    uid_t alert_owner = in->unit.name != NULL ? geteuid() : in->user;
    const char *alert = in->alert != NULL ? alert_file_text(in->alert) : NULL;

    assert(!in->request->prints);
    if (!save_secret(in->key_path, in->keys, in->user) ||
        !save_secret(in->archive_key_path, in->archive_keys, in->user) ||
        !save_secret(installation_file_beside(in->flags_path, ALERT_SUFFIX), alert, alert_owner)) {
        return EXIT_FAILED;
    }
    in->has_flags = true;
    return write_flags(in->flags_path, &in->flags);
}

int installation_write_file(const char *path, const char *text)
{
    return replace_file(path, text, PUBLIC_MODE, geteuid());
}

/* The service's home is often the very directory that a restore replaces. Without this folder dust runs all the same. */
static void create_state_folder(const struct installation *in)
{
    const char *folder = formatted(SYSTEM_STATE_DIRECTORY "/%u", (unsigned)in->user);

    (void)mkdir(SYSTEM_STATE_DIRECTORY, 0755);
    if (mkdir(folder, 0700) == 0 ? chown(folder, in->user, (gid_t)-1) != 0 : errno != EEXIST) {
        log_warning("cannot create %s: %s. dust may then miss that a backup was put back", folder, strerror(errno));
    }
}

int installation_save_unit(struct installation *in)
{
    int rv = installation_write_file(in->unit_path, installation_unit_text(in));

    if (!in->only_votes) {
        create_state_folder(in);
    }
    return rv == EXIT_OK && unit_reload_files(&in->unit) ? EXIT_OK : EXIT_FAILED;
}

/* The directory is the user's, who could lead root elsewhere with a link. So that user deletes. */
int installation_delete_member(const struct installation *in)
{
    static const char script[] = "rm -rf -- \"$1\"/" FORMER_CONTENT_DIR " \"$1\"/" FILE_STORE_PREFIX
                                 "*" FILE_STORE_SUFFIX "* \"$1\"/" DIRECTORY_MEMBER " \"$1\"/" DIRECTORY_MEMBER "-*";

    if (!in->has_flags) {
        return EXIT_OK;
    }
    outside_record_forget(real_path(installation_member(in), (char[REAL_PATH_SIZE]){0}));
    return child_run(in->user, WORDS("sh", "-c", script, "sh", installation_data(in)), NULL) ? EXIT_OK : EXIT_FAILED;
}

int installation_delete_files(struct installation *in)
{
    if (in->unit_path != NULL &&
        (installation_delete_file(in->unit_path) != EXIT_OK || !unit_reload_files(&in->unit))) {
        return EXIT_FAILED;
    }
    if (in->unit_path != NULL && !in->only_votes) {
        rmdir(formatted(UNIT_DIRECTORY "/%s.d", in->unit.name));
    }
    if (in->archive_keys != NULL && installation_delete_file(in->archive_key_path) != EXIT_OK) {
        return EXIT_FAILED;
    }
    if (installation_delete_file(installation_file_beside(in->flags_path, ALERT_SUFFIX)) != EXIT_OK ||
        installation_delete_file(in->flags_path) != EXIT_OK) {
        return EXIT_FAILED;
    }
    in->has_flags = false;
    return installation_delete_file(in->key_path);
}

/* ---- the other members ---- */

int list_members(const struct request *r, const char *data, const char **out)
{
    static const char sql[] = "SELECT group_concat(address) FROM (SELECT address FROM temp.dust_members ORDER BY NOT "
                              "is_self, role != 'voter', id LIMIT 16)"; /* which is the limit of --join */
    sqlite3 *db = NULL;
    int rv = open_to_look(r, data, &db);

    *out = rv == EXIT_OK ? formatted("%z", one_text(db, sql, NULL)) : "";
    sqlite3_close(db);
    if (rv == EXIT_OK && (*out)[0] == '\0') {
        return complain(EXIT_FAILED, "the member in %s lists no members. `dust doctor` says why", data);
    }
    return rv;
}

/* Rewrites --join in the file of flags with the cluster's present members, if the file has that flag and they
 * differ. */
int update_join_list(const struct request *r, const char *flags_path)
{
    static struct config flags;
    const char *members, *before;
    int rv;

    if (config_load(flags_path, &flags, NULL) != DUST_OK || config_get(&flags, "--data") == NULL) {
        return EXIT_OK; /* it is not from `dust setup` */
    }
    rv = list_members(r, config_get(&flags, "--data"), &members);
    before = config_get(&flags, "--join");
    if (rv == EXIT_OK && before != NULL && strcmp(before, members) != 0 && config_set(&flags, "--join", members)) {
        print_line("Listing all members in %s, so that this one finds the others after losing its disk.", flags_path);
        rv = write_flags(flags_path, &flags);
    }
    config_free(&flags);
    return rv;
}
