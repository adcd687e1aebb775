/* aws_config - the AWS_ variables, ~/.aws/credentials and ~/.aws/config, as they are at one moment.
 *
 * A value has no white space around it, and an empty one counts as absent. The functions return NULL for an absent
 * value, or text that lasts until aws_config_free. A setting that is indented below `s3 =` has the key "s3.NAME". */
#ifndef DUST_TOOLS_ARCHIVE_AWS_CONFIG_H
#define DUST_TOOLS_ARCHIVE_AWS_CONFIG_H

#include <limits.h>

#include "tools/dust/archive/util/buffer.h"

/* What an s3:// URL says. It overrides the variables and the files. An empty field says nothing. */
struct aws_choice {
    char profile[128], region[64];
    bool wants_instance_role;
};

struct aws_config {
    struct aws_choice choice;
    const char *profile;   /* the chosen one */
    bool profile_is_named; /* by the URL or a variable */
    char home[PATH_MAX], credentials_path[PATH_MAX];
    struct err unreadable; /* about a file that exists, if the code is not 0 */
    struct buffer entries;
};

/* DUST_NOMEM, after which there is nothing to free. */
int aws_config_read(struct aws_config *c, const struct aws_choice *choice, struct err *e);
void aws_config_free(struct aws_config *c);

const char *aws_variable(const struct aws_config *c, const char *name);

/* `kind` is "profile" or "services". A NULL key asks whether the section exists. */
const char *aws_section_value(const struct aws_config *c, const char *kind, const char *section, const char *key);

/* The variable, which may be NULL, or else the key in the chosen profile. */
const char *aws_setting(const struct aws_config *c, const char *variable, const char *key);

/* Sets *out if the setting is true, and otherwise leaves it. DUST_MISUSE. */
int aws_flag(const struct aws_config *c, const char *variable, const char *key, bool *out, struct err *e);

/* Replaces a leading "~/" with the home directory. Returns `out`. */
char *aws_path(const struct aws_config *c, const char *path, char out[PATH_MAX]);

#endif
