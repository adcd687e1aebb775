/* dust invite: prints the invitation (invitation.h) for this machine's set-up. */
#include <sodium.h>
#include <stdio.h>
#include <string.h>

#include "raft/identity/key.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/member_path.h"
#include "tools/dust/setup/alert_file.h"
#include "tools/dust/setup/dialog.h"
#include "tools/dust/setup/installation.h"
#include "tools/dust/setup/invitation.h"
#include "tools/dust/setup/subcommands.h"
#include "vfs/paths/data_dir.h"

static void add_secrets(const struct keys *keys, const char *name, struct config *out)
{
    char digits[2 * KEY_BYTES + 1];

    for (unsigned i = 0; i < keys->n; i++) {
        sodium_bin2hex(digits, sizeof digits, keys->key[i].secret, KEY_BYTES);
        config_add(out, name, formatted("dust-key-1:%s", digits));
    }
}

/* Adds the keys that the member has stored to the invitation. The member's own keys are the cluster's, also while its
 * key file is behind or ahead in a rotation. */
static int add_keys(const char *first, struct config *out)
{
    struct keys keys;
    struct err e;

    if (keys_load(DATA_DIR(first), &keys, &e) != DUST_OK) {
        return complain(EXIT_FAILED, "%s. Run this as root", e.text);
    }
    if (!keys_allow_network(&keys)) {
        return complain(EXIT_FAILED,
            "this cluster has no key for other machines. Make one with `dust key`, and start with --keyfile");
    }
    add_secrets(&keys, INVITATION_KEY, out);
    return EXIT_OK;
}

/* Without its key, another machine could not go on with an encrypted archive. */
static int add_archive_keys(const struct config *own, struct config *out)
{
    const char *path = config_get(own, "--archive-key");
    struct keys keys;
    struct err e;

    if (path == NULL) {
        return EXIT_OK;
    }
    if (keys_read(unquoted(path), &keys, &e) != DUST_OK) {
        return complain(EXIT_FAILED, "the invitation has to carry the archive's key, but %s", e.text);
    }
    add_secrets(&keys, INVITATION_ARCHIVE_KEY, out);
    return EXIT_OK;
}

static int add_alert(const char *flags_path, struct config *out)
{
    const char *target;
    int rv = alert_file_read(installation_file_beside(flags_path, ALERT_SUFFIX), &target);

    if (target != NULL && !(invitation_carries("--alert", target) && config_add(out, "--alert", target))) {
        log_warning("--alert is left out, because it is a command. Give it to `dust setup` on each machine");
    }
    return rv;
}

/* Copies the flags that may travel to the invitation, and warns of those that the operator has to repeat. */
static void add_flags(const struct config *own, struct config *out)
{
    const char *health = config_get(own, "--health");
    bool has_check = health != NULL && invitation_carries("--health", health);

    for (const struct config_line *line = own->lines; line < own->lines + own->n; line++) {
        if (line->name == NULL || !invitation_carries(line->name, line->value)) {
            continue;
        }

        /* `dust setup` would refuse --health-timeout without --health. */
        if (has_check || strcmp(line->name, "--health-timeout") != 0) {
            config_add(out, line->name, line->value);
        }
    }
    if (health != NULL && !has_check) {
        log_warning(
            "--health is left out, because it is not a URL on loopback. Give it to `dust setup` on each machine");
    }
    if (config_get(own, "--probe") != NULL && config_get(out, "--probe") == NULL) {
        log_warning(
            "--probe is left out, because its address is this machine's. Give it to `dust setup` on each machine");
    }
}

/* Runs `dust invite`: puts the cluster's keys, its members and the flags that may travel into one line, and prints
 * that. */
int run_invite(struct request *r)
{
    static struct config own, flags;
    char first[REAL_PATH_SIZE];
    const char *data, *members, *line;
    int rv;

    if (r->config_path == NULL || config_load(r->config_path, &own, NULL) != DUST_OK) {
        return complain(EXIT_NO_MEMBER, "this machine has no set-up to invite to. Run `dust setup` first");
    }
    data = config_get(&own, "--data");
    if (data == NULL || config_get(&own, "--lock") == NULL) {
        return complain(EXIT_FAILED, "an invitation needs --data and --lock in %s. Add them", r->config_path);
    }
    rv = list_members(r, data, &members);
    if (rv == EXIT_OK) {
        rv = add_keys(first_database_named(data, first), &flags);
    }
    if (rv == EXIT_OK) {
        rv = add_archive_keys(&own, &flags);
    }
    if (rv == EXIT_OK) {
        rv = add_alert(r->config_path, &flags);
    }
    if (rv != EXIT_OK) {
        return rv;
    }
    add_flags(&own, &flags);
    line = config_set(&flags, "--join", members) ? invitation_encode(&flags) : NULL;
    if (line == NULL) {
        return complain(EXIT_FAILED, "the flags in %s are too long for an invitation. Shorten them", r->config_path);
    }
    log_notice(
        "this line has the cluster key%s: whoever has it can read and change all the data. Send it over a secure "
        "channel. On each other machine, install the application without its data, and run `sudo dust setup "
        "UNIT --invitation -`",
        config_get(&flags, INVITATION_ARCHIVE_KEY) != NULL ? " and the archive's" : "");
    puts(line);
    return EXIT_OK;
}
