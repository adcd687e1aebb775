/* The SQL functions that are answered by the process that hosts the member: arguments and results are cells. */
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "ext/sql/archive_host.h"
#include "ext/sql/call.h"
#include "ext/sql/database_host.h"
#include "ext/sql/lock_host.h"
#include "ext/sql/program_host.h"
#include "raft/util/member_name.h"

#define CHANGE_TIMEOUT_MS 30000u
#define OUTCOME_TIMEOUT_MS 5000u

static int give_text(struct rows *out, const char *s)
{
    cell_text(out, row_new(out), s);
    return DUST_OK;
}

static int give_int(struct rows *out, uint64_t v)
{
    cell_int(row_new(out), v);
    return DUST_OK;
}

static int fn_id(struct hosted *h, const struct cell *args, struct rows *out, struct err *e)
{
    (void)args;
    (void)e;
    return give_int(out, h->db->origin);
}

static int fn_role(struct hosted *h, const struct cell *args, struct rows *out, struct err *e)
{
    struct node_view v;

    (void)args;
    (void)e;
    node_view(h->node, &v);
    return give_text(out, v.role);
}

static int fn_leader(struct hosted *h, const struct cell *args, struct rows *out, struct err *e)
{
    struct node_view v;

    (void)args;
    (void)e;
    node_view(h->node, &v);
    if (v.leader_id != 0) {
        return give_text(out, v.leader);
    }
    row_new(out);
    return DUST_OK;
}

static int fn_head(struct hosted *h, const struct cell *args, struct rows *out, struct err *e)
{
    char hex[VID_HEX_SIZE];
    struct head_info head;

    (void)args;
    (void)e;
    store_agreed(h->db->store, &head);
    return give_text(out, vid_hex(&head.id, hex));
}

static int fn_index(struct hosted *h, const struct cell *args, struct rows *out, struct err *e)
{
    (void)args;
    (void)e;
    return give_int(out, store_applied(h->db->store));
}

static int fn_wait(struct hosted *h, const struct cell *args, struct rows *out, struct err *e)
{
    int64_t index = cell_get_int(&args[0]), ms = cell_get_int(&args[1]);

    if (index < 0 || ms < 0 || ms > CALL_WAIT_MAX_MS) {
        return err_set(
            e, DUST_MISUSE, "dust_wait(index, ms): expected a log index and a timeout from 0 to 86400000 ms");
    }
    return give_int(out, store_wait_applied(h->db->store, (uint64_t)index, (uint32_t)ms) == DUST_OK);
}

static int search_members(struct hosted *h, struct member_search *search, struct err *e)
{
    struct node_member *members;
    unsigned n;
    int rv = node_members(h->node, &members, &n, e);

    if (rv != DUST_OK) {
        return rv;
    }
    for (unsigned i = 0; i < n; i++) {
        member_search_consider(search, members[i].id, members[i].address);
    }
    free(members);
    return member_search_end(search, e);
}

static int change(struct hosted *h, const struct cell *args, struct rows *out, enum node_change what, struct err *e)
{
    int64_t id = cell_get_int(&args[0]);
    struct member_search search;
    int rv;

    if (args[0].type == CELL_TEXT && member_search_begin(&search, args[0].text)) {
        rv = search_members(h, &search, e);
        if (rv != DUST_OK) {
            return rv;
        }
        id = (int64_t)search.id;
    }
    if (id <= 0) {
        return err_set(e, DUST_MISUSE, "expected the id of a member (see SELECT id, address FROM dust_members)");
    }
    rv = node_change(h->node, what, (uint64_t)id, CHANGE_TIMEOUT_MS, e);
    return rv == DUST_OK ? give_int(out, (uint64_t)id) : rv;
}

static int fn_remove(struct hosted *h, const struct cell *args, struct rows *out, struct err *e)
{
    return change(h, args, out, CHANGE_REMOVE, e);
}

static int fn_promote(struct hosted *h, const struct cell *args, struct rows *out, struct err *e)
{
    return change(h, args, out, CHANGE_PROMOTE, e);
}

static int fn_demote(struct hosted *h, const struct cell *args, struct rows *out, struct err *e)
{
    return change(h, args, out, CHANGE_DEMOTE, e);
}

static int fn_demote_to(struct hosted *h, const struct cell *args, struct rows *out, struct err *e)
{
    const char *role = args[1].type == CELL_TEXT ? args[1].text : "";

    if (strcasecmp(role, "spare") == 0) {
        return change(h, args, out, CHANGE_SPARE, e);
    }
    if (strcasecmp(role, "standby") == 0) {
        return change(h, args, out, CHANGE_DEMOTE, e);
    }
    return err_set(
        e, DUST_MISUSE, "dust_demote(id, role): expected 'standby' or 'spare'. dust_promote(id) makes a voter");
}

static int fn_transfer(struct hosted *h, const struct cell *args, struct rows *out, struct err *e)
{
    return change(h, args, out, CHANGE_TRANSFER, e);
}

