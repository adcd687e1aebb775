#include "tools/dust/setup/timeout.h"

#include <string.h>

#include "tools/dust/cli/flags.h"
#include "tools/dust/common/complain.h"

#define TIMEOUT_MS 60000U

uint64_t timeout_ms_of(const struct request *r)
{
    static bool has_warned;
    const char *given = flags_given(r, "--timeout");

    /* Some other flags count in seconds. */
    if (!has_warned && given != NULL && given[strspn(given, "0123456789")] == '\0') {
        has_warned = true;
        log_notice("--timeout %s means %s ms. For seconds, write %ss", given, given, given);
    }
    return r->timeout_given ? (uint64_t)r->timeout_ms : TIMEOUT_MS;
}
