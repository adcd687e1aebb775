/* credential_reply - reads credentials as their sources give them. The text is not trusted, and no error repeats it.
 *
 * The caller has set the origin, which the errors name. The functions return DUST_MISUSE. */
#ifndef DUST_TOOLS_ARCHIVE_CREDENTIAL_REPLY_H
#define DUST_TOOLS_ARCHIVE_CREDENTIAL_REPLY_H

#include "tools/dust/archive/aws/aws_signature.h"

/* Any of the texts may be NULL, which is an error for the first two. */
int credentials_from_texts(struct credentials *out, const char *access_key, const char *secret_key, const char *token,
    const char *expiration, struct err *e);

/* From credential_process, a container's endpoint or the instance metadata service. */
int credentials_from_json(struct credentials *out, const struct buffer *json, struct err *e);

/* From STS. */
int credentials_from_xml(struct credentials *out, const struct buffer *xml, struct err *e);

/* Has it no control character, so that it can be the value of a header? */
bool is_one_line(const char *text);

#endif
