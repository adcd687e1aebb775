#include "tools/dust/doctor/alert/notice.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define NAME_SIZE 32
#define SUBJECTS_TEXT_SIZE (SUBJECTS_MAX * 9 + 1)
#define MESSAGE_VALUE_SIZE (ALERT_TEXT_SIZE + 32)
#define MEMBER_VALUE_SIZE (ADDRESS_TEXT_MAX + 32)

/* The members come last, and get the room that is left. */
_Static_assert((OUTBOX_MAX + 1) * (MESSAGE_VALUE_SIZE + NAME_SIZE) + 2 * SUBJECTS_TEXT_SIZE + 2048 < START_VALUES_SIZE,
    "a notice fits into a start record");

bool subjects_have(const struct subjects *s, uint32_t subject)
{
    for (unsigned i = 0; i < s->n; i++) {
        if (s->list[i] == subject) {
            return true;
        }
    }
    return false;
}

void subjects_add(struct subjects *s, uint32_t subject)
{
    if (s->n < SUBJECTS_MAX && !subjects_have(s, subject)) {
        s->list[s->n++] = subject;
    }
}

static size_t published_size(char c)
{
    return (unsigned char)c < ' ' || c == '"' || c == '\\' ? strlen("\\u0000") : 1;
}

bool message_append(struct alert_message *m, const char *text, size_t spare)
{
    size_t end = 0, size = spare, n = 0;

    for (; m->text[end] != '\0'; end++) {
        size += published_size(m->text[end]);
    }
    while (text[n] != '\0' && (size += published_size(text[n])) < sizeof m->text) {
        n++;
    }
    while (n != 0 && ((unsigned char)text[n] & 0xc0) == 0x80) { /* no character is split */
        n--;
    }
    memcpy(m->text + end, text, n);
    m->text[end + n] = '\0';
    return text[n] == '\0';
}

static const char *numbered(const char *prefix, uint64_t number, char out[NAME_SIZE])
{
    snprintf(out, NAME_SIZE, "%s_%" PRIu64, prefix, number);
    return out;
}

/* ---- writing ---- */

static void put_number(char *values, const char *name, uint64_t number)
{
    start_values_set_number(values, name, (long long)number);
}

static void put_subjects(char *values, const char *name, const struct subjects *s)
{
    char text[SUBJECTS_TEXT_SIZE] = "";

    for (size_t i = 0; i < s->n; i++) {
        snprintf(text + i * 9, sizeof text - i * 9, " %08" PRIx32, s->list[i]);
    }
    start_values_set(values, name, text);
}

static void put_message(char *values, const char *name, const struct alert_message *m)
{
    char text[MESSAGE_VALUE_SIZE];

    snprintf(text, sizeof text, "%d %" PRIu64 " %s", (int)m->kind % ALERT_KINDS, m->time_s, m->text);
    start_values_set(values, name, text);
}

static void put_ledger(char *values, const struct ledger *l)
{
    put_number(values, "version", l->version);
    put_number(values, "time_s", l->time_s);
    put_number(values, "author", l->author);
    put_number(values, "is_open", l->is_open);
    put_subjects(values, "told", &l->told);
    put_number(values, "failover_token", l->failover_token);
    put_number(values, "failover_s", l->failover_s);
    put_number(values, "crash_s", l->crash_s);
    put_number(values, "decided", l->decided);
    put_number(values, "delivered", l->delivered);
    for (uint64_t i = l->delivered; i < l->decided; i++) {
        put_message(values, numbered("message", i, (char[NAME_SIZE]){0}), &l->outbox[i % OUTBOX_MAX]);
    }
}

