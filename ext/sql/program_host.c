#include "ext/sql/program_host.h"

#include <stdio.h>
#include <stdlib.h>

#include "raft/node/health_calls.h"
#include "vfs/file/file.h"

enum { ARG_NAME, ARG_PROBLEM, ARG_NUMBERS, ARGS };
enum {
    OBSTACLE,
    HAS_SUCCESSOR,
    IS_LOADED,
    DELAYS_WRITES,
    WRITER,
    IS_VOTER,
    IS_SPARED,
    USE_LOCK,
    MAY_COME,
    COMMITS,
    COLUMNS
};

/* ---- in the host process ---- */

/* Decodes what write_report has encoded. False: it is malformed. */
static bool read_report(const struct cell *args, struct program_report *out)
{
    struct unpack k = cell_get_blob(&args[ARG_NUMBERS]);
    uint64_t state;

    snprintf(out->name, sizeof out->name, "%s", args[ARG_NAME].type == CELL_TEXT ? args[ARG_NAME].text : "");
    snprintf(
        out->problem, sizeof out->problem, "%s", args[ARG_PROBLEM].type == CELL_TEXT ? args[ARG_PROBLEM].text : "");
    text_mend(out->name);
    text_mend(out->problem);
    out->id = unpack_uint(&k, 8);
    out->has_lock = unpack_uint(&k, 1) != 0;
    out->is_candidate = unpack_uint(&k, 1) != 0;
    out->has_check = unpack_uint(&k, 1) != 0;
    state = unpack_uint(&k, 1);
    out->state = state < PROGRAM_STATES ? (enum program_state)state : PROGRAM_GONE;
    out->restarts = (uint32_t)unpack_uint(&k, 4);
    out->restart_age_s = (uint32_t)unpack_uint(&k, 4);
    return !k.bad && out->id != 0;
}

/* Passes the report of a `dust run` to the member, and answers with the member's advice. */
static int take_report(struct hosted *h, const struct cell *args, struct rows *out, struct err *e)
{
    struct program_report report = {.id = 0};
    struct program_advice a;
    struct cell *c;
    int rv;

    if (!read_report(args, &report)) {
        return err_set(e, DUST_MISUSE, "the report about a program is malformed");
    }
    rv = node_report_program(h->node, &report, &a, e);
    if (rv != DUST_OK) {
        return rv;
    }
    c = row_new(out);
    cell_int(&c[OBSTACLE], a.obstacle);
    cell_int(&c[HAS_SUCCESSOR], a.has_successor);
    cell_int(&c[IS_LOADED], a.is_loaded);
    cell_int(&c[DELAYS_WRITES], a.delays_writes);
    cell_int(&c[WRITER], a.writer);
    cell_int(&c[IS_VOTER], a.is_voter);
    cell_int(&c[IS_SPARED], a.is_spared);
    cell_int(&c[USE_LOCK], a.others_use_lock);
    cell_int(&c[MAY_COME], a.others_may_come);
    cell_int(&c[COMMITS], a.commits);
    return DUST_OK;
}

const struct callable program_report_call = {
    "dust report program and count commits", ARGS, COLUMNS, take_report, false};

/* Adds one program's row to dust_programs. The name and the health check are known only for this member's programs. */
static void add_row(struct rows *r, struct program_row *row)
{
    struct program_report *report = &row->report;
    struct cell *c = row_new(r);

    cell_int(&c[0], row->member);
    cell_int(&c[1], row->is_self);
    cell_text(r, &c[3], program_state_name(report->state));
    cell_int(&c[5], report->restarts);
    if (row->is_self) {
        cell_text(r, &c[2], report->name);
        cell_int(&c[4], report->has_check);
    }
    if (report->restarts != 0) {
        cell_int(&c[6], report->restart_age_s);
    }
    if (report->problem[0] != '\0') {
        text_mend(report->problem); /* another member may have written it */
        cell_text(r, &c[7], report->problem);
    }
}

int program_fill_table(struct hosted *h, const struct cell *args, struct rows *r, struct err *e)
{
    struct program_row *rows;
    unsigned count;
    int rv = node_programs(h->node, &rows, &count, e);

    (void)args;
    for (unsigned i = 0; i < count; i++) {
        add_row(r, &rows[i]);
    }
    free(rows);
    return rv;
}

/* ---- in the process of `dust run` ---- */

/* Encodes a report as the arguments of program_report_call. */
static void write_report(const struct program_report *report, struct rows *args)
{
    uint8_t bytes[24];
    struct pack k = {.p = bytes, .room = sizeof bytes};
    struct cell *c = row_new(args);

    pack_uint(&k, report->id, 8);
    pack_uint(&k, report->has_lock, 1);
    pack_uint(&k, report->is_candidate, 1);
    pack_uint(&k, report->has_check, 1);
    pack_uint(&k, report->state, 1);
    pack_uint(&k, report->restarts, 4);
    pack_uint(&k, report->restart_age_s, 4);
    cell_text(args, &c[ARG_NAME], report->name);
    cell_text(args, &c[ARG_PROBLEM], report->problem);
    cell_blob(args, &c[ARG_NUMBERS], bytes, k.n);
}

static struct program_advice read_advice(const struct cell *c)
{
    uint64_t obstacle = (uint64_t)cell_get_int(&c[OBSTACLE]);

    return (struct program_advice){.obstacle = obstacle < OBSTACLES ? (enum obstacle)obstacle : OBSTACLE_NONE,
        .has_successor = cell_get_int(&c[HAS_SUCCESSOR]) != 0,
        .is_loaded = cell_get_int(&c[IS_LOADED]) != 0,
        .delays_writes = cell_get_int(&c[DELAYS_WRITES]) != 0,
        .writer = (uint64_t)cell_get_int(&c[WRITER]),
        .is_voter = cell_get_int(&c[IS_VOTER]) != 0,
        .is_spared = cell_get_int(&c[IS_SPARED]) != 0,
        .others_use_lock = cell_get_int(&c[USE_LOCK]) != 0,
        .others_may_come = cell_get_int(&c[MAY_COME]) != 0,
        .commits = (uint64_t)cell_get_int(&c[COMMITS])};
}

/* Sends the report of `dust run` about its program to the host process, and decodes the advice that comes back. */
int program_send_report(struct dfile *f, const struct program_report *report, struct program_advice *out)
{
    struct rows args = {.columns = ARGS}, answer = {.n = 0};
    struct hosted *h = registry_of(f->db);
    int rv = DUST_CLOSED;

    write_report(report, &args);
    if (h != NULL) {
        rv = args.nomem ? DUST_NOMEM : call_member(h, f, CALL_FUNCTION, &program_report_call, &args, &answer, NULL);
    }
    if (rv == DUST_OK && answer.n != 1) {
        rv = DUST_AGAIN;
    }
    if (rv == DUST_OK) {
        *out = read_advice(answer.cells);
    }
    rows_free(&args);
    rows_free(&answer);
    return rv;
}
