#include "tools/dust/doctor/alert/problems.h"

#include <string.h>

#define MACHINE "machine"
#define PROGRAM "program"
#define ARCHIVE "archive"

enum {
    OF_CLUSTER = 1,  /* the subject is the same for every member */
    CAUSE = 2,       /* it explains consequences */
    CONSEQUENCE = 4, /* the member that it names may change at any time */
    LOCAL = 8,       /* without a member, it is about this one */
    WORSENS = 16     /* it is news again when it becomes critical */
};

/* A check that is not listed is its own subject, for each member. */
static const struct rule {
    const char *subject; /* NULL: the check's name */
    enum finding_check check;
    unsigned flags;
} rules[] = {
    {MACHINE, CHECK_OFFLINE, CAUSE | LOCAL},
    {MACHINE, CHECK_WAITING, CAUSE | LOCAL},
    {MACHINE, CHECK_NO_LEADER, CAUSE | LOCAL},
    {MACHINE, CHECK_MEMBER_DOWN, CAUSE},
    {MACHINE, CHECK_CATCHING_UP, CAUSE},
    {MACHINE, CHECK_PROGRAM_STOPPED, CAUSE},
    {MACHINE, CHECK_PROGRAM_PAUSED, CAUSE | LOCAL}, /* as a problem, it says that the data was replaced */
    {PROGRAM, CHECK_PROGRAM_NOT_RUNNING, CAUSE | OF_CLUSTER},
    {PROGRAM, CHECK_PROGRAM_CRASHING, CAUSE | OF_CLUSTER},
    {PROGRAM, CHECK_PROGRAM_FAILING, CAUSE | OF_CLUSTER},
    {PROGRAM, CHECK_PROGRAM_STARTING, CAUSE | OF_CLUSTER},
    {PROGRAM, CHECK_PROGRAM_RESTARTS, CAUSE | OF_CLUSTER},
    {ARCHIVE, CHECK_ARCHIVE_FAILING, CAUSE | OF_CLUSTER},
    {ARCHIVE, CHECK_ARCHIVE_STARTING, CAUSE | OF_CLUSTER},
    {ARCHIVE, CHECK_ARCHIVE_BEHIND, CAUSE | OF_CLUSTER},
    {"databases", CHECK_DATABASE_MISSING, CAUSE},
    {"databases", CHECK_DATABASE_BLOCKED, CAUSE},
    {"databases", CHECK_DATABASE_FAILED, CAUSE},
    {"databases", CHECK_MEMBER_INCOMPLETE, CAUSE},
    {"webhook", CHECK_WEBHOOK_FAILING, OF_CLUSTER},
    {"webhook", CHECK_WEBHOOK_BEHIND, OF_CLUSTER},
    {"feed", CHECK_FEED_FAILING, 0},
    {"feed", CHECK_FEED_BEHIND, 0},
    {NULL, CHECK_ARCHIVE_UNRESTORABLE, OF_CLUSTER},
    {NULL, CHECK_NO_STANDBY, CONSEQUENCE | OF_CLUSTER},
    {NULL, CHECK_CANNOT_TAKE_OVER, CONSEQUENCE},
    {NULL, CHECK_VOTERS, CONSEQUENCE | OF_CLUSTER},
    {NULL, CHECK_VOTERS_UNREACHABLE, CONSEQUENCE | OF_CLUSTER},
    {NULL, CHECK_VERSIONS, CONSEQUENCE | OF_CLUSTER},
    {NULL, CHECK_FEWER_VOTERS, CONSEQUENCE | OF_CLUSTER},
    {NULL, CHECK_FEWER_MACHINES, CONSEQUENCE | OF_CLUSTER},
    {NULL, CHECK_FEWER_ARCHIVES, CONSEQUENCE | OF_CLUSTER},
    {NULL, CHECK_NOT_AT_BOOT, CONSEQUENCE | OF_CLUSTER},
    {NULL, CHECK_DISK, LOCAL | WORSENS},
    {NULL, CHECK_CERTIFICATE, LOCAL | WORSENS},
    {NULL, CHECK_UNIT_CHANGED, LOCAL},
    {NULL, CHECK_OLD_COMMITS, LOCAL},
    {NULL, CHECK_PLAIN_DATABASE, LOCAL},
};

/* FNV-1a. The result travels between members, and so has to stay the same in every release. */
static uint32_t hash_of(const char *name, uint64_t member)
{
    uint32_t hash = 2166136261U;

    for (; *name != '\0'; name++) {
        hash = (hash ^ (unsigned char)*name) * 16777619U;
    }
    for (unsigned shift = 0; shift < 64; shift += 8) {
        hash = (hash ^ (uint8_t)(member >> shift)) * 16777619U;
    }
    return hash;
}

