/* credential_chain - chooses the source of credentials, in the order of docs/s3.md, and gets them from it. */
#ifndef DUST_TOOLS_ARCHIVE_CREDENTIAL_CHAIN_H
#define DUST_TOOLS_ARCHIVE_CREDENTIAL_CHAIN_H

#include "tools/dust/archive/aws/aws_signature.h"

/* Only the first source that is set up is asked: its failure never leads to another identity. *was_costly says whether
 * that was a process or a server. DUST_MISUSE if there are no credentials, DUST_AGAIN, DUST_INTERRUPTED, DUST_IO. */
int credentials_find(const struct aws_choice *choice, const atomic_bool *cancelled, struct credentials *out,
    bool *was_costly, struct err *e);

#endif
