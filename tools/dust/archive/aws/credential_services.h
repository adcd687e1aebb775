/* credential_services - asks a server for credentials: STS, a container's endpoint, or the instance metadata service.
 *
 * The functions return DUST_AGAIN if the server is down or busy, DUST_MISUSE if it refuses or a setting is wrong, and
 * the codes of exchange_run. `cancelled` may be NULL. */
#ifndef DUST_TOOLS_ARCHIVE_CREDENTIAL_SERVICES_H
#define DUST_TOOLS_ARCHIVE_CREDENTIAL_SERVICES_H

#include "tools/dust/archive/aws/aws_signature.h"

struct aws_role {
    const char *arn;
    const char *session_name, *external_id, *duration_seconds; /* each may be NULL */
    const char *token_file; /* of a web identity; if it is NULL, the credentials in *out sign the request */
};

int credentials_of_role(const struct aws_config *c, const struct aws_role *role, const atomic_bool *cancelled,
    struct credentials *out, struct err *e);

bool has_container_endpoint(const struct aws_config *c);
int credentials_of_container(
    const struct aws_config *c, const atomic_bool *cancelled, struct credentials *out, struct err *e);

int credentials_of_instance(
    const struct aws_config *c, const atomic_bool *cancelled, struct credentials *out, struct err *e);

#endif
