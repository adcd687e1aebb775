#include "tools/dust/setup/side_units.h"

#include <string.h>
#include <unistd.h>

#include "tools/dust/common/complain.h"
#include "tools/dust/common/text.h"
#include "tools/dust/setup/alert_file.h"
#include "tools/dust/setup/dialog.h"

static struct unit unit_of(const char *name, enum side_unit which)
{
    static const char *const roles[SIDE_UNITS] = {[SIDE_ADDRESS] = "address", [SIDE_ALERT] = "alert"};

    return (struct unit){
        .name = formatted("dust-%s-%s" UNIT_SUFFIX, name, roles[which]), .properties = "", .files = ""};
}

static const char *path_of(const struct unit *u)
{
    return formatted(UNIT_DIRECTORY "/%s", u->name);
}

static bool is_wanted(const struct installation *in, enum side_unit which)
{
    return which == SIDE_ALERT ? in->alert != NULL : !in->only_votes && config_get(&in->flags, "--address") != NULL;
}

static const char *text_of(const struct installation *in, enum side_unit which)
{
    if (which == SIDE_ADDRESS) {
        return unit_for_address(&in->unit, installation_config(in));
    }
    return unit_for_alerts(&in->unit, installation_config(in), installation_file_beside(in->flags_path, ALERT_SUFFIX));
}

void side_units_print(const struct installation *in)
{
    if (in->alert != NULL) {
        print_line("%s will have the target of the alerts.", installation_file_beside(in->flags_path, ALERT_SUFFIX));
    }
    for (enum side_unit which = 0; in->unit.name != NULL && which < SIDE_UNITS; which++) {
        struct unit u = unit_of(in->name, which);

        if (is_wanted(in, which)) {
            print_line("%s will have:", path_of(&u));
            print_indented(text_of(in, which));
        }
    }
}

void side_units_print_commands(const struct installation *in)
{
    if (is_wanted(in, SIDE_ADDRESS)) {
        print_line("Let it run this too, as root:");
        print_line("    dust address --config %s", quoted(in->flags_path));
    }
    if (is_wanted(in, SIDE_ALERT)) {
        print_line("For the alerts, let it run this too, as the same user as the member:");
        print_line("    . %s && export " ALERT_VARIABLE " && exec dust doctor --config %s",
            quoted(installation_file_beside(in->flags_path, ALERT_SUFFIX)), installation_config(in));
    }
}

static int remove_unit(const struct unit *u)
{
    if (access(path_of(u), F_OK) != 0) {
        return EXIT_OK;
    }

    /* systemd may not have read the file, if an earlier run was interrupted. */
    if (!unit_reload_files(u) || !unit_do(u, "disable") || !unit_do(u, "stop")) {
        return complain(EXIT_FAILED, "cannot stop %s. Remove the cause, and run this again", u->name);
    }
    return installation_delete_file(path_of(u)) == EXIT_OK && unit_reload_files(u) ? EXIT_OK : EXIT_FAILED;
}

int side_unit_update(const struct installation *in, enum side_unit which)
{
    struct unit u = unit_of(in->name, which);

    if (in->unit.name == NULL) {
        return EXIT_OK;
    }
    if (!is_wanted(in, which)) {
        return remove_unit(&u);
    }
    if (installation_write_file(path_of(&u), text_of(in, which)) != EXIT_OK) {
        return EXIT_FAILED;
    }
    if (!unit_reload_files(&u) || !unit_do(&u, "enable") || !unit_do(&u, "restart")) {
        unit_print_log(&u);
        return complain(EXIT_FAILED, "%s does not start", u.name);
    }
    return EXIT_OK;
}

int side_units_remove(const struct installation *in)
{
    int rv = EXIT_OK;

    for (enum side_unit which = 0; in->unit.name != NULL && rv == EXIT_OK && which < SIDE_UNITS; which++) {
        struct unit u = unit_of(in->name, which);

        rv = remove_unit(&u);
    }
    return rv;
}

bool side_units_lack_alerts(const struct unit *service)
{
    const char *name = formatted("%.*s", (int)(strlen(service->name) - strlen(UNIT_SUFFIX)), service->name);
    struct unit sender = unit_of(name, SIDE_ALERT);
    char directory[PATH_MAX];
    bool has_target = access(formatted("%s/%s" ALERT_SUFFIX, config_directory(directory), name), F_OK) == 0;

    return has_target && access(path_of(&sender), F_OK) != 0;
}