uint32_t subject_of_machine(uint64_t member)
{
    return hash_of(MACHINE, member);
}

uint32_t subject_of_program(void)
{
    return hash_of(PROGRAM, 0);
}

static bool is_check(const struct seen_finding *f, enum finding_check check)
{
    return strcmp(f->check, finding_check_name(check)) == 0;
}

bool finding_is_problem(const struct seen_finding *f)
{
    return f->level == FINDING_CRITICAL || (f->level == FINDING_WARNING && !is_check(f, CHECK_PROGRAM_PAUSED));
}

static struct rule rule_for(const struct seen_finding *f)
{
    for (size_t i = 0; i < sizeof rules / sizeof rules[0]; i++) {
        if (is_check(f, rules[i].check)) {
            return rules[i];
        }
    }
    return (struct rule){.subject = NULL};
}

static void note_problem(struct problems *p, struct problem seen, uint64_t now_ms)
{
    unsigned i = 0;

    while (i < p->n && p->list[i].key != seen.key) {
        i++;
    }
    if (i == SUBJECTS_MAX) {
        return;
    }

    /* One that the look before did not find begins again. */
    seen.first_ms = i < p->n && p->list[i].last_ms >= p->last_look_ms ? p->list[i].first_ms : now_ms;
    seen.last_ms = now_ms;
    p->list[i] = seen;
    p->n += i == p->n;
}

static void note_finding(struct problems *p, const struct seen_finding *f, uint64_t self, uint64_t now_ms)
{
    struct rule rule = rule_for(f);
    uint64_t member = f->member == 0 && (rule.flags & LOCAL) != 0 ? self : f->member;
    bool is_of_cluster = (rule.flags & OF_CLUSTER) != 0;
    struct problem seen = {.is_cause = (rule.flags & CAUSE) != 0, .is_consequence = (rule.flags & CONSEQUENCE) != 0};

    /* These name the member with the best remedy. The program's other problems age for each member, so that a rehearsal's starts do not
     * add up. */
    if ((seen.is_consequence && is_of_cluster) || is_check(f, CHECK_PROGRAM_NOT_RUNNING)) {
        member = 0;
    }
    seen.key = hash_of(f->check, member);
    seen.subject = hash_of(rule.subject != NULL ? rule.subject : f->check, is_of_cluster ? 0 : member);
    note_problem(p, seen, now_ms);
    if ((rule.flags & WORSENS) != 0 && f->level == FINDING_CRITICAL) {
        seen.key = seen.subject = hash_of("critical", seen.subject);
        note_problem(p, seen, now_ms);
    }
}

void problems_note(struct problems *p, const struct look *look, uint64_t self, bool has_other_cause, uint64_t now_ms)
{
    unsigned kept = 0;
    bool has_cause;

    for (unsigned i = 0; i < look->n; i++) {
        if (finding_is_problem(&look->list[i])) {
            note_finding(p, &look->list[i], self, now_ms);
        }
    }
    for (unsigned i = 0; i < p->n; i++) {
        if (now_ms - p->list[i].last_ms < LASTING_MS) {
            p->list[kept++] = p->list[i];
        }
    }
    p->n = kept;
    has_cause = has_other_cause || problems_have_cause(p);
    for (unsigned i = 0; has_cause && i < p->n; i++) {
        if (p->list[i].is_consequence) {
            p->list[i].first_ms = p->list[i].last_ms;
        }
    }
    p->first_look_ms = p->first_look_ms != 0 ? p->first_look_ms : now_ms;
    p->last_look_ms = now_ms;
}

bool problems_have_cause(const struct problems *p)
{
    for (unsigned i = 0; i < p->n; i++) {
        if (p->list[i].is_cause) {
            return true;
        }
    }
    return false;
}

bool problems_have_untold(const struct problems *p, const struct subjects *told)
{
    for (const struct problem *each = p->list; each < p->list + p->n; each++) {
        bool has_lasted = each->last_ms == p->last_look_ms && each->last_ms - each->first_ms >= LASTING_MS;

        if (has_lasted && !subjects_have(told, each->subject)) {
            return true;
        }
    }
    return false;
}

void problems_list(const struct problems *p, bool only_present, struct subjects *out)
{
    for (unsigned i = 0; i < p->n; i++) {
        if (!only_present || p->list[i].last_ms == p->last_look_ms) {
            subjects_add(out, p->list[i].subject);
        }
    }
}
