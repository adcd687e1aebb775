#include "tools/dust/doctor/findings/exam.h"

#include "tools/dust/common/shell_word.h"
#include "vfs/util/id_list.h"

size_t exam_find(const struct exam *x, enum fact_table table, const char *column, long long value)
{
    for (size_t i = 0; text(x, table, i, column) != NULL; i++) {
        if (number(x, table, i, column) == value) {
            return i;
        }
    }
    return NO_ROW;
}

/* Gathers what the checks need to know of the member in one row of dust_members. */
static struct listed_member member_in_row(const struct exam *x, size_t row)
{
    struct listed_member m = {.row = row,
        .id = number(x, FACTS_MEMBERS, row, "id"),
        .address = text(x, FACTS_MEMBERS, row, "address"),
        .version = text(x, FACTS_MEMBERS, row, "version"),
        .is_voter = is(text(x, FACTS_MEMBERS, row, "role"), "voter"),
        .is_up = is(text(x, FACTS_MEMBERS, row, "state"), "up"),
        .is_down = is(text(x, FACTS_MEMBERS, row, "state"), "down"),
        .is_self = number(x, FACTS_MEMBERS, row, "is_self") != 0,
        .is_leader = number(x, FACTS_MEMBERS, row, "is_leader") != 0};

    /* A member that reports itself offline counts as down, whatever dust_members says. */
    m.report = exam_find(x, FACTS_REPORTS, "id", m.id);
    if (!m.is_self && (is(reported(x, &m, "condition"), "offline") || is(reported(x, &m, "condition"), "disk full"))) {
        m.is_up = false;
        m.is_down = true;
    }
    m.health = m.is_down ? NO_ROW : exam_find(x, FACTS_HEALTH, "id", m.id);
    m.is_current = !m.is_down && is(reported(x, &m, "is_current"), "1");
    return m;
}

/* An instance that was a voter too many and has gone is no fault. A machine with a systemd unit is meant to run. */
static bool is_gone_unmissed(const struct exam *x, const struct listed_member *m)
{
    if (m->is_self || !id_list_has(text(x, FACTS_STATUS, 0, "away"), (uint64_t)m->id)) {
        return false;
    }
    for (size_t i = 0; i < x->n_starts; i++) {
        if (number(x, FACTS_STARTS, i, "member") == m->id && started(x, i, START_UNIT)[0] != '\0') {
            return false;
        }
    }
    return true;
}

void exam_init(struct exam *x, const struct facts *facts, struct findings *out)
{
    *x = (struct exam){.facts = facts, .out = out, .db = shell_word(facts->path)};
    x->self = number(x, FACTS_STATUS, 0, "id");
    out->is_incomplete |= x->db == NULL;
    while (text(x, FACTS_STARTS, x->n_records, "kind") != NULL) {
        x->n_starts += start_kind_is_service(started(x, x->n_records, START_KIND));
        x->n_records++;
    }
    for (size_t row = 0; row < ROSTER_MAX && text(x, FACTS_MEMBERS, row, "id") != NULL; row++) {
        struct listed_member m = member_in_row(x, row);

        x->voters += m.is_voter;
        x->voters_up += m.is_voter && !m.is_down;
        if (!is_gone_unmissed(x, &m)) {
            x->member_rows[x->n_members++] = row;
        }
    }
}

void exam_deinit(struct exam *x)
{
    sqlite3_free(x->db);
}

struct listed_member exam_member_at(const struct exam *x, size_t position)
{
    return member_in_row(x, position < x->n_members ? x->member_rows[position] : NO_ROW);
}

struct listed_member exam_member(const struct exam *x, long long id)
{
    return member_in_row(x, exam_find(x, FACTS_MEMBERS, "id", id));
}

long long exam_sound_member(const struct exam *x, bool is_voter, long long except)
{
    for (size_t i = 0; i < x->n_members; i++) {
        struct listed_member m = exam_member_at(x, i);

        if (m.is_up && m.is_voter == is_voter && m.id != except && health(x, &m, "is_slow") == 0) {
            return m.id;
        }
    }
    return 0;
}

bool exam_has_leader(const struct exam *x)
{
    return number(x, FACTS_STATUS, 0, "leader_id") != 0 && text(x, FACTS_STATUS, 0, "cut_off") == NULL;
}