static int fn_stopping(struct hosted *h, const struct cell *args, struct rows *out, struct err *e)
{
    int rv = node_depart(h->node, e);

    (void)args;
    return rv == DUST_OK ? give_int(out, 1) : rv;
}

static int fn_checkpoint(struct hosted *h, const struct cell *args, struct rows *out, struct err *e)
{
    int rv = node_checkpoint(h->db, e);

    return rv == DUST_OK ? fn_head(h, args, out, e) : rv;
}

static int outcome(struct hosted *h, const struct cell *id_cell, int64_t after, struct rows *out, struct err *e)
{
    static const char *const names[] = {[OUTCOME_UNKNOWN] = "unknown",
        [OUTCOME_PENDING] = "pending",
        [OUTCOME_AGREED] = "agreed",
        [OUTCOME_VOID] = "void"};
    enum outcome what;
    struct vid id;
    int rv;

    if (id_cell->type != CELL_TEXT || !vid_parse(&id, id_cell->text) || after < 0) {
        return err_set(e, DUST_MISUSE,
            "dust_outcome(id): expected a transaction id of 32 hex digits, as given in the error message "
            "of the commit");
    }
    rv = node_outcome(h->db, &id, (uint64_t)after, OUTCOME_TIMEOUT_MS, &what, e);
    return rv == DUST_OK ? give_text(out, names[what]) : rv;
}

static int fn_outcome(struct hosted *h, const struct cell *args, struct rows *out, struct err *e)
{
    return outcome(h, &args[0], 0, out, e);
}

static int fn_outcome_after(struct hosted *h, const struct cell *args, struct rows *out, struct err *e)
{
    return outcome(h, &args[0], cell_get_int(&args[1]), out, e);
}

static int fn_advertise_http(struct hosted *h, const struct cell *args, struct rows *out, struct err *e)
{
    const char *url = args[0].type == CELL_TEXT ? args[0].text : "";

    if (args[0].type == CELL_INT) {
        return err_set(e, DUST_MISUSE, "dust_advertise_http(url): expected a URL as text, or NULL to withdraw it");
    }
    row_new(out);
    return node_advertise_http(h->node, url, e);
}

static int fn_leave(struct hosted *h, const struct cell *args, struct rows *out, struct err *e)
{
    int rv = registry_leave(h, e);

    (void)args;
    return rv == DUST_OK ? give_text(out,
                               "left the cluster: the file is a plain database again; close the connection and open it "
                               "again")
                         : rv;
}

const struct callable member_functions[] = {
    {"dust_leave", 0, 1, fn_leave, true},
    {"dust_drop", 1, 1, databases_drop, true},
    {"dust_rename", 2, 1, databases_rename, true},
    {"dust_id", 0, 1, fn_id, false},
    {"dust_role", 0, 1, fn_role, false},
    {"dust_leader", 0, 1, fn_leader, false},
    {"dust_head", 0, 1, fn_head, false},
    {"dust_index", 0, 1, fn_index, false},
    {"dust_wait", 2, 1, fn_wait, false},
    {"dust_remove", 1, 1, fn_remove, true},
    {"dust_promote", 1, 1, fn_promote, true},
    {"dust_demote", 1, 1, fn_demote, true},
    {"dust_demote", 2, 1, fn_demote_to, true},
    {"dust_transfer", 1, 1, fn_transfer, true},
    {"dust_stopping", 0, 1, fn_stopping, true},
    {"dust_checkpoint", 0, 1, fn_checkpoint, false},
    {"dust_outcome", 1, 1, fn_outcome, false},
    {"dust_outcome", 2, 1, fn_outcome_after, false},
    {"dust_advertise_http", 1, 1, fn_advertise_http, false},
};
const size_t n_member_functions = sizeof member_functions / sizeof member_functions[0];

const struct callable *function_find(const char *name, unsigned n_args)
{
    static const struct callable *const others[] = {
        &databases_names_call, &databases_pause_call, &program_report_call, &databases_open_call};
    const struct callable *fenced = databases_fenced_call(name);

    if (fenced != NULL && fenced->n_args == n_args) {
        return fenced;
    }
    for (size_t i = 0; i < n_member_functions; i++) {
        if (strcmp(member_functions[i].name, name) == 0 && member_functions[i].n_args == n_args) {
            return &member_functions[i];
        }
    }
    for (size_t i = 0; i < ARCHIVE_CALLS; i++) {
        if (strcmp(archive_calls[i].name, name) == 0 && archive_calls[i].n_args == n_args) {
            return &archive_calls[i];
        }
    }
    for (size_t i = 0; i < LOCK_CALLS; i++) {
        if (strcmp(lock_calls[i].name, name) == 0 && lock_calls[i].n_args == n_args) {
            return &lock_calls[i];
        }
    }
    for (size_t i = 0; i < sizeof others / sizeof others[0]; i++) {
        if (strcmp(others[i]->name, name) == 0 && others[i]->n_args == n_args) {
            return others[i];
        }
    }
    return NULL;
}
