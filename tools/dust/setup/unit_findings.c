/* dust doctor, with the findings about the units of `dust setup`. Those are on this machine only, so no member knows them. */
#include <stdlib.h>
#include <string.h>

#include "tools/dust/cli/flags.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/doctor/alert/looks.h"
#include "tools/dust/doctor/alert/target.h"
#include "tools/dust/doctor/alert/watch.h"
#include "tools/dust/doctor/findings/finding_list.h"
#include "tools/dust/doctor/subcommands.h"
#include "tools/dust/setup/dialog.h"
#include "tools/dust/setup/side_units.h"
#include "tools/dust/setup/subcommands.h"
#include "tools/dust/setup/unit_commands.h"

static void check_drop_in(void *findings, const struct unit *u)
{
    bool has_drop_in = unit_present_drop_in(u)[0] != '\0';

    if (!has_drop_in && strstr(u->files, "dust ") == NULL && strcmp(unit_property(u, "ActiveState"), "active") == 0) {
        findings_add(findings,
            (struct finding){FINDING_WARNING, CHECK_UNIT_CHANGED, 0,
                sqlite3_mprintf("%s has lost the drop-in of `dust setup`, so it starts without dust", u->name),
                sqlite3_mprintf("To write it again:"), sqlite3_mprintf("sudo dust setup %s --yes", quoted(u->name))});
    } else if (unit_drop_in_is_outdated(u)) {
        findings_add(findings,
            (struct finding){FINDING_WARNING, CHECK_UNIT_CHANGED, 0,
                sqlite3_mprintf(
                    "The commands of %s have changed since `dust setup`, and this machine still runs the former ones",
                    u->name),
                sqlite3_mprintf("To use the new ones, which restarts the unit here:"),
                sqlite3_mprintf("sudo dust setup %s --yes", quoted(u->name))});
    } else if (side_units_lack_alerts(u)) {
        findings_add(findings,
            (struct finding){FINDING_WARNING, CHECK_UNIT_CHANGED, 0,
                sqlite3_mprintf("%s has a target for alerts, but this machine lacks the unit that sends them", u->name),
                sqlite3_mprintf("To write it again:"), sqlite3_mprintf("sudo dust setup %s --yes", quoted(u->name))});
    }
}

int run_doctor_with_units(struct request *r)
{
    bool is_look = getenv(ALERT_LOOK_VARIABLE) != NULL, answers_once = r->json || r->accepts;
    struct findings found = {.n = 0};

    /* The variable alone does not keep a script from asking once. */
    if (answers_once && flags_given(r, "--alert") != NULL) {
        return complain(EXIT_USAGE, "--alert keeps watching, so it does not go with --json or --accept. Leave one out");
    }
    if (r->alert != NULL && !answers_once && !is_look) {
        return getenv(ALERT_TEST_VARIABLE) != NULL ? alert_send_test(r->alert, alert_application(r)) : alert_watch(r);
    }
    units_visit_set_up(check_drop_in, &found);
    return is_look ? looks_print_one(r, found) : run_doctor(r, found);
}
