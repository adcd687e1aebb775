#include "tools/dust/doctor/findings/difference_findings.h"

#include "tools/dust/common/address_values.h"
#include "tools/dust/common/fingerprint_list.h"
#include "tools/dust/common/shell_word.h"
#include "tools/dust/doctor/findings/remedy.h"

#define NAMED_MAX 4U

/* A member's `dust run` for a lock. */
struct side {
    struct listed_member member;
    size_t row; /* in FACTS_STARTS */
    char list[FINGERPRINTS_SIZE];
};

/* What differs, for a sentence and for a command. */
struct names {
    char *text, *words;
    struct fingerprint named[NAMED_MAX];
    unsigned n;
};

static bool read_side(const struct exam *x, size_t row, struct side *out)
{
    out->member = exam_member(x, started_on(x, row));
    out->row = row;
    start_value(started(x, row, START_STATUS), FINGERPRINTS_VALUE, out->list, sizeof out->list);
    return out->member.is_current && is(started(x, row, START_KIND), START_LOCK) &&
           !is(started(x, row, START_STATE), START_STOPPED) && out->list[0] != '\0';
}

static size_t find_lock(const struct exam *x, const char *name, const char *state)
{
    for (size_t i = 0; text(x, FACTS_LOCKS, i, "name") != NULL; i++) {
        if (is(text(x, FACTS_LOCKS, i, "name"), name) && is(text(x, FACTS_LOCKS, i, "state"), state)) {
            return i;
        }
    }
    return NO_ROW;
}

static bool find_holder(const struct exam *x, const char *name, struct side *out)
{
    long long holder = number(x, FACTS_LOCKS, find_lock(x, name, "held"), "member");

    for (size_t i = 0; i < x->n_starts; i++) {
        if (started_on(x, i) == holder && is(started(x, i, START_NAME), name) && read_side(x, i, out)) {
            return true;
        }
    }
    return false;
}

/* ---- comparing ---- */

static const char *value_of(const struct side *side, enum fingerprint_kind kind)
{
    return fingerprint_find(side->list, &(struct fingerprint){.kind = kind, .name = ""});
}

static bool agree_on(const struct side *a, const struct side *b, enum fingerprint_kind kind)
{
    return fingerprint_is(value_of(a, kind), value_of(b, kind));
}

/* `is_expected` says whether the other side has to have the same line at all. */
static bool differs(const struct fingerprint *f, const struct side *other, bool is_expected)
{
    const char *value = fingerprint_find(other->list, f);

    if (fingerprint_is(f->value, FINGERPRINT_ANY) || fingerprint_is(value, FINGERPRINT_ANY)) {
        return false;
    }
    if (value == NULL) {
        return is_expected && value_of(other, FINGERPRINT_CUT) == NULL;
    }
    return !fingerprint_is(f->value, value);
}

static char *name_as_word(const struct fingerprint *f)
{
    char *name = say("%.*s", f->name_length, f->name), *word = name != NULL ? shell_word(name) : NULL;

    sqlite3_free(name);
    return word;
}

/* A file comes twice if the command line names it, and it is in the service's directory too. */
static void add_name(struct names *names, const struct fingerprint *f)
{
    for (unsigned i = 0; i < names->n && i < NAMED_MAX; i++) {
        if (fingerprint_has_name_of(f, &names->named[i])) {
            return;
        }
    }
    if (names->n < NAMED_MAX) {
        names->named[names->n] = *f;
        names->text = say("%z%s%.*s", names->text, names->n > 0 ? ", " : "", f->name_length, f->name);
        names->words = say("%z %z", names->words, name_as_word(f));
    } else if (names->n == NAMED_MAX) {
        names->text = say("%z and more", names->text);
    }
    names->n++;
}

static bool is_inside(const struct fingerprint *f, const struct fingerprint *directory)
{
    return f->kind == FINGERPRINT_DETAIL && f->name_length > directory->name_length &&
           memcmp(f->name, directory->name, (size_t)directory->name_length) == 0;
}

