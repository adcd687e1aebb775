/* `dust changes`. It reads the files of a running feed, and never starts a member. */
#include <inttypes.h>
#include <poll.h>
#include <stdio.h>
#include <unistd.h>

#include "tools/dust/archive/upload/source.h"
#include "tools/dust/changes/feed/filter_check.h"
#include "tools/dust/changes/subcommands.h"
#include "tools/dust/cli/archive_library.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/common/first_database.h"
#include "tools/dust/common/member_path.h"
#include "vfs/util/clock.h"

#define NO_FEED_MS 3000u /* for a feed that does not run, unless --timeout is given */
#define LOOK_MS 100u
#define FLUSH_SIZE ((size_t)64 << 10)

struct printer {
    const struct request *request;
    struct archiver_options member;
    struct feed_query query;
    struct feed_cursor after;
    struct feed_reader *reader;
    uint64_t end;      /* without --follow: the index up to which it prints */
    uint64_t since_ms; /* when it last got on */
    bool has_warned, has_unknown_name;
    size_t unflushed;
};

static int complain_of(const struct err *e)
{
    bool may_pass = e->code == DUST_NOTFOUND || e->code == DUST_AGAIN || e->code == DUST_NOLEADER;

    fflush(stdout);
    return complain(may_pass ? EXIT_BUSY : EXIT_FAILED, "%s", e->text);
}

/* Has it waited long enough for what `e` says? With --follow it gives up only on a feed that does not run. */
static bool gives_up(struct printer *p, const struct err *e)
{
    const struct request *r = p->request;
    uint64_t waited_ms = clock_ms() - p->since_ms;

    if (e->code == DUST_NOTFOUND || !r->follow) {
        return waited_ms >= (r->timeout_given || e->code == DUST_AGAIN ? (uint64_t)r->timeout_ms : NO_FEED_MS);
    }
    if (waited_ms >= NO_FEED_MS && !p->has_warned) {
        p->has_warned = true;
        log_notice("waiting: %s", e->text);
    }
    return false;
}

static int open_reader(struct printer *p, struct err *e)
{
    int rv;

    p->since_ms = clock_ms();
    rv = feed_reader_open(&p->query, &p->reader, e);
    while ((rv == DUST_NOTFOUND || rv == DUST_AGAIN) && !gives_up(p, e)) {
        poll(NULL, 0, LOOK_MS);

        /* By now the feed's end may lie after commits that were made during the wait. */
        rv = p->query.after == NULL ? feed_reader_open_at_start(&p->query, &p->reader, e)
                                    : feed_reader_open(&p->query, &p->reader, e);
    }
    return rv;
}

/* Sets the index up to which the events are printed: the member's head, or the cursor if that is further. */
static int find_end(struct printer *p, struct err *e)
{
    struct node_version head;
    sqlite3 *db;
    int rv = source_open(&p->member, &db, e);

    if (rv == DUST_OK) {
        rv = p->member.api->head(db, &head, e);
    }
    sqlite3_close(db);
    p->end = rv == DUST_OK && head.index > p->after.index ? head.index : p->after.index;
    return rv;
}

/* True if this result of feed_reader_next means "no event for now". */
static bool is_drained(int rv)
{
    return rv == DUST_AGAIN || rv == DUST_NOTFOUND || rv == DUST_NOLEADER;
}

/* Sets the error for a running feed that has only reached `index`. */
static int explain_lag(const struct printer *p, uint64_t index, struct err *e)
{
    if (index < p->after.index) {
        return err_set(e, DUST_NOLEADER,
            "this member has not reached the cursor's index, %" PRIu64 ". Check the cursor, and `dust status`",
            p->after.index);
    }
    return err_set(e, DUST_AGAIN, "the change feed is behind its member. Try again, or give a longer --timeout");
}

