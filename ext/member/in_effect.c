#include "ext/member/in_effect.h"

#include <sqlite3ext.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include <xxhash.h>

#include "ext/member/kept.h"
#include "ext/member/option_table.h"
#include "raft/identity/shape.h"
#include "raft/util/address_input.h"

#define TEXT_MAX (OPTIONS_MAX * (OPTION_NAME_MAX + OPTION_VALUE_MAX))

/* `why` completes the sentence. */
static void warn(struct hosted *h, const char *name, const char *value, const char *why, ...)
    __attribute__((format(printf, 4, 5)));
/* Warns that an option has no effect. */
static void warn(struct hosted *h, const char *name, const char *value, const char *why, ...)
{
    struct err reason;
    va_list ap;

    va_start(ap, why);
    err_setv(&reason, DUST_MISUSE, why, ap);
    va_end(ap);
    /* SQLite cuts a line of its log at about 200 bytes, so what can be long comes last. */
    report_warning(&h->db->report, "the option `%s` has no effect, because %s (%s=%s for %s)", name, reason.text, name,
        value, h->db->path);
}

static bool is_given(const struct start_options *o, const struct member_option *opt)
{
    return o->source[opt - option_table] != SOURCE_DEFAULT;
}

static size_t format_host_options(const struct start_options *o, char text[TEXT_MAX])
{
    char value[OPTION_VALUE_MAX];
    size_t n = 0;

    for (const struct member_option *opt = option_table; opt < option_table + option_count; opt++) {
        if (opt->scope == SCOPE_HOST) {
            n += (size_t)snprintf(text + n, TEXT_MAX - n, "\n%s=%s", opt->name, option_text(opt, o, value));
        }
    }
    return n;
}

static void read_host_options(const struct hosted *h, char text[TEXT_MAX])
{
    ssize_t n = pread(h->db->lock.fd, text, TEXT_MAX - 1, 0);

    text[n > 0 ? n : 0] = '\0';
}

void in_effect_publish(const struct hosted *h)
{
    char text[TEXT_MAX], old[TEXT_MAX];
    size_t n = format_host_options(&h->options, text);

    read_host_options(h, old);
    if (strcmp(text, old) != 0) {
        (void)!pwrite(h->db->lock.fd, text, n + 1, 0); /* the NUL hides the rest of a longer text */
    }
}

/* In a client process: warns of each given option whose value differs from the one that the host process has
 * published. */
static void check_host_options(struct hosted *h, const struct start_options *o)
{
    char text[TEXT_MAX], start[OPTION_NAME_MAX + 2], value[OPTION_VALUE_MAX];

    read_host_options(h, text);
    for (const struct member_option *opt = option_table; opt < option_table + option_count; opt++) {
        int skip = snprintf(start, sizeof start, "\n%s=", opt->name);
        const char *line = is_given(o, opt) ? strstr(text, start) : NULL;
        size_t n = line != NULL ? strcspn(line + skip, "\n") : 0;

        if (line != NULL && (strlen(option_text(opt, o, value)) != n || strncmp(line + skip, value, n) != 0)) {
            warn(h, opt->name, value,
                "another process hosts the member with the value %.*s. It applies if this process takes over", (int)n,
                line + skip);
        }
    }
}

/* Warns of each option in the URI that differs from what the first connection has set for this process. */
static void check_process_options(struct hosted *h, const struct start_options *o)
{
    char value[OPTION_VALUE_MAX], current[OPTION_VALUE_MAX];

    for (const struct member_option *opt = option_table; opt < option_table + option_count; opt++) {
        if ((opt->scope == SCOPE_PROCESS || opt->scope == SCOPE_HOST) && o->source[opt - option_table] == SOURCE_URI &&
            option_get(opt, o) != option_get(opt, &h->options)) {
            warn(h, opt->name, option_text(opt, o, value),
                "this process has already opened it with the value %s. Give the option to the first connection",
                option_text(opt, &h->options, current));
        }
    }
}

static void check_address(struct hosted *h, const char *name, const char *given, const char *current)
{
    struct address a;

    if (given != NULL && address_read(given, &a, NULL) == DUST_OK && a.port != 0 && strcmp(a.text, current) != 0) {
        warn(h, name, a.text,
            "the member is already running with the address %s. To move it, stop every process that uses it first",
            current);
    }
}

static void check_keys(struct hosted *h, const struct start_options *o)
{
    struct keys given, own;

    if (o->keyfile != NULL && keys_read(o->keyfile, &given, NULL) == DUST_OK &&
        keys_load(h->db->dir, &own, NULL) == DUST_OK && !keys_equal(&given, &own)) {
        warn(h, "keyfile", o->keyfile,
            "the member is already running with other keys. Give the option to its host process, and restart that");
    }
}

static const char *const role_names[] = {
    [MEMBER_VOTER] = "voter", [MEMBER_STANDBY] = "standby", [MEMBER_SPARE] = "spare"};

static bool has_role(const struct start_options *o)
{
    return options_given(o, "role") && o->role != ROLE_LATER;
}

static enum member_role given_role(const struct start_options *o)
{
    return o->db.is_spare ? MEMBER_SPARE : o->standby ? MEMBER_STANDBY : MEMBER_VOTER;
}

static bool was_demoted(const struct member *self)
{
    for (unsigned i = 0; i < self->n_demoted; i++) {
        if (self->demoted[i] == self->id) {
            return true;
        }
    }
    return false;
}

/* Is this member a spare that the cluster has made a voter? A spare that the cluster has promoted does what role=spare
 * asks for. */