/* Names the files that both machines have in a directory, and that differ. If it knows of none, it names the directory. */
static void add_file(struct names *names, const struct fingerprint *file, const struct side *a, const struct side *b)
{
    const char *list = a->list;
    bool knows_one = false;

    for (struct fingerprint f; fingerprint_next(&list, &f);) {
        if (is_inside(&f, file) && differs(&f, b, false)) {
            add_name(names, &f);
            knows_one = true;
        }
    }
    if (!knows_one) {
        add_name(names, file);
    }
}

/* ---- the findings ---- */

static char *place_of(const struct side *side)
{
    return say("member %lld at %s", side->member.id, side->member.address);
}

static bool read_line(const struct side *side, enum fingerprint_kind kind, struct fingerprint *out)
{
    for (const char *list = side->list; fingerprint_next(&list, out);) {
        if (out->kind == kind) {
            return true;
        }
    }
    return false;
}

static void check_program_exists(struct exam *x, const struct side *side)
{
    struct fingerprint program;

    if (read_line(side, FINGERPRINT_PROGRAM, &program) && fingerprint_is(program.value, FINGERPRINT_MISSING)) {
        findings_add(
            x->out, (struct finding){FINDING_WARNING, CHECK_PROGRAM_MISSING, side->member.id,
                        say("The program %.*s is missing on %z, or cannot be executed", program.name_length,
                            program.name, place_of(side)),
                        say("The application cannot start there. Install it again. To look at it, on that machine:"),
                        say("ls -lL %z", name_as_word(&program))});
    }
}

/* Programs for two architectures differ although they are the same version. */
static void compare_programs(struct exam *x, const struct side *waiting, const struct side *holder)
{
    struct fingerprint program;

    if (!read_line(waiting, FINGERPRINT_PROGRAM, &program) || !agree_on(waiting, holder, FINGERPRINT_ARCHITECTURE) ||
        fingerprint_is(program.value, FINGERPRINT_MISSING) ||
        fingerprint_is(value_of(holder, FINGERPRINT_PROGRAM), FINGERPRINT_MISSING) ||
        !differs(&program, holder, false)) {
        return;
    }
    findings_add(x->out,
        (struct finding){FINDING_WARNING, CHECK_PROGRAM_DIFFERS, waiting->member.id,
            say("The program %.*s on %z differs from the one on %z, which runs the application", program.name_length,
                program.name, place_of(waiting), place_of(holder)),
            say("A failover would run another version on the same data. Install the same one on all machines. If the "
                "difference is meant, name the file with --may-differ. To compare, on both machines:"),
            say("sha256sum %z", name_as_word(&program))});
}

static void compare_files(struct exam *x, const struct side *waiting, const struct side *holder)
{
    bool is_expected = agree_on(waiting, holder, FINGERPRINT_COMMAND);
    const char *list = holder->list;
    struct names names = {.n = 0};

    for (struct fingerprint f; fingerprint_next(&list, &f);) {
        if (f.kind == FINGERPRINT_FILE && differs(&f, waiting, is_expected)) {
            add_file(&names, &f, holder, waiting);
        }
    }
    if (names.n != 0) {
        findings_add(x->out,
            (struct finding){FINDING_WARNING, CHECK_SETTINGS_DIFFER, waiting->member.id,
                say("The settings on %z differ from those on %z, which runs the application, in %z", place_of(waiting),
                    place_of(holder), names.text),
                say("A failover would change the application's settings. Copy the right ones to all machines. If the "
                    "difference is meant, name the file with --may-differ. To compare, on both machines:"),
                say("sudo find -L%z -type f -exec sha256sum {} +", names.words)});
    }
}

