#include "ext/member/options.h"

#include <sqlite3ext.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "ext/member/environment.h"
#include "vfs/util/typed.h"

#include "ext/member/tuning.h"

void start_options_init(struct start_options *o)
{
    *o = (struct start_options){
        .db = {.timeout_ms = 10000,
            .turn_timeout_ms = 30000,
            .consistency = CONSISTENCY_LOCAL,
            .statements = STATEMENTS_TEXT},
        .election_ms = 1000,
    };
    tuning_init(&o->db);
}

static int parse_number(const char *name, const char *text, uint32_t min, uint32_t max, uint32_t *out, struct err *e)
{
    char *end;
    unsigned long v = strtoul(text, &end, 10);

    if (*text < '0' || *text > '9' || *end != '\0' || v < min || v > max) {
        return err_set(e, DUST_MISUSE, "%s: \"%s\" is not a number from %u to %u", name, text, min, max);
    }
    *out = (uint32_t)v;
    return DUST_OK;
}

static int parse_choice(
    const char *name, const char *text, const char *const *names, unsigned n, unsigned *out, struct err *e)
{
    char all[128] = "";

    for (unsigned i = 0; i < n; i++) {
        if (typed_is(text, names[i])) {
            *out = i;
            return DUST_OK;
        }
        snprintf(all + strlen(all), sizeof all - strlen(all), "%s%s", i == 0 ? "" : ", ", names[i]);
    }
    return err_set(e, DUST_MISUSE, "%s: \"%s\" is not one of %s", name, text, all);
}

static int set_parameter(struct start_options *o, const char *name, const char *value, struct err *e)
{
    static const char *const roles[] = {"voter", "standby", "later"};
    static const char *const consistencies[] = {"stale", "local", "fresh", "linearizable"};
    static const char *const statements[] = {"off", "text", "expanded"};
    unsigned choice = 0;
    int rv;

    if (typed_is(name, "bind")) {
        o->bind = value;
    } else if (typed_is(name, "join")) {
        o->join = value;
    } else if (typed_is(name, "advertise")) {
        o->advertise = value;
    } else if (typed_is(name, "role")) {
        rv = parse_choice(name, value, roles, 3, &choice, e);
        o->standby = rv == DUST_OK && choice == 1;
        o->vote_later = rv == DUST_OK && choice == 2;
        return rv;
    } else if (strcmp(name, "consistency") == 0) {
        rv = parse_choice(name, value, consistencies, 4, &choice, e);
        o->db.consistency = rv == DUST_OK ? (enum consistency)choice : o->db.consistency;
        return rv;
    } else if (strcmp(name, "statements") == 0) {
        rv = parse_choice(name, value, statements, 3, &choice, e);
        o->db.statements = rv == DUST_OK ? (enum statements)choice : o->db.statements;
        return rv;
    } else if (strcmp(name, "timeout") == 0) {
        return parse_number(name, value, 1, 3600000, &o->db.timeout_ms, e);
    } else if (strcmp(name, "election") == 0) {
        return parse_number(name, value, 50, 60000, &o->election_ms, e);
    } else if (strcmp(name, "bootstrap_expect") == 0) {
        return parse_number(name, value, 1, 16, &o->bootstrap_expect, e);
    } else if (strcmp(name, "refetch") == 0) {
        uint32_t yes = 0;

        rv = parse_number(name, value, 0, 1, &yes, e);
        o->refetch = yes != 0;
        return rv;
    } else if (typed_is(name, "keyfile")) {
        o->keyfile = value;
    } else if ((rv = tuning_set(&o->db, name, value, e)) != DUST_NOTFOUND) {
        return rv;
    } else {
        return err_set(e, DUST_MISUSE,
            "unknown parameter \"%s\": dust's parameters are bind, join, advertise, role, timeout, consistency, "
            "statements, election, keyfile, refetch, checkpoint_age, scrub_rate, scrub_interval",
            name);
    }
    return DUST_OK;
}

static bool is_sqlite_parameter(const char *name)
{
    static const char *const own[] = {"vfs", "mode", "cache", "immutable", "nolock", "psow", "modeof", "8_3_names"};

    for (size_t i = 0; i < sizeof own / sizeof own[0]; i++) {
        if (strcmp(name, own[i]) == 0) {
            return true;
        }
    }
    return false;
}

int options_read_uri(struct sqlite_lib *lib, const char *name, struct start_options *o, struct err *e)
{
    const char *key, *vfs = lib->api->uri_parameter(name, "vfs");
    struct err first = {0};

    for (int i = 0; (key = lib->api->uri_key(name, i)) != NULL; i++) {
        struct err one;

        if (!is_sqlite_parameter(key) && set_parameter(o, key, lib->api->uri_parameter(name, key), &one) != DUST_OK &&
            first.code == DUST_OK) {
            first = one;
        }
    }
    if (first.code != DUST_OK && (o->bind != NULL || o->join != NULL || (vfs != NULL && strcmp(vfs, "dust") == 0))) {
        *e = first;
        return first.code;
    }
    if (o->join != NULL && o->bind == NULL) {
        return err_set(e, DUST_MISUSE, "join requires bind: set bind to this member's own address, as host:port");
    }
    return DUST_OK;
}

int options_read_consistency(struct sqlite_lib *lib, const char *name, int *level, struct err *e)
{
    const char *text = lib->api->uri_parameter(name, "consistency");
    struct start_options o = {.bind = NULL};
    int rv = text != NULL ? set_parameter(&o, "consistency", text, e) : DUST_OK;

    *level = text != NULL && rv == DUST_OK ? (int)o.db.consistency : -1;
    return rv;
}

int options_check_uri(struct sqlite_lib *lib, const char *name, struct err *e)
{
    const char *cache = lib->api->uri_parameter(name, "cache");
    int level;

    if (cache != NULL && strcmp(cache, "shared") == 0) {
        return err_set(e, DUST_MISUSE,
            "cache=shared: a member's database cannot be opened with a shared cache. Remove the parameter; readers and "
            "writers do not block each other in dust");
    }
    for (const char *const *p = (const char *const[]){"immutable", "nolock", NULL}; *p != NULL; p++) {
        if (lib->api->uri_boolean(name, *p, 0)) {
            return err_set(e, DUST_MISUSE,
                "%s: a member's database cannot be opened with this parameter, because other members change it and a "
                "reader needs a lock to get a read snapshot. Use mode=ro to open it read-only",
                *p);
        }
    }
    return options_read_consistency(lib, name, &level, e);
}

int options_read_environment(struct sqlite_lib *lib, const char *path, struct start_options *o, struct err *e)
{
    return environment_read(lib, path, o, e);
}