/* Waits until the feed reaches `p->end`. The timeout restarts whenever the feed makes progress. */
static int await_end(struct printer *p, bool waits_if_stopped, struct err *e)
{
    const struct feed_cursor end = {.index = p->end};
    struct feed_query query = p->query;
    struct feed_reader *probe;
    uint64_t index = 0;
    int rv;

    /* A second reader follows the feed's progress, so that the printing one keeps its position. */
    query.after = &end;
    p->since_ms = clock_ms();
    rv = feed_reader_open(&query, &probe, e);
    while (rv == DUST_OK) {
        struct feed_piece piece;

        rv = feed_reader_next(probe, &piece, e);
        if (!is_drained(rv)) {
            break;
        }
        if (feed_reader_index(probe) > index) {
            index = feed_reader_index(probe);
            p->since_ms = clock_ms();
        }
        if (index >= p->end) {
            rv = DUST_OK;
            break;
        }

        /* DUST_AGAIN means that the feed runs, but is behind. Any other result here means that it cannot go on now. */
        if (rv == DUST_AGAIN) {
            rv = explain_lag(p, index, e);
        } else if (!waits_if_stopped) {
            break;
        }
        if (!gives_up(p, e)) {
            feed_reader_wait(probe, LOOK_MS);
            rv = DUST_OK;
        }
    }
    feed_reader_close(probe);
    return rv == DUST_STALE ? DUST_OK : rv; /* the feed is past the end */
}

/* A feed that catches up removes its oldest events many at a time, also those that the reader has not reached. So the reader
 * starts again once the feed has come as far as the end. Whatever stops this wait is reported while printing. */
static int reopen_at_oldest(struct printer *p, struct err *e)
{
    await_end(p, false, e);
    feed_reader_close(p->reader);
    return open_reader(p, e);
}

/* Prints one piece of an event. Output is flushed between events, so that a signal does not cut a line short. Returns
 * true at the end. */
static bool print_piece(struct printer *p, const struct feed_piece *piece)
{
    fwrite(piece->text, 1, piece->len, stdout);
    p->unflushed += piece->len;
    if (!piece->is_last) {
        return false;
    }
    putchar('\n');
    if (p->unflushed >= FLUSH_SIZE) {
        p->unflushed = 0;
        fflush(stdout);
    }
    return ferror(stdout) || (piece->cursor.index >= p->end && piece->cursor.part == 0);
}

static bool is_output_closed(void)
{
    struct pollfd out = {.fd = STDOUT_FILENO};

    return fflush(stdout) != 0 || (poll(&out, 1, 0) == 1 && (out.revents & POLLERR) != 0);
}

/* Waits a moment when there is nothing to print. Returns DUST_AGAIN to go on, DUST_OK at the end, or DUST_CLOSED if it
 * gives up. */
static int await_more(struct printer *p, int reason, struct err *e)
{
    uint64_t index = feed_reader_index(p->reader);

    p->unflushed = 0;
    if (is_output_closed() || index >= p->end) {
        return DUST_OK;
    }
    if (reason == DUST_AGAIN && (index < p->after.index || !p->request->follow)) {
        explain_lag(p, index, e);
    } else if (reason == DUST_AGAIN) {
        /* With --follow, a feed that has no news is not late, so the timeout begins again. */
        p->since_ms = clock_ms();
        p->has_warned = false;
        err_set(e, reason, "nothing has changed");
    }
    if (gives_up(p, e)) {
        return DUST_CLOSED;
    }
    feed_reader_wait(p->reader, LOOK_MS);
    return DUST_AGAIN;
}

/* Prints events until the end is reached, the output is closed, or the feed fails. */
static int print_events(struct printer *p, struct err *e)
{
    int rv = DUST_AGAIN;

    p->since_ms = clock_ms();
    while (rv == DUST_AGAIN) {
        struct feed_piece piece;

        rv = feed_reader_next(p->reader, &piece, e);
        if (rv == DUST_OK) {
            p->since_ms = clock_ms();
            rv = print_piece(p, &piece) ? DUST_OK : DUST_AGAIN;
        } else if (is_drained(rv)) {
            rv = await_more(p, rv, e);
        }
    }
    return rv;
}

