/* See usage.h. */
#include "ext/sql/usage.h"

const struct usage usages[] = {
    {"dust_advertise_http", "url", "'http://127.0.0.1:8001'"},
    {"dust_backup", "path", "'copy.db'"},
    {"dust_checkpoint", "", NULL},
    {"dust_demote", "id [, role]", "3, 'standby'"},
    {"dust_drop", "name", NULL},
    {"dust_failure", "message", "'database is locked'"},
    {"dust_head", "", NULL},
    {"dust_id", "", NULL},
    {"dust_index", "", NULL},
    {"dust_join", "own_address, address_of_a_member [, keyfile]", "'127.0.0.1:4002', '127.0.0.1:4001'"},
    {"dust_leader", "", NULL},
    {"dust_leave", "", NULL},
    {"dust_lock", "name, ms [, 'poll']", "'migrate', 60000"},
    {"dust_outcome", "id [, after]", NULL},
    {"dust_promote", "id", NULL},
    {"dust_recover", "src, dest [, 'force']", "'app.db', 'new.db'"},
    {"dust_remove", "id", NULL},
    {"dust_rename", "from, to", "'old.db', 'new.db'"},
    {"dust_reserve", "ms", NULL},
    {"dust_role", "", NULL},
    {"dust_start", "own_address [, keyfile]", "'127.0.0.1:4001'"},
    {"dust_status", "[name]", "'role'"},
    {"dust_stopping", "", NULL},
    {"dust_transfer", "id", NULL},
    {"dust_unlock", "name [, 'poll']", "'migrate'"},
    {"dust_version", "", NULL},
    {"dust_wait", "index, ms", NULL},
};
const size_t n_usages = sizeof usages / sizeof usages[0];

void usage_explain(const struct usage *usage, struct err *e)
{
    err_set(e, DUST_MISUSE, "wrong number of arguments to function %s(). Call it as %s(%s)", usage->name, usage->name,
        usage->parameters);
    if (usage->example != NULL) {
        err_add(e, ", for example: SELECT %s(%s)", usage->name, usage->example);
    }
}
