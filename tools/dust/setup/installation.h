/* installation - what `dust setup` keeps on one machine.
 *
 *     /etc/dust/NAME.flags                                the flags (tools/dust/cli/config_file.h)
 *     /etc/dust/NAME.key                                  the cluster key, which belongs to the service's user
 *     /etc/dust/NAME.archive-key                          the archive's key, if an invitation has brought it. --undo keeps it
 *     /etc/dust/NAME.alert                                the target of --alert (alert_file.h)
 *     /etc/dust/NAME.step                                 the step that is under way; there is none afterwards
 *     /var/lib/dust-state/UID/                            for the service's user (tools/dust/common/outside_record.h)
 *     /etc/systemd/system/UNIT.d/zz-dust.conf             the drop-in. It has to be the last
 *     /etc/systemd/system/dust-NAME.service               instead of that, on a machine that only votes
 *     /etc/systemd/system/dust-NAME-*.service             side_units.h
 *
 * Each file is replaced whole and durably. The functions return exit codes. Main thread only. */
#ifndef DUST_TOOLS_SETUP_INSTALLATION_H
#define DUST_TOOLS_SETUP_INSTALLATION_H

#include "tools/dust/cli/command.h"
#include "tools/dust/cli/config_file.h"
#include "tools/dust/setup/unit.h"

/* setup.c has the order. */
enum step { STEP_NONE, STEP_PREPARING, STEP_STARTING, STEP_JOINING, STEP_LEAVING, STEP_LEAVING_LAST, STEPS };

struct installation {
    const struct request *request;
    const char *name;
    const char *flags_path, *key_path, *archive_key_path, *step_path, *unit_path;
    struct unit unit;
    bool only_votes;
    uid_t user; /* who runs the member */

    enum step step;
    const char *ports; /* on which the service listened before it ran under dust */
    struct config flags;
    bool has_flags;           /* their file exists */
    bool has_new_flags;       /* this run has changed them */
    const char *alert;        /* the target; NULL: there is none */
    const char *archive_keys; /* as the next */
    const char *keys;         /* the text for the key file; NULL: that stays as it is */
};

/* Finds the unit, and reads what is there. It keeps another `dust setup` out until this one ends. */
int installation_open(struct installation *in, const struct request *r, const char *name);

/* The path of another of the files above. It lasts until the command ends. */
const char *installation_file_beside(const char *flags_path, const char *suffix);

/* The directory of --data, which may be NULL, and the first database of its member. */
const char *installation_data(const struct installation *in);
const char *installation_member(const struct installation *in);
bool installation_has_member(const struct installation *in);

/* A value from the file of flags, without the quotes that may be around it. It lasts until the command ends. */
const char *unquoted(const char *value);

/* What --config needs to find the flags, and the text of the unit's file. */
const char *installation_config(const struct installation *in);
const char *installation_unit_text(const struct installation *in);

int installation_save_step(struct installation *in, enum step step);
int installation_save_flags(struct installation *in); /* and the keys, and the target of the alerts */
int installation_save_unit(struct installation *in);

/* For a unit's file. They do not tell systemd. */
int installation_write_file(const char *path, const char *text);
int installation_delete_file(const char *path);

/* Deletes the member's files from the directory, without a word to any cluster. */
int installation_delete_member(const struct installation *in);

/* Deletes the files above, except the step's, the side units and an archive's key that was there before this run. */
int installation_delete_files(struct installation *in);

/* The addresses of all members, with commas between them. */
int list_members(const struct request *r, const char *data, const char **out);

/* Sets --join in the file to that list, so that the member finds the others after losing its disk. */
int update_join_list(const struct request *r, const char *flags_path);

#endif
