#include "tools/dust/setup/planning.h"

#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "raft/identity/key.h"
#include "raft/util/address_input.h"
#include "tools/dust/cli/flag_table.h"
#include "tools/dust/cli/flags.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/text.h"
#include "tools/dust/doctor/alert/target.h"
#include "tools/dust/run/files/settings.h"
#include "tools/dust/run/health_check.h"
#include "tools/dust/setup/address_checks.h"
#include "tools/dust/setup/addresses.h"
#include "tools/dust/setup/dialog.h"
#include "tools/dust/setup/inspection.h"
#include "tools/dust/setup/invitation.h"
#include "tools/dust/setup/side_units.h"
#include "tools/dust/setup/unit_commands.h"
#include "vfs/util/quantity.h"
#include "vfs/util/url.h"

#define HEADING "# The flags of `dust run`, one on each line. They apply from the next start."
#define STOP_TIMEOUT_MAX_MS 86400000U

/* ---- the flags ---- */

/* Returns the path as `dust run` will see it, or NULL. */
static const char *absolute(const char *given)
{
    char path[PATH_MAX];

    return sync_resolve_path(given, path) && path[0] != '\0' ? formatted("%s", path) : NULL;
}

static bool add_once(struct config *flags, const char *name, const char *value)
{
    for (const struct config_line *line = flags->lines; value != NULL && line < flags->lines + flags->n; line++) {
        if (line->name != NULL && line->value != NULL && strcmp(line->name, name) == 0 &&
            strcmp(line->value, value) == 0) {
            return true;
        }
    }
    return config_add(flags, name, value);
}

static bool is_list(const char *name)
{
    return is_among(name, "--files --files-exclude --db --address --archive --may-differ");
}

/* The addresses on the command line replace those of the file, because a wrong one could not be corrected otherwise. */
static bool take_given_addresses(struct installation *in)
{
    const struct selection *given = &in->request->addresses;
    bool is_taken = given->n == 0 || config_set(&in->flags, "--address", given->items[0]);

    for (unsigned i = 1; i < given->n && is_taken; i++) {
        is_taken = add_once(&in->flags, "--address", given->items[i]);
    }
    return is_taken;
}

static int take_alert(struct installation *in)
{
    if (in->request->alert != NULL) {
        in->alert = in->request->alert;
    }
    return in->alert != NULL ? alert_check_target(in->alert) : EXIT_OK;
}

/* Copies the flags of the command line into those of the file, and checks them. The command line outranks the
 * invitation and the file. */
static int take_given_flags(struct installation *in)
{
    static const char *const names[] = {
        "--bind", "--advertise", "--health", "--health-timeout", "--stop-timeout", "--probe"};
    const struct request *r = in->request;
    const char *data = flags_given(r, "--data");
    bool is_taken = take_given_addresses(in);

    if (is_taken && data != NULL) {
        is_taken = absolute(data) != NULL && config_set(&in->flags, "--data", absolute(data));
    }
    for (size_t i = 0; i < sizeof names / sizeof names[0] && is_taken; i++) {
        is_taken = flags_given(r, names[i]) == NULL || config_set(&in->flags, names[i], flags_given(r, names[i]));
    }
    for (unsigned i = 0; i < r->files.n && is_taken; i++) {
        is_taken = absolute(r->files.items[i]) != NULL && add_once(&in->flags, "--files", absolute(r->files.items[i]));
    }
    for (unsigned i = 0; i < r->files_exclude.n && is_taken; i++) {
        is_taken = add_once(&in->flags, "--files-exclude", r->files_exclude.items[i]);
    }
    for (unsigned i = 0; i < r->may_differ.n && is_taken; i++) {
        is_taken = add_once(&in->flags, "--may-differ", r->may_differ.items[i]);
    }
    if (is_taken && r->builtin_sqlite) {
        is_taken = config_set(&in->flags, "--builtin-sqlite", NULL);
    }
    if (!is_taken) {
        return complain(
            EXIT_USAGE, "a flag has a line break, or names the root directory or no path at all. Correct it");
    }
    if (config_get(&in->flags, "--health-timeout") != NULL && config_get(&in->flags, "--health") == NULL) {
        return complain(EXIT_USAGE, "--health-timeout has no effect without --health. Add --health CHECK");
    }

    if (take_alert(in) != EXIT_OK) {
        return EXIT_USAGE;
    }

    /* This only validates the check, so that a bad one is refused before the service is touched. */
    return health_check_configure(config_get(&in->flags, "--health"), FAILING_MS);
}

