/* unit - a systemd service, and the drop-in that puts it under `dust run`. All goes through systemctl. Main thread only. */
#ifndef DUST_TOOLS_SETUP_UNIT_H
#define DUST_TOOLS_SETUP_UNIT_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

#define UNIT_SUFFIX ".service"
#define UNIT_DIRECTORY "/etc/systemd/system"
#define DROP_IN_NAME "zz-dust.conf"
#define COMPANION_LINE "# It shares the data in " /* companion.h */

struct unit {
    const char *name;       /* NULL: there is none */
    const char *properties; /* as `systemctl show` printed them last */
    const char *files;      /* as `systemctl cat` does */
};

bool systemd_is_running(void);

/* False: systemd has no such service. An alias is replaced by the unit's own name. */
bool unit_find(const char *name, struct unit *out);

/* Reads the properties again. */
void unit_look(struct unit *u);

/* Empty if there is none. */
const char *unit_property(const struct unit *u, const char *name);
pid_t unit_main_process(const struct unit *u);

/* Runs `systemctl VERB UNIT`. Without a unit, these do nothing and succeed. */
bool unit_do(const struct unit *u, const char *verb);
bool unit_reload_files(const struct unit *u);

/* Refuses a unit that cannot run under dust. Returns an exit code. */
int unit_check(const struct unit *u, bool is_companion);

/* Has it Type=oneshot? */
bool unit_is_job(const struct unit *u);

/* Visits this machine's units that have dust's drop-in. */
void units_visit_set_up(void (*visit)(void *ctx, const struct unit *u), void *ctx);

/* `list` has spaces between its words. */
bool is_among(const char *word, const char *list);

/* 0: it has no limit. */
uint64_t unit_stop_timeout_ms(const struct unit *u);

/* These return texts. `config` is the argument of --config. The last is a whole unit, for a member that only votes. */
const char *unit_drop_in(const struct unit *u, const char *config, const char *data, const char *lock);
const char *unit_companion_drop_in(const struct unit *u, const char *data, const char *lock, bool stays_root);
const char *unit_for_voter(const char *config);

/* The units that run beside a service (side_units.h). */
const char *unit_for_address(const struct unit *service, const char *config);
const char *unit_for_alerts(const struct unit *service, const char *config, const char *alert_path);

/* Prints the end of the unit's log. */
void unit_print_log(const struct unit *u);

#endif
