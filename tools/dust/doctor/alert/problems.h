/* problems - follows the doctor's findings over time, and groups them by subject. Pure functions.
 *
 * A problem is one check about one member, whatever its text. It has lasted once every look for LASTING_MS has found it, and it
 * stays active until none has for as long.
 *
 * The operator is told once of each subject: a machine, the program, the archive, a member's databases, or else a check about a
 * member. A consequence, such as a missing standby, does not age while a machine, the program or the archive has a problem. */
#ifndef DUST_TOOLS_ALERT_PROBLEMS_H
#define DUST_TOOLS_ALERT_PROBLEMS_H

#include "tools/dust/doctor/alert/notice.h"
#include "tools/dust/doctor/findings/finding_list.h"

#define LASTING_MS 30000U
#define FINDING_TEXT_SIZE 400

/* The check goes by its name, because a newer release may have made the look. */
struct seen_finding {
    enum finding_level level;
    char check[40];
    uint64_t member;
    char text[FINDING_TEXT_SIZE];
};

struct look {
    unsigned n;
    struct seen_finding list[SUBJECTS_MAX]; /* the worst first */
};

struct problem {
    uint32_t key, subject;
    bool is_cause, is_consequence;
    uint64_t first_ms, last_ms;
};

/* It begins as zeros. */
struct problems {
    uint64_t first_look_ms, last_look_ms; /* 0: there has been none */
    unsigned n;
    struct problem list[SUBJECTS_MAX];
};

uint32_t subject_of_machine(uint64_t member);
uint32_t subject_of_program(void);

/* Is it a warning or worse, and not the operator's own wish? */
bool finding_is_problem(const struct seen_finding *f);

/* `self` is this member. With `has_other_cause`, another watcher has a problem that explains consequences. */
void problems_note(struct problems *p, const struct look *look, uint64_t self, bool has_other_cause, uint64_t now_ms);

bool problems_have_cause(const struct problems *p);
bool problems_have_untold(const struct problems *p, const struct subjects *told);

/* Adds the subjects of the active problems, or only of those that the last look has found. */
void problems_list(const struct problems *p, bool only_present, struct subjects *out);

#endif