/* Decides whether this machine takes the invitation's archive. One in its own file of flags stays. A directory that it
 * lacks is not shared, and would become a second archive that only this machine has. */
static bool takes_archive(const struct installation *in, const struct config *invitation)
{
    char path[PATH_MAX];

    /* A machine that only votes runs as root. The others could not read what it wrote to a directory. */
    if (in->only_votes || config_get(&in->flags, "--archive") != NULL) {
        return false;
    }
    for (const struct config_line *line = invitation->lines; line < invitation->lines + invitation->n; line++) {
        if (strcmp(line->name, "--archive") == 0 && url_local_path(unquoted(line->value), path, sizeof path) &&
            access(path, F_OK) != 0) {
            log_warning("the archive is left out, because this machine does not have %s. Mount it, and then add the "
                        "archive's flags to %s",
                path, in->flags_path);
            return false;
        }
    }
    return true;
}

/* Merges the invitation into the flags. Keys, lists and members add up; for any other flag, an existing file keeps its
 * value. */
static void take_invitation(struct installation *in, const struct config *invitation)
{
    bool has_archive = takes_archive(in, invitation);

    for (const struct config_line *line = invitation->lines; line < invitation->lines + invitation->n; line++) {
        /* A load balancer must not take a machine that only votes for the one that runs the application. */
        if ((invitation_is_for_archive(line->name) && !has_archive) ||
            (in->only_votes && strcmp(line->name, "--probe") == 0)) {
            continue;
        }
        if (strcmp(line->name, INVITATION_KEY) == 0) {
            in->keys = formatted("%s%s\n", in->keys, line->value);
        } else if (strcmp(line->name, INVITATION_ARCHIVE_KEY) == 0) {
            in->archive_keys = formatted("%s%s\n", in->archive_keys, line->value);
        } else if (strcmp(line->name, "--alert") == 0) {
            in->alert = in->alert != NULL ? in->alert : line->value;
        } else if (is_list(line->name)) {
            add_once(&in->flags, line->name, line->value);
        } else if (strcmp(line->name, "--join") == 0 && in->has_flags && config_get(&in->flags, "--join") != NULL) {
            config_set(&in->flags, "--join", formatted("%s,%s", line->value, config_get(&in->flags, "--join")));
        } else if (!in->has_flags || config_get(&in->flags, line->name) == NULL) {
            config_set(&in->flags, line->name, line->value);
        }
    }
}

/* Adds the flags that dust chooses itself: the key file, and as long to stop as systemd would give the service. */
static void add_own_flags(struct installation *in)
{
    uint64_t stop_ms = unit_stop_timeout_ms(&in->unit);
    char text[DURATION_TEXT_SIZE];

    if (stop_ms >= 1000 && stop_ms <= STOP_TIMEOUT_MAX_MS && config_get(&in->flags, "--stop-timeout") == NULL) {
        config_set(&in->flags, "--stop-timeout", duration_text(stop_ms, text));
    }
    if (in->keys != NULL) {
        config_set(&in->flags, "--keyfile", in->key_path);
    }
    if (in->archive_keys != NULL) {
        config_set(&in->flags, "--archive-key", in->archive_key_path);
    }

    /* Without this flag, --join refuses a directory with data, so a restored or recovered one could not start. */
    config_set(&in->flags, "--bootstrap-expect", "3");
}

/* Without a unit, the application is taken to run as the owner of its data. */
static void choose_user(struct installation *in)
{
    struct stat st;

    if (in->unit.name == NULL && geteuid() == 0 && stat(installation_data(in), &st) == 0) {
        in->user = st.st_uid;
    }
}

static const char *own_address(const struct installation *in)
{
    const char *advertised = config_get(&in->flags, "--advertise");

    return advertised != NULL ? advertised : config_get(&in->flags, "--bind");
}

/* Sets --bind, and checks that this machine can listen there and has an address for the others. `members` is NULL on
 * the first machine. */