static bool stands_in(const struct hosted *h, const struct member *self)
{
    struct shape shape;

    shape_load(h->db->dir, &self->cluster, &shape);
    return shape_mark_of(&shape, self->id) == SHAPE_STAND_IN;
}

/* Warns that the member has another role than the given one, and names the command that changes it. The advice has a
 * condition wherever following it could leave the cluster with a wrong number of voters. */
static void warn_of_role(struct hosted *h, const struct member *self, enum member_role given, const char *cause)
{
    const char *condition = given == MEMBER_VOTER        ? "If the cluster needs another voter"
                            : self->role == MEMBER_VOTER ? "If the cluster has a voter too many"
                                                         : "To change that";

    warn(h, "role", role_names[given], "%s a %s. %s, run `dust %s %llu%s`", cause, role_names[self->role], condition,
        given == MEMBER_VOTER ? "promote" : "demote", (unsigned long long)self->id,
        given == MEMBER_SPARE ? " --role spare" : "");
}

static void check_role(struct hosted *h, const struct start_options *o, const struct member *self, bool running)
{
    enum member_role given = given_role(o);

    if (given == self->role || (given == MEMBER_SPARE && stands_in(h, self))) {
        return;
    }
    if (given == MEMBER_SPARE && self->role == MEMBER_STANDBY && !running && !was_demoted(self)) {
        return; /* it becomes a spare (raft/health/spares.c) */
    }
    warn_of_role(h, self, given, "the member is already");
}

/* Warns if the given role differs from the member's, or if keys or addresses come too late to be used. `running`: the
 * member was running before this open. */
static void check_member_options(struct hosted *h, const struct start_options *o, bool running)
{
    struct member self;

    if (running) {
        check_keys(h, o);
    }
    if (!(has_role(o) || (running && (o->bind != NULL || o->advertise != NULL))) ||
        member_load(h->db->dir, &self, NULL) != DUST_OK) {
        return;
    }
    if (has_role(o)) {
        check_role(h, o, &self, running);
    }
    if (running) {
        check_address(h, "bind", o->bind, self.bind);
        check_address(h, "advertise", o->advertise, self.address);
    }
}

static uint64_t hash_text(const char *text, uint64_t seed)
{
    return text != NULL ? XXH64(text, strlen(text), seed) : seed + 1;
}

/* Decides by a hash whether these options still have to be checked. A program may open a connection for each request.
 * Returns false if these options were the last to be checked. */
static bool are_new(struct hosted *h, const struct start_options *o)
{
    uint64_t hash = hash_text(o->bind, hash_text(o->advertise, hash_text(o->keyfile, 0)));
    bool any = o->bind != NULL || o->advertise != NULL || o->keyfile != NULL;

    for (const struct member_option *opt = option_table; opt < option_table + option_count; opt++) {
        if (opt->type >= OPTION_NUMBER && opt->scope != SCOPE_KEPT && o->source[opt - option_table] == SOURCE_URI) {
            uint32_t value = option_get(opt, o);

            hash = XXH64(&value, sizeof value, hash_text(opt->name, hash));
            any = true;
        }
    }
    return any && atomic_exchange(&h->options_checked, hash) != hash;
}

void in_effect_resumed(struct hosted *h, const struct start_options *o)
{
    bool attached = atomic_load(&h->node) == NULL;
    struct err e;

    if (kept_update(h->db->dir, o, &e) != DUST_OK) {
        report_warning(&h->db->report, "the options cannot be kept, and apply to this process only: %s", e.text);
    }

    /* Remember these options, so that the next open with the same ones does not warn again. */
    (void)are_new(h, o);
    check_member_options(h, o, attached);
    if (attached) {
        check_host_options(h, o);
    }
}

void in_effect_reopened(struct hosted *h, const struct start_options *o)
{
    if (are_new(h, o)) {
        check_member_options(h, o, true);
        check_process_options(h, o);
    }
}

void in_effect_started(struct hosted *h, const struct start_options *o)
{
    (void)are_new(h, o);
    if (o->standby) {
        warn(h, "role", o->db.is_spare ? "spare" : "standby",
            "the first member of a cluster is always a voter. Add `join` to join a cluster");
    }
}

void in_effect_joined(struct hosted *h, const struct start_options *o)
{
    struct member self;

    (void)are_new(h, o);
    if (has_role(o) && member_load(h->db->dir, &self, NULL) == DUST_OK && self.role != given_role(o)) {
        warn_of_role(h, &self, given_role(o), "the member has taken the place of");
    }
}

/* Works out a new connection's options, from its URI, the variables and those that the member keeps, in that order of
 * precedence. */
int in_effect_for_connection(
    struct sqlite_lib *lib, const struct hosted *h, const char *name, struct database_options *out, struct err *e)
{
    const struct member_option *statements = option_named("statements");
    struct start_options o;
    int rv;

    start_options_init(&o);
    if (h->options.source[statements - option_table] == SOURCE_URI) { /* the first connection sets it for the process */
        o.db.statements = h->options.db.statements;
        o.source[statements - option_table] = SOURCE_URI;
    }
    for (const struct member_option *opt = option_table; opt < option_table + option_count; opt++) {
        const char *text = opt->scope == SCOPE_KEPT ? lib->api->uri_parameter(name, opt->name) : NULL;

        if (text != NULL) {
            (void)option_parse(opt, FORM_PARAMETER, text, &o, NULL); /* it was checked, or belongs to the program */
        }
    }

    /* An added database uses the options that are kept with the member's first database. */
    rv = kept_read((h->first != NULL ? h->first : h)->db->dir, &o, e);
    *out = o.db;
    return rv;
}
