#include "ext/member/relocate.h"

#include <string.h>

#include "ext/member/begin.h"
#include "raft/util/address_input.h"

/* Reads one of the member's own addresses. Port 0 stands for the port of `old_text`. */
static int read_new(const char *text, const char *old_text, struct address *out, struct err *e)
{
    struct address old;
    int rv = begin_own_address(text, true, out, e);

    if (rv == DUST_OK && out->port == 0 && address_parse(old_text, &old, NULL) == DUST_OK) {
        out->port = old.port;
        address_set_text(out);
    }
    return rv;
}

/* Works out an existing member's addresses from the options, and notes whether they differ from the stored ones. */
int relocate_self(const struct start_options *o, struct member *self, bool *moved, struct err *e)
{
    struct address bind, advertise;
    int rv = read_new(o->bind != NULL ? o->bind : self->bind, self->bind, &bind, e);
    bool rebound = rv == DUST_OK && strcmp(bind.text, self->bind) != 0;

    if (rv == DUST_OK) {
        /* Without `advertise`, the advertised address follows a new `bind`, unless that is a wildcard. */
        const char *kept = rebound && !address_is_any(&bind) ? bind.text : self->address;

        rv = read_new(o->advertise != NULL ? o->advertise : kept, self->address, &advertise, e);
    }
    if (rv != DUST_OK) {
        return rv;
    }
    /* From one address to all of the machine's, on another port: the advertised port has to follow. */
    if (rebound && o->advertise == NULL && strcmp(self->address, self->bind) == 0) {
        advertise.port = bind.port;
        address_set_text(&advertise);
    }
    if (address_is_any(&advertise)) {
        return err_set(e, DUST_MISUSE,
            "advertise: %s is a wildcard address, which other members cannot connect to: give an address that they can "
            "reach",
            advertise.text);
    }
    *moved = rebound || strcmp(advertise.text, self->address) != 0;
    memcpy(self->bind, bind.text, sizeof self->bind);
    memcpy(self->address, advertise.text, sizeof self->address);
    return DUST_OK;
}

int relocate_seeds(const char *join, struct node_options *opt, struct err *e)
{
    struct err why;
    int rv = address_read_list(
        join != NULL ? join : "", opt->join, sizeof opt->join / sizeof opt->join[0], &opt->n_join, &why);

    return rv == DUST_OK ? DUST_OK : err_set(e, rv, "join: %s", why.text);
}