static int choose_address(struct installation *in, const char *members)
{
    const char *address = config_get(&in->flags, "--bind");
    struct address own;
    struct err e;
    int rv = EXIT_OK;

    if (address == NULL) {
        rv = members != NULL ? addresses_choose_towards(members, &address) : addresses_choose_first(&address);
    }
    if (rv != EXIT_OK) {
        return rv;
    }
    rv = addresses_check_free(address);
    if (rv != EXIT_OK) {
        return rv;
    }
    config_set(&in->flags, "--bind", formatted("%s", address));
    if (address_read(own_address(in), &own, &e) != DUST_OK) {
        return complain(EXIT_USAGE, "--advertise: %s", e.text);
    }
    if (address_is_any(&own)) {
        return complain(EXIT_USAGE, "other members cannot connect to %s. Add --advertise HOST:PORT", own.text);
    }
    return EXIT_OK;
}

/* ---- showing it ---- */

/* Prints the plan and the files that are to be written, and asks unless it is only to print them. Returns an exit
 * code. */
static int show_and_ask(const struct installation *in, const char *plan)
{
    const char *others = unit_other_commands(&in->unit);

    print_line("%s", plan);
    print_line("%s will have:", in->flags_path);
    print_indented(formatted("%z", config_text(&in->flags)));
    if (in->unit.name != NULL) {
        print_line("%s will have:", in->unit_path);
        print_indented(installation_unit_text(in));
    }
    side_units_print(in);
    if (others[0] != '\0') {
        print_line(
            "These commands of the unit run outside dust, also on the machines that wait. If one uses the data or");
        print_line("needs the application to answer, first move it into the unit's ExecStart, or remove it:");
        print_indented(others);
    }
    return in->request->prints ? EXIT_OK : confirm(in->request, "Go on?");
}

/* Refuses a machine that only votes while the application's own service runs there. That would answer clients from data
 * that is not the cluster's. */
static int check_application_is_off(const struct installation *in)
{
    struct unit application = {.name = NULL};

    if (!systemd_is_running() || !unit_find(formatted("%s" UNIT_SUFFIX, in->name), &application) ||
        unit_main_process(&application) == 0) {
        return EXIT_OK;
    }
    return complain(EXIT_FAILED,
        "%s runs here without dust. Leave out --vote-only, or first run `systemctl disable --now %s`", application.name,
        application.name);
}

static int check_unit(const struct installation *in)
{
    if (in->only_votes) {
        return check_application_is_off(in);
    }
    return in->unit.name != NULL ? unit_check(&in->unit, false) : EXIT_OK;
}

/* ---- the three cases ---- */

/* Plans a new cluster: makes its key and its flags, checks the unit, the data and the address, and asks the
 * operator. */
int plan_first_machine(struct installation *in)
{
    char key[KEY_LINE_MAX];
    struct err e;
    int rv;

    if (in->only_votes || flags_given(in->request, "--join") != NULL) {
        return complain(EXIT_USAGE, "--vote-only and --join are for a machine that joins. Add --invitation -");
    }
    if (key_make(key, &e) != DUST_OK) {
        return complain(EXIT_FAILED, "%s", e.text);
    }
    in->keys = formatted("%s", key);
    config_add(&in->flags, NULL, HEADING);
    config_add(&in->flags, "--lock", in->name);
    rv = take_given_flags(in);
    if (rv == EXIT_OK) {
        rv = check_unit(in);
    }
    if (rv == EXIT_OK) {
        rv = inspect_first_machine(in);
    }
    if (rv == EXIT_OK) {
        rv = choose_address(in, NULL);
    }
    if (rv == EXIT_OK) {
        rv = address_checks_run(in, "");
    }
    if (rv != EXIT_OK) {
        return rv;
    }
    choose_user(in);
    add_own_flags(in);

    /* With its own address, the member starts as long as it has its data, and never begins a second cluster. */
    config_set(&in->flags, "--join", formatted("%s", own_address(in)));
    return show_and_ask(in, formatted("This machine begins a cluster at %s, with the data in %s.%s", own_address(in),
                                installation_data(in), in->unit.name != NULL ? " The service restarts once." : ""));
}