/* Limits the query to the database that the argument names. A directory stands for all databases of its member. */
static int choose_database(struct printer *p, const char *argument, struct err *e)
{
    static char real[REAL_PATH_SIZE];
    static struct root root;
    int rv;

    if (names_directory(argument) || strcmp(real_path(argument, real), p->query.path) == 0) {
        p->query.database = names_directory(argument) ? NULL : "";
        return DUST_OK;
    }
    rv = p->member.api->load_root(p->query.path, &root, e);
    p->query.database = rv == DUST_OK ? root_name_of(&root, real) : NULL;
    return rv == DUST_OK && p->query.database == NULL
               ? err_set(e, DUST_MISUSE, "%s is not a database of its member", argument)
               : rv;
}

/* Finds the first database of the argument's member. A database of a directory need not exist: it may have been
 * dropped, or be created later. */
static bool find_member(const char *argument, char *first)
{
    return is_member(first_database_named(argument, first)) ||
           (!names_directory(argument) && access(argument, F_OK) != 0 && directory_member_above(argument, first));
}

/* With --follow, the table or the database may be about to be created. */
static void report_unknown_name(void *user, const char *text)
{
    struct printer *p = user;

    if (p->request->follow) {
        log_warning("%s", text);
    } else {
        complain(EXIT_FAILED, "%s", text);
        p->has_unknown_name = true;
    }
}

static void note_absent_name(void *user, const char *text)
{
    bool *has_absent_name = user;

    (void)text;
    *has_absent_name = true;
}

/* Reports the tables and databases of the query that do not exist. A name that was dropped or renamed is only in the
 * events, and the feed may be behind the databases. So a name is refused only after all events up to the end have been
 * searched. */
static int check_names(struct printer *p, struct err *e)
{
    bool has_absent_name = false;
    int rv;

    if (p->request->follow) {
        filter_check(&p->query, FILTER_SEARCH_BRIEF_MS, report_unknown_name, p);
        return DUST_OK;
    }
    filter_check(&p->query, FILTER_SEARCH_NONE, note_absent_name, &has_absent_name);
    if (!has_absent_name) {
        return DUST_OK;
    }
    rv = await_end(p, true, e);
    if (rv == DUST_OK) {
        filter_check(&p->query, FILTER_SEARCH_ALL, report_unknown_name, p);
    }
    return rv;
}

/* Runs `dust changes`: prints the feed's events up to the member's head or, with --follow, as they come. */
int run_changes(struct request *r)
{
    static char first[REAL_PATH_SIZE], buffer[1 << 20];
    struct printer p = {
        r, {.path = first}, {first, FORM_OWN, NULL, r->tables.items, r->tables.n, NULL}, .end = UINT64_MAX};
    struct err e;
    int rv;

    if (r->after != NULL && feed_cursor_parse(r->after, &p.after, &e) != DUST_OK) {
        return complain(EXIT_USAGE, "--after: %s", e.text);
    }
    if (!find_member(r->args[0], first)) {
        return complain(EXIT_NO_MEMBER,
            "%s is not a member of a cluster. Make it one with `dust serve --bind HOST:PORT --changes`", r->args[0]);
    }
    rv = archive_library_api(&p.member.api);
    if (rv != EXIT_OK) {
        return rv;
    }
    setvbuf(stdout, buffer, _IOFBF, sizeof buffer);

    /* --follow without --after begins at the present. Otherwise an empty cursor stands for the oldest event. */
    p.query.after = r->after != NULL || !r->follow ? &p.after : NULL;
    rv = choose_database(&p, r->args[0], &e);
    if (rv == DUST_OK) {
        rv = open_reader(&p, &e);
    }
    if (rv == DUST_OK && !r->follow) {
        rv = find_end(&p, &e);
    }
    if (rv == DUST_OK) {
        rv = check_names(&p, &e);
    }
    if (p.has_unknown_name) {
        feed_reader_close(p.reader);
        return EXIT_FAILED;
    }

    /* A feed that is still catching up may remove its oldest events before they are printed. */
    if (rv == DUST_OK && !r->follow && p.after.index == 0 && feed_reader_index(p.reader) < p.end) {
        rv = reopen_at_oldest(&p, &e);
    }
    if (rv == DUST_OK) {
        rv = print_events(&p, &e);
    }
    feed_reader_close(p.reader);
    return rv == DUST_OK ? EXIT_OK : complain_of(&e);
}
