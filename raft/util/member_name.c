#include "raft/util/member_name.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "raft/util/address_input.h"
#include "vfs/util/typed.h"

/* Starts a search for the member that a user means, by reading the text as an address or as a host alone. */
bool member_search_begin(struct member_search *s, const char *text)
{
    char with_port[ADDRESS_TEXT_MAX + 8];
    size_t n = strlen(text);
    const char *host = typed_trim(text, &n);
    bool is_bare_ipv6 = host[0] != '[' && strchr(host, ':') != NULL;

    *s = (struct member_search){.text = text};

    /* A number is a member's id, and no host. */
    if (n >= ADDRESS_TEXT_MAX || strspn(host, "+-0123456789") >= n) {
        return false;
    }

    /* A host without a port is read as an address with port 0, which matches any. */
    snprintf(with_port, sizeof with_port, is_bare_ipv6 ? "[%.*s]:0" : "%.*s:0", (int)n, host);
    return address_read(text, &s->wanted, NULL) == DUST_OK || address_read(with_port, &s->wanted, NULL) == DUST_OK;
}

static bool has_host(const struct address *a, const struct address *wanted)
{
    size_t n = strcspn(wanted->text, ":");

    if (a->is_name != wanted->is_name) {
        return false;
    }
    if (!a->is_name) {
        return a->is_v6 == wanted->is_v6 && memcmp(a->ip, wanted->ip, sizeof a->ip) == 0;
    }
    return strncmp(a->text, wanted->text, n) == 0 && (a->text[n] == ':' || a->text[n] == '.');
}

void member_search_consider(struct member_search *s, uint64_t id, const char *address)
{
    struct address a;

    if (address_parse(address, &a, NULL) != DUST_OK || !has_host(&a, &s->wanted)) {
        return;
    }
    if (s->wanted.port != 0 && s->wanted.port != a.port) {
        return;
    }
    if (s->id == 0) {
        s->id = id;
    } else if (s->other_id == 0 && id != s->id) {
        s->other_id = id;
    }
}

int member_search_end(const struct member_search *s, struct err *e)
{
    if (s->id == 0) {
        return err_set(
            e, DUST_MISUSE, "no member has the id, address or host '%.200s'. `dust members` lists them", s->text);
    }
    if (s->other_id != 0) {
        return err_set(e, DUST_MISUSE,
            "'%.200s' can mean member %" PRIu64 " or member %" PRIu64 ". Give the whole address, or the id", s->text,
            s->id, s->other_id);
    }
    return DUST_OK;
}
