#include "tools/dust/setup/companion.h"

#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "tools/dust/cli/flags.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/text.h"
#include "tools/dust/run/data_record.h"
#include "tools/dust/setup/child.h"
#include "tools/dust/setup/dialog.h"
#include "tools/dust/setup/unit_commands.h"
#include "vfs/paths/data_dir.h"
#include "vfs/paths/sync_names.h"

static const char *data_in_drop_in(const struct unit *u)
{
    const char *line = strstr(unit_present_drop_in(u), COMPANION_LINE);
    const char *data = line != NULL ? line + strlen(COMPANION_LINE) : NULL;

    return data != NULL ? formatted("%.*s", (int)strcspn(data, "\n"), data) : NULL;
}

const char *companion_data(const struct installation *in)
{
    const char *given = flags_given(in->request, "--data");
    char first[REAL_PATH_SIZE], real[REAL_PATH_SIZE];

    if (in->unit.name == NULL || in->only_votes || in->has_flags || in->request->invitation != NULL) {
        return NULL;
    }
    if (given == NULL || in->request->undo) {
        return data_in_drop_in(&in->unit);
    }

    /* Without another set-up, this unit would wait for a program that nothing starts. */
    if (config_list((char[PATH_MAX]){0}) == 0 ||
        access(DATA_FILE(first_database_named(given, first), DATA_SETTINGS), F_OK) != 0) {
        return NULL;
    }
    return formatted("%s", real_path(given, real));
}

/* A job that is under way is left to finish. */
static int restart(const struct unit *u)
{
    return unit_reload_files(u) && (unit_is_job(u) || unit_do(u, "try-restart")) ? EXIT_OK : EXIT_FAILED;
}

static int undo(const struct installation *in, const char *data)
{
    print_line("%s will run without dust, and so cannot write to the databases in %s.", in->unit.name, data);
    if (in->request->prints) {
        return EXIT_OK;
    }
    if (confirm(in->request, "Go on?") != EXIT_OK) {
        return EXIT_FAILED;
    }
    unlink(in->unit_path);
    return restart(&in->unit);
}

int companion_set_up(struct installation *in, const char *data)
{
    static struct request service;
    char first[REAL_PATH_SIZE];
    struct stat owner;
    const char *text;
    int rv;

    if (in->request->undo) {
        return undo(in, data);
    }
    if (!data_record_load(first_database_named(data, first), &service, &owner)) {
        return complain(EXIT_FAILED, "no service has run on %s. Set that up first", data);
    }
    if (unit_check(&in->unit, true) != EXIT_OK) {
        return EXIT_FAILED;
    }
    if (!child_run(in->user, WORDS("test", "-w", first), NULL)) {
        return complain(EXIT_FAILED,
            "the user of %s may not use the member in %s. Give it the application's User=", in->unit.name, data);
    }
    text = unit_companion_drop_in(&in->unit, data, service.lock, in->user == 0 && owner.st_uid != 0);
    print_line(
        "%s will run only on the machine that runs %s. %s will have:", in->unit.name, service.lock, in->unit_path);
    print_indented(text);
    if (in->request->prints) {
        return EXIT_OK;
    }
    rv = confirm(in->request, "Go on?");
    if (rv == EXIT_OK) {
        rv = installation_write_file(in->unit_path, text);
    }
    if (rv == EXIT_OK) {
        rv = restart(&in->unit);
    }
    if (rv == EXIT_OK) {
        print_line("%s is set up. Start it if it is stopped, and do the same on the other machines.", in->unit.name);
    }
    return rv;
}

struct undoing {
    const char *data;
    bool keeps_data;
};

static void undo_if_on_data(void *undoing, const struct unit *u)
{
    const struct undoing *how = undoing;
    const char *data = data_in_drop_in(u);

    if (data == NULL || strcmp(data, how->data) != 0) {
        return;
    }
    print_line("%s no longer runs under dust%s.", u->name,
        how->keeps_data ? "" : ", and is disabled. Disable any timer for it too");
    if (!how->keeps_data) {
        unit_do(u, "disable");
        unit_do(u, "stop");
    }
    unlink(formatted(UNIT_DIRECTORY "/%s.d/" DROP_IN_NAME, u->name));
    restart(u);
}

void companions_undo(const char *data, bool keeps_data)
{
    units_visit_set_up(undo_if_on_data, &(struct undoing){data, keeps_data});
}