/* Chooses this machine's address, and sets --join to the members that it can ask. Returns an exit code. */
static int choose_members(struct installation *in)
{
    const char *members = formatted("%s", config_get(&in->flags, "--join")), *more = flags_given(in->request, "--join");
    int rv;

    if (more != NULL) {
        members = formatted("%s,%s", more, members);
    }
    rv = choose_address(in, members);
    if (rv != EXIT_OK) {
        return rv;
    }

    /* A machine that replaces the first one may know only its own address. The other members still call that. */
    if (strcmp(members, own_address(in)) == 0) {
        members = addresses_add_callers(members, config_get(&in->flags, "--bind"));
    }
    if (strcmp(members, own_address(in)) == 0) {
        return complain(EXIT_FAILED,
            "no member is known but this machine's own address, %s. Add --join with another's, or use a new invitation",
            members);
    }
    return config_set(&in->flags, "--join", members) ? EXIT_OK : complain(EXIT_USAGE, "--join has a line break");
}

/* An undo leaves the key of an archive behind, which may be its last copy. So that file is never replaced. */
static int check_archive_key_is_new(struct installation *in)
{
    struct keys present, invited;

    if (in->archive_keys == NULL || access(in->archive_key_path, F_OK) != 0) {
        return EXIT_OK;
    }
    if (keys_read(in->archive_key_path, &present, NULL) != DUST_OK ||
        keys_parse(in->archive_keys, strlen(in->archive_keys), "the invitation", &invited, NULL) != DUST_OK ||
        !keys_equal(&present, &invited)) {
        return complain(EXIT_FAILED, "%s has the key of another archive. Move it to a safe place, and run this again",
            in->archive_key_path);
    }
    in->archive_keys = NULL;
    config_set(&in->flags, "--archive-key", in->archive_key_path);
    return EXIT_OK;
}

/* Plans this machine's join: merges the invitation and the command line into its flags, checks the machine, and asks
 * the operator. */
int plan_joining_machine(struct installation *in, const struct config *invitation)
{
    const char *known;
    int rv;

    if (!in->has_flags) {
        config_add(&in->flags, NULL, HEADING);
    }
    take_invitation(in, invitation);
    known = address_checks_list(&in->flags);
    rv = take_given_flags(in);
    if (rv == EXIT_OK && installation_data(in)[0] != '/') {
        rv = complain(EXIT_FAILED, "the invitation has no absolute path for the data. Add --data DIR");
    }
    if (rv == EXIT_OK) {
        rv = check_unit(in);
    }
    if (rv == EXIT_OK) {
        rv = inspect_joining_machine(in);
    }
    if (rv == EXIT_OK) {
        rv = choose_members(in);
    }
    if (rv == EXIT_OK) {
        rv = address_checks_run(in, known);
    }
    if (rv == EXIT_OK) {
        rv = check_archive_key_is_new(in);
    }
    if (rv != EXIT_OK) {
        return rv;
    }
    choose_user(in);
    add_own_flags(in);
    return show_and_ask(in, formatted("This machine joins the cluster, at %s. Its members can then write to %s here.",
                                own_address(in), installation_data(in)));
}

/* Takes the command line's flags over on a machine that is set up already, and notes whether they have changed
 * anything. */
int plan_update(struct installation *in)
{
    const char *before = formatted("%z", config_text(&in->flags)), *data = formatted("%s", installation_data(in));
    const char *known = address_checks_list(&in->flags);
    int rv = take_given_flags(in);

    if (rv == EXIT_OK) {
        rv = address_checks_run(in, known);
    }
    if (rv != EXIT_OK) {
        return rv;
    }

    /* The member lives in that directory, so it cannot change. */
    if (strcmp(data, installation_data(in)) != 0) {
        return complain(EXIT_FAILED,
            "%s is set up with the data in %s. To change that, first run `dust setup %s --undo`", in->name, data,
            in->name);
    }
    if (in->request->prints) {
        return show_and_ask(in, "This machine is set up.");
    }
    in->has_new_flags = strcmp(before, formatted("%z", config_text(&in->flags))) != 0;
    if (in->step == STEP_NONE && in->has_new_flags) {
        print_line("The new flags apply from the next start, and --address at once. Give the other machines the same.");
    }
    return check_unit(in);
}