void notice_encode(const struct notice *n, char values[START_VALUES_SIZE])
{
    values[0] = '\0';
    put_ledger(values, &n->ledger);
    put_number(values, "has_claim", n->has_claim);
    put_number(values, "is_new", n->is_new);
    put_number(values, "has_cause", n->has_cause);
    put_subjects(values, "active", &n->active);
    if (n->lone.exists) {
        put_message(values, "lone", &n->lone.message);
        put_number(values, "lone_is_delivered", n->lone.is_delivered);
        put_number(values, "lone_version", n->lone.version);
    }
    put_number(values, "self", n->members.self);
    for (unsigned i = 0; i < n->members.n; i++) {
        const struct known_member *m = &n->members.list[i];
        char text[MEMBER_VALUE_SIZE];

        snprintf(text, sizeof text, "%" PRIu64 " %d %d %s", m->id, m->is_voter, m->has_watcher, m->address);
        start_values_set(values, numbered("member", i, (char[NAME_SIZE]){0}), text);
    }
}

/* ---- reading ---- */

static uint64_t get_number(const char *values, const char *name)
{
    return (uint64_t)start_number(values, name);
}

/* Reads a number, and moves past it and one space. */
static uint64_t take_number(char **at, int base)
{
    uint64_t number = strtoull(*at, at, base);

    *at += **at == ' ';
    return number;
}

static void get_subjects(const char *values, const char *name, struct subjects *out)
{
    char text[SUBJECTS_TEXT_SIZE], *at = text;

    start_value(values, name, text, sizeof text);
    for (unsigned i = 0; i < SUBJECTS_MAX && *at != '\0'; i++) {
        subjects_add(out, (uint32_t)take_number(&at, 16));
    }
}

static bool get_message(const char *values, const char *name, struct alert_message *out)
{
    char text[MESSAGE_VALUE_SIZE], *at = text;
    uint64_t kind;

    start_value(values, name, text, sizeof text);
    kind = take_number(&at, 10);
    out->kind = kind < ALERT_KINDS ? (enum alert_kind)kind : ALERT_PROBLEM;
    out->time_s = take_number(&at, 10);
    message_append(out, at, 0);
    return text[0] != '\0';
}

static void get_ledger(const char *values, struct ledger *l)
{
    l->version = get_number(values, "version");
    l->time_s = get_number(values, "time_s");
    l->author = get_number(values, "author");
    l->is_open = get_number(values, "is_open") != 0;
    get_subjects(values, "told", &l->told);
    l->failover_token = get_number(values, "failover_token");
    l->failover_s = get_number(values, "failover_s");
    l->crash_s = get_number(values, "crash_s");
    l->decided = get_number(values, "decided");
    l->delivered = get_number(values, "delivered");
    if (l->delivered > l->decided || l->decided - l->delivered > OUTBOX_MAX) {
        l->delivered = l->decided;
    }
    for (uint64_t i = l->delivered; i < l->decided; i++) {
        get_message(values, numbered("message", i, (char[NAME_SIZE]){0}), &l->outbox[i % OUTBOX_MAX]);
    }
}

void notice_decode(const char *values, struct notice *out)
{
    char text[MEMBER_VALUE_SIZE];

    memset(out, 0, sizeof *out);
    get_ledger(values, &out->ledger);
    out->has_claim = get_number(values, "has_claim") != 0;
    out->is_new = get_number(values, "is_new") != 0;
    out->has_cause = get_number(values, "has_cause") != 0;
    get_subjects(values, "active", &out->active);
    out->lone.exists = get_message(values, "lone", &out->lone.message);
    out->lone.is_delivered = get_number(values, "lone_is_delivered") != 0;
    out->lone.version = get_number(values, "lone_version");
    out->members.self = get_number(values, "self");
    for (unsigned i = 0; i < ROSTER_MAX; i++) {
        struct known_member *m = &out->members.list[i];
        char *at = text;

        if (start_value(values, numbered("member", i, (char[NAME_SIZE]){0}), text, sizeof text)[0] == '\0') {
            break;
        }
        m->id = take_number(&at, 10);
        m->is_voter = take_number(&at, 10) != 0;
        m->has_watcher = take_number(&at, 10) != 0;
        snprintf(m->address, sizeof m->address, "%.*s", ADDRESS_TEXT_MAX - 1, at);
        out->members.n++;
    }
}