/* A waiting `dust run` keeps the variables of its start, even after their file has been corrected. */
static void compare_variables(struct exam *x, const struct side *waiting, const struct side *holder)
{
    bool is_system_unit = started(x, waiting->row, START_UNIT)[0] != '\0';
    const char *list = holder->list;
    struct names names = {.n = 0};
    struct fingerprint unit;

    if (!read_line(holder, FINGERPRINT_UNIT, &unit) || !read_line(waiting, FINGERPRINT_UNIT, &unit)) {
        return;
    }
    for (struct fingerprint f; fingerprint_next(&list, &f);) {
        if (f.kind == FINGERPRINT_VARIABLE && differs(&f, waiting, true)) {
            add_name(&names, &f);
        }
    }
    list = waiting->list;
    for (struct fingerprint f; fingerprint_next(&list, &f);) {
        if (f.kind == FINGERPRINT_VARIABLE && fingerprint_find(holder->list, &f) == NULL && differs(&f, holder, true)) {
            add_name(&names, &f);
        }
    }
    sqlite3_free(names.words);
    if (names.n == 0) {
        return;
    }
    findings_add(x->out,
        (struct finding){FINDING_WARNING, CHECK_VARIABLES_DIFFER, waiting->member.id,
            say("The service on %z was started with other values than on %z, which runs the application: %z",
                place_of(waiting), place_of(holder), names.text),
            say("If the difference is meant, give that name to --may-differ. Otherwise give all machines the "
                "same. "
                "A service reads them only when it starts, so then run this on each machine that has the old ones:"),
            say("%s restart %z", is_system_unit ? "sudo systemctl" : "systemctl --user", name_as_word(&unit))});
}

static void compare_addresses(struct exam *x, const struct side *waiting, const struct side *holder)
{
    const char *own = PUBLISHED(x, waiting->row, ADDRESSES_VALUE), *model = PUBLISHED(x, holder->row, ADDRESSES_VALUE);

    if (!is(own, model)) {
        findings_add(x->out,
            (struct finding){FINDING_WARNING, CHECK_ADDRESS_DIFFERS, waiting->member.id,
                say("The flag --address is %s on %z, but %s on %z, which runs the application",
                    own[0] != '\0' ? own : "missing", place_of(waiting), model[0] != '\0' ? model : "missing",
                    place_of(holder)),
                say("Clients would not find the application after a failover. Give all machines the same. To see each "
                    "member's:"),
                say("dust sql \"SELECT member, status ->> '" ADDRESSES_VALUE
                    "' FROM dust_starts WHERE kind = 'lock'\" %s",
                    x->db)});
    }
}

static void check_address(struct exam *x, const struct side *side)
{
    const char *lock = started(x, side->row, START_NAME), *address = PUBLISHED(x, side->row, LACKING_ADDRESS_VALUE);
    bool is_holder = number(x, FACTS_LOCKS, find_lock(x, lock, "held"), "member") == side->member.id;
    struct finding f = {.level = is_holder ? FINDING_CRITICAL : FINDING_WARNING,
        .check = CHECK_ADDRESS_MISSING,
        .member = side->member.id};

    if (address[0] == '\0') {
        return;
    }
    f.problem = is_holder ? say("The application runs on %z, but that lacks the address %s", place_of(side), address)
                          : say("After a failover, %z could not get the address %s", place_of(side), address);
    f.advice =
        say("`dust address` does not run there, or the machine is not in that network. Its log has the cause. To "
            "start it, on that machine:");
    if (started(x, side->row, START_UNIT)[0] != '\0') {
        f.command = say("sudo dust setup %z --yes", shell_word(started(x, side->row, START_UNIT)));
    } else {
        f.command = say("sudo dust address %z --address %z", remedy_path(x, side->member.id), shell_word(address));
    }
    findings_add(x->out, f);
}

void differences_check(struct exam *x)
{
    struct side side, holder;

    for (size_t i = 0; i < x->n_starts; i++) {
        const char *lock = started(x, i, START_NAME);

        /* In a pause the operator is upgrading the machines, so nothing is expected of them. */
        if (!read_side(x, i, &side) || find_lock(x, lock, "paused") != NO_ROW) {
            continue;
        }
        check_program_exists(x, &side);
        check_address(x, &side);
        if (find_holder(x, lock, &holder) && holder.row != i && agree_on(&side, &holder, FINGERPRINT_KEY)) {
            compare_programs(x, &side, &holder);
            compare_files(x, &side, &holder);
            compare_variables(x, &side, &holder);
            compare_addresses(x, &side, &holder);
        }
    }
}
