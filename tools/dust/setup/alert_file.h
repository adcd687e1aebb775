/* alert_file - /etc/dust/NAME.alert, which has the target of --alert.
 *
 * A webhook's URL is a secret, so it is not in the file of flags, which everybody may read. The file has one assignment to
 * DUST_ALERT, in the form that both systemd's EnvironmentFile= and a shell read. The texts last until the command ends. */
#ifndef DUST_TOOLS_SETUP_ALERT_FILE_H
#define DUST_TOOLS_SETUP_ALERT_FILE_H

#define ALERT_VARIABLE "DUST_ALERT"
#define ALERT_SUFFIX ".alert"

const char *alert_file_text(const char *target);

/* *target is NULL if there is no such file. Returns an exit code. */
int alert_file_read(const char *path, const char **target);

#endif
