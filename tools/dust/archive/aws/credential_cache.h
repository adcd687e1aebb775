/* credential_cache - the credentials that all handles with the same choice share, and their renewal. Any thread. */
#ifndef DUST_TOOLS_ARCHIVE_CREDENTIAL_CACHE_H
#define DUST_TOOLS_ARCHIVE_CREDENTIAL_CACHE_H

#include "tools/dust/archive/aws/aws_signature.h"

struct credential_cache;

/* What a server's reply says about the credentials of the request. */
enum credential_verdict {
    CREDENTIALS_ACCEPTED,
    CREDENTIALS_DOUBTED, /* the request was denied, for this or another reason */
    CREDENTIALS_REFUSED  /* they are expired or unknown */
};

/* It lasts as long as the process. NULL if memory runs out. */
struct credential_cache *credential_cache_for(const struct aws_choice *choice);

/* An empty cache that is not shared. NULL if memory runs out. */
struct credential_cache *credential_cache_new(const struct aws_choice *choice);
void credential_cache_free(struct credential_cache *c);

/* Were the present credentials read from one of AWS's files? */
bool credential_cache_is_from_file(struct credential_cache *c);

/* With `awaits_renewal`, a renewal that is due is waited for and its failure is returned, even if the present
 * credentials have not expired. The codes are those of credentials_find. */
int credential_cache_get(struct credential_cache *c, bool awaits_renewal, const atomic_bool *cancelled,
    struct credentials *out, struct err *e);

/* Records a server's verdict on the credentials that a request has used. A refusal makes a renewal due. */
void credential_cache_report(
    struct credential_cache *c, const struct credentials *used, enum credential_verdict verdict);

bool credentials_equal(const struct credentials *a, const struct credentials *b);

#endif
