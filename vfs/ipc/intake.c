/* Transactions that attached processes have sealed: taken in, staged on the head, and handed to the replicator.
 *
 *   COMMIT, PARTs ──all there──▶ staged ──outcome──▶ DONE
 *        again:  └▶ looking (crew) ──took effect, or never can──▶ DONE
 *                        └──not yet──▶ staged, or parked until its parent is here
 *                                        └──time is up──▶ looking, for the last time ──not yet──▶ DONE: unknown
 *
 * What is sent again may be in the log, or on its way there, by what it was sent to before. So it is refused only when
 * another transaction has been agreed on in its place; whatever else stands in the way, its outcome is unknown.
 *
 * The writer's slot is made to hold the staged version before anybody can publish it, so that the writer stands on it
 * when it is told. One in another process may have given up by then, as when this one stood still, and its slot may hold
 * what somebody else reads: so it is filled only as long as it is offered for this transaction. */
#include "vfs/ipc/intake.h"

#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "vfs/db/assembly.h"
#include "vfs/ipc/service_impl.h"
#include "vfs/ipc/takeover.h"
#include "vfs/store/lock_info.h"
#include "vfs/store/lock_tokens.h"
#include "vfs/util/clock.h"
#include "vfs/util/wait_scope.h"

#define PARK_MS 5000u
#define LOOK_MS 10000u       /* for everything committed to be applied */
#define ASK_MS 20u           /* between two tries to have the crew look */
#define PARTS_MAX (1u << 20)
#define OTHER_TEXT "the transaction was aborted because another one was committed first: roll back and retry"
#define LOST_TEXT "the transaction was sent to a host process that has since exited, and it could not be resent: %.300s"

static void done(struct guest *g, uint32_t number, int code, const char *text, const struct link_done *staged)
{
    uint8_t body[64 + ERR_TEXT_MAX];
    struct pack k = {.p = body, .room = sizeof body};

    text = text != NULL ? text : code != DUST_OK ? err_text(code) : "";
    pack_uint(&k, (uint64_t)code, 4);
    pack_uint(&k, staged != NULL ? staged->seq : 0, 8);
    pack_uint(&k, staged != NULL ? staged->n_pages : 0, 4);
    pack_uint(&k, staged != NULL ? staged->after : 0, 8);
    pack_bytes(&k, text, strnlen(text, ERR_TEXT_MAX));
    guest_send(g, LINK_DONE, number, body, k.n);
}

/* The outcome is known. On the replicator's thread. */
static void told_of_outcome(struct commit *c, void *arg)
{
    struct guest *g = arg;
    struct link_done staged;
    uint32_t number;

    pthread_mutex_lock(&g->mutex);
    g->commit = NULL;
    staged = g->staged;
    number = g->commit_number;
    pthread_mutex_unlock(&g->mutex);
    done(g, number, c->err.code, c->err.code != DUST_OK ? c->err.text : NULL, &staged);
    commit_unref(c);
    guest_unref(g);
}

/* ---- staging ---- */

/* Its parts into frames of the store, on top of the head, which has to be its parent. `slot`: for reading that. `s`: the
 * service whose thread this is, or NULL. */
static int assemble(
    struct database *db, struct service *s, uint32_t slot, struct sealed *sealed, struct assembly *a, struct err *e)
{
    struct vid head;
    struct snap snap;
    int rv = DUST_OK;

    store_pin_head(db->store, slot, &snap);
    if (!store_id_of(db->store, snap.seq, &head) || !vid_equal(&head, &sealed->parent)) {
        store_unpin(db->store, &snap);
        return err_set(e, DUST_STALE, "the database has changed since this transaction read it: roll back and retry");
    }
    sealed->n_pages = 0;
    for (uint32_t i = 0; rv == DUST_OK && i < sealed->n_parts; i++) {
        struct entry entry;

        if (i != 0) {
            store_at_work(db->store);
            lock_info_note_work(db->store);
            service_answer_calls(s);
        }
        rv = entry_decode(sealed->parts[i].data, sealed->parts[i].len, &entry, e);
        if (rv == DUST_OK && (!vid_equal(&entry.id, &sealed->id) || !vid_equal(&entry.parent, &sealed->parent) ||
                                 entry.origin != db->origin || entry.page_size != db->page_size || entry.part != i ||
                                 entry.last != (i + 1 == sealed->n_parts))) {
            rv = err_set(e, DUST_MISUSE, "the transaction from the client process does not match its commit request");
        }
        if (rv == DUST_OK && i == 0) {
            sealed->origin_seq = entry.origin_seq;
            if (entry.locks_len != 0) {
                lock_tokens_expect_change(db->store, snap.seq);
            }
            rv = assembly_begin(a, db, &snap, &entry, e);
        }
        if (rv == DUST_OK) {
            sealed->n_pages += entry.n_records;
            rv = assembly_add(a, &entry, e);
        }
    }
    if (!a->begun) {
        store_unpin(db->store, &snap);
    }
    return rv;
}

/* One at a time for a slot. On success *v is staged, and `sealed` is to be submitted once the writer's slot holds *v. */
static int stage(struct database *db, struct service *s, uint32_t slot, struct sealed *sealed, struct commit *commit,
    struct version *v, struct err *e)
{
    struct assembly a = {.begun = false};
    int rv = assemble(db, s, slot, sealed, &a, e);

    rv = rv == DUST_OK ? assembly_stage(&a, &sealed->id, &sealed->parent, commit, v, e) : rv;
    assembly_drop(&a);
    txn_deinit(&a.txn);
    return rv;
}

/* ---- in this process ---- */

static struct sealed *copy_of(const struct sealed *from, const char *dir, struct err *e)
{
    struct sealed *s = malloc(sizeof *s + from->n_parts * sizeof *s->parts);

    if (s == NULL) {
        err_set(e, DUST_NOMEM, "out of memory");
        return NULL;
    }
    *s = *from;
    s->parts = (struct entry_part *)(s + 1);
    s->n_parts = 0;
    s->bytes = 0;
    s->scratch = (struct scratch){0};
    for (uint32_t i = 0; i < from->n_parts; i++) {
        if (sealed_add_copy(s, dir, from->parts[i].data, from->parts[i].len, e) != DUST_OK) {
            sealed_free(s);
            return NULL;
        }
    }
    return s;
}

/* If it does not come in time, the stage says so. */
static void wait_for_parent(struct database *db, const struct vid *parent, uint64_t until_ms)
{
    struct timespec ms5 = {.tv_nsec = 5000000};
    struct head_info head;

    for (store_head(db->store, &head); !vid_equal(&head.id, parent); store_head(db->store, &head)) {
        if (wait_is_over(until_ms)) {
            return;
        }
        nanosleep(&ms5, NULL); /* another process has it, and sends it */
    }
}

static int commit_here(struct database *db, struct sealed *sealed, uint32_t reader, uint32_t writer, struct snap *snap,
    uint64_t *after, uint64_t until_ms, bool *staged, struct err *e)
{
    struct commit *commit = commit_new(db->rep.room);
    bool is_large = sealed->n_parts > 1;
    struct version v;
    uint64_t now;
    int rv;

    if (commit == NULL) {
        sealed_free(sealed);
        return err_set(e, DUST_NOMEM, "out of memory");
    }
    rv = stage(db, NULL, reader, sealed, commit, &v, e);
    if (rv != DUST_OK) {
        sealed_free(sealed);
        commit_unref(commit);
        commit_unref(commit);
        return rv;
    }
    store_pin_staged(db->store, writer, snap, &v);
    store_set_hosts_own(db->store, v.seq);
    *after = v.after;
    *staged = true;
    db->rep.submit(db->rep.ctx, sealed, &v, commit);
    now = clock_ms();
    if (is_large) { /* taking over and staging it may have used up the time, and that was progress */
        until_ms = now + db->options.timeout_ms;
    }
    rv = commit_wait_agreed(commit, db->store, now < until_ms ? (uint32_t)(until_ms - now) : 0, e);
    metrics_add(&db->metrics, METRIC_COMMITS_UNKNOWN, rv == COMMIT_PENDING);
    commit_unref(commit);
    if (rv != DUST_OK) {
        store_unpin(db->store, snap);
    }
    return rv;
}

/* *staged: from then on the answer is its outcome; an error before that is of this process alone. */
static int stage_here(struct database *db, const struct sealed *sealed, uint32_t slot, struct snap *snap, uint64_t *after,
    uint64_t until_ms, bool *staged, struct err *e)
{
    struct sealed *copy;
    uint32_t reader;
    int rv = store_slot_take(db->store, &reader, e);

    if (rv != DUST_OK) {
        return rv;
    }
    copy = copy_of(sealed, db->dir, e);
    rv = copy != NULL ? commit_here(db, copy, reader, slot, snap, after, until_ms, staged, e) : e->code;
    store_slot_give(db->store, reader);
    return rv;
}

/* A process that has just taken over must apply its log first. Each applied entry extends *until_ms. */
static int await_effect(
    struct database *db, const struct sealed *sealed, uint64_t *until_ms, enum effect *effect, struct err *e)
{
    for (;;) {
        uint64_t now = clock_ms(), later;
        int rv = db->rep.took_effect(
            db->rep.ctx, &sealed->id, &sealed->parent, now < *until_ms ? (uint32_t)(*until_ms - now) : 1, effect, e);

        later = store_patience(db->store, 0, db->options.timeout_ms);
        if (later <= *until_ms || wait_cancelled() != DUST_OK) {
            return rv;
        }
        *until_ms = later;
        if (rv != DUST_BUSY && rv != DUST_NOLEADER) {
            return rv;
        }
    }
}

/* It may have been sent before. True: the answer is known, and is *rv. */
static bool known(struct database *db, const struct sealed *sealed, uint32_t slot, struct snap *snap, uint64_t *until_ms,
    int *rv, struct err *e)
{
    enum effect effect = EFFECT_NONE;

    *rv = await_effect(db, sealed, until_ms, &effect, e);
    if (*rv != DUST_OK) {
        *rv = err_set(e, DUST_UNKNOWN, "could not determine whether the transaction was committed");
        return true;
    }
    if (effect == EFFECT_TAKEN) {
        store_pin(db->store, slot, snap);
    } else if (effect == EFFECT_NEVER) {
        *rv = err_set(e, DUST_VOID, OTHER_TEXT);
    }
    return effect != EFFECT_NONE;
}

static int take_here(struct database *db, const struct sealed *sealed, bool again, bool kept, uint32_t slot,
    struct snap *snap, uint64_t *after, uint64_t until_ms, struct err *e)
{
    bool staged = false;
    struct err why;
    int rv;

    if (again && known(db, sealed, slot, snap, &until_ms, &rv, e)) {
        return rv;
    }
    if (again || kept) {
        wait_for_parent(db, &sealed->parent, until_ms < clock_ms() + PARK_MS ? until_ms : clock_ms() + PARK_MS);
    }
    rv = stage_here(db, sealed, slot, snap, after, until_ms, &staged, e);
    if (staged && again && rv == DUST_CLOSED) {
        return err_set(e, DUST_UNKNOWN,
            "this member was stopped, and the previous host process had already sent the transaction");
    }
    if (staged || !again) {
        return rv;
    }
    why = *e;
    return known(db, sealed, slot, snap, &until_ms, &rv, e) ? rv : err_set(e, DUST_UNKNOWN, LOST_TEXT, why.text);
}

int intake_here(struct database *db, const struct sealed *sealed, bool again, bool kept, uint32_t slot, struct snap *snap,
    uint64_t *after, uint64_t until_ms, struct err *e)
{
    int rv;

    atomic_fetch_add(&db->taking_in, 1);
    rv = take_here(db, sealed, again, kept, slot, snap, after, until_ms, e);
    atomic_fetch_sub(&db->taking_in, 1);
    return rv;
}

/* ---- for guests ---- */

/* The turn that was kept for it since the host before has served its purpose. */
static void turn_used(struct guest *g)
{
    if (g->intake.c.turn) {
        takeover_end_reservation(g->s->db, g->owner_before);
    }
}

/* On success the sealed transaction is on its way, and the outcome will be told. */
static int stage_for(struct guest *g, struct err *e)
{
    struct service *s = g->s;
    struct intake *in = &g->intake;
    struct commit *commit = commit_new(s->db->rep.room);
    struct sealed *sealed = in->sealed;
    struct version v;
    int rv;

    if (commit == NULL) {
        return err_set(e, DUST_NOMEM, "out of memory");
    }
    commit->told = told_of_outcome;
    commit->told_arg = g;
    rv = stage(s->db, s, s->slot, sealed, commit, &v, e);
    if (rv != DUST_OK) {
        commit_unref(commit);
        commit_unref(commit);
        return rv;
    }
    store_pin_offered(s->db->store, in->c.slot, in->c.offer, v.seq);
    guest_ref(g);
    in->sealed = NULL;
    in->under_way = false;
    pthread_mutex_lock(&g->mutex);
    g->commit = commit;
    g->staged = (struct link_done){.seq = v.seq, .n_pages = v.n_pages, .after = v.after};
    pthread_mutex_unlock(&g->mutex);
    s->db->rep.submit(s->db->rep.ctx, sealed, &v, commit);
    guest_drop_turn(g);
    turn_used(g);
    return DUST_OK;
}

/* Nothing more is done about it here. */
static void refuse(struct guest *g, const struct err *e)
{
    guest_drop_turn(g);
    turn_used(g);
    done(g, g->commit_number, e->code, e->text, NULL);
    intake_drop(g);
}

static void search(struct guest *g);

static void stage_or_refuse(struct guest *g)
{
    struct err e, why;

    if (stage_for(g, &e) == DUST_OK) {
        return;
    }
    if (g->intake.c.again && e.code == DUST_STALE && !g->intake.last_look) { /* another one came first just now */
        g->intake.last_look = true;
        search(g);
        return;
    }
    if (g->intake.c.again) {
        why = e;
        err_set(&e, DUST_UNKNOWN, LOST_TEXT, why.text);
    }
    refuse(g, &e);
}

/* ---- again ---- */

struct search {
    struct crew_job job; /* first */
    struct guest *g;
    struct vid id, parent;
};

/* It has taken effect: the writer stands on the newest agreed version, which is that one or a later one. */
static void found(struct guest *g)
{
    struct link_done staged = {0};
    struct snap snap;

    store_pin(g->s->db->store, g->s->slot, &snap);
    store_pin_offered(g->s->db->store, g->intake.c.slot, g->intake.c.offer, snap.seq);
    staged.seq = snap.seq;
    staged.n_pages = snap.n_pages;
    store_unpin(g->s->db->store, &snap);
    turn_used(g);
    done(g, g->commit_number, DUST_OK, NULL, &staged);
    intake_drop(g);
}

static void run_search(struct crew_job *job)
{
    struct search *w = (struct search *)job;
    struct guest *g = w->g;
    struct replicator *rep = &g->s->db->rep;
    struct err e = {0};
    enum effect effect = EFFECT_NONE;
    int rv = rep->took_effect(rep->ctx, &w->id, &w->parent, LOOK_MS, &effect, &e);

    free(w);
    pthread_mutex_lock(&g->mutex);
    if (g->intake.result == INTAKE_LOOKING) { /* else it has been given up */
        g->intake.result = rv != DUST_OK             ? rv
                           : effect == EFFECT_TAKEN ? INTAKE_FOUND
                           : effect == EFFECT_NEVER ? INTAKE_NEVER
                                                    : INTAKE_NOT_FOUND;
    }
    pthread_mutex_unlock(&g->mutex);
    service_wake(g->s);
    guest_unref(g);
}

/* After a change of the host there may be more to look for, and to answer, than the crew has threads. */
static void ask_crew(struct guest *g)
{
    struct search *w = calloc(1, sizeof *w);

    g->intake.ask_ms = 0;
    if (w != NULL) {
        w->job.run = run_search;
        w->g = guest_ref(g);
        w->id = g->intake.c.id;
        w->parent = g->intake.c.parent;
        if (crew_run(&g->s->crew, &w->job)) {
            return;
        }
        guest_unref(g);
        free(w);
    }
    g->intake.ask_ms = clock_ms() + ASK_MS;
}

static void search(struct guest *g)
{
    g->intake.result = INTAKE_LOOKING;
    g->intake.parked = true;
    g->intake.park_until_ms = clock_ms() + LOOK_MS + PARK_MS;
    ask_crew(g);
}

/* It has never been sent; but what it stands on may have been, to the host before, and be on its way again. */
static void wait_parked(struct guest *g)
{
    g->intake.result = INTAKE_NOT_FOUND;
    g->intake.parked = true;
    g->intake.park_until_ms = clock_ms() + PARK_MS;
}

void intake_look(struct guest *g, uint64_t now)
{
    struct intake *in = &g->intake;
    struct head_info head;
    struct err e;
    int result;

    if (in->ask_ms != 0 && now >= in->ask_ms) {
        ask_crew(g);
    }
    pthread_mutex_lock(&g->mutex);
    result = in->result;
    pthread_mutex_unlock(&g->mutex);
    if (result == INTAKE_LOOKING && now < in->park_until_ms) {
        return;
    }
    if (result == INTAKE_FOUND) {
        found(g);
        return;
    }
    if (result == INTAKE_NEVER) {
        err_set(&e, DUST_VOID, OTHER_TEXT);
        refuse(g, &e);
        return;
    }
    if (result == DUST_CLOSED && atomic_load(&g->s->db->left)) { /* the client finds that out, and names the cause */
        err_set(&e, DUST_CLOSED, "%s", database_left_text(g->s->db));
        refuse(g, &e);
        return;
    }
    if (result != INTAKE_NOT_FOUND) {
        err_set(&e, DUST_UNKNOWN, "could not determine whether the transaction was committed: %s",
            result > 0 ? err_text(result) : "the check timed out");
        refuse(g, &e);
        return;
    }
    store_watching(g->s->db->store, true); /* before looking */
    store_head(g->s->db->store, &head);
    if (vid_equal(&head.id, &in->c.parent)) {
        in->parked = false;
        stage_or_refuse(g);
    } else if (in->last_look) {
        err_set(&e, DUST_UNKNOWN, LOST_TEXT, "the transaction's parent version is not on this member");
        refuse(g, &e);
    } else if (now >= in->park_until_ms && in->c.again) {
        in->last_look = true;
        search(g);
    } else if (now >= in->park_until_ms) {
        err_set(&e, DUST_VOID, OTHER_TEXT);
        refuse(g, &e);
    } else if (in->park_until_ms > now + PARK_MS) {
        in->park_until_ms = now + PARK_MS;
    }
}

/* ---- what comes ---- */

void intake_drop(struct guest *g)
{
    sealed_free(g->intake.sealed);
    pthread_mutex_lock(&g->mutex);
    g->intake = (struct intake){.under_way = false};
    pthread_mutex_unlock(&g->mutex);
}

bool intake_begin(struct guest *g, const struct link_msg *m)
{
    struct intake *in = &g->intake;
    bool under_way;

    pthread_mutex_lock(&g->mutex);
    under_way = g->commit != NULL;
    g->commit_number = under_way ? g->commit_number : m->number; /* the answer to that one may be given at any moment */
    pthread_mutex_unlock(&g->mutex);
    if (under_way || !link_get_commit(m, &in->c) || in->c.n_parts > PARTS_MAX ||
        !store_slot_is(g->s->db->store, in->c.slot, g->owner)) {
        return false;
    }
    in->under_way = true;
    in->n_received = 0;
    in->sealed = calloc(1, sizeof *in->sealed + in->c.n_parts * sizeof *in->sealed->parts);
    if (in->sealed == NULL) {
        return false;
    }
    in->sealed->id = in->c.id;
    in->sealed->parent = in->c.parent;
    in->sealed->parts = (struct entry_part *)(in->sealed + 1);
    return true;
}

/* The client is still sending, and hears of a failure only after its last part. */
static void keep_part(struct guest *g, const struct link_msg *m)
{
    struct intake *in = &g->intake;

    if (in->n_received++ != 0) {
        lock_info_note_work(g->s->db->store);
        service_answer_calls(g->s);
    }
    if (in->sealed != NULL && sealed_add_copy(in->sealed, g->s->db->dir, m->body, m->len, &in->failure) != DUST_OK) {
        sealed_free(in->sealed);
        in->sealed = NULL;
    }
}

static void refuse_incomplete(struct guest *g)
{
    struct err e = g->intake.failure;

    if (g->intake.c.again) {
        err_set(&e, DUST_UNKNOWN, LOST_TEXT, g->intake.failure.text);
    }
    refuse(g, &e);
}

bool intake_part(struct guest *g, const struct link_msg *m)
{
    struct intake *in = &g->intake;

    if (!in->under_way || in->parked || in->n_received == in->c.n_parts || m->number != g->commit_number) {
        return false;
    }
    keep_part(g, m);
    if (in->n_received == in->c.n_parts) {
        if (in->sealed == NULL) {
            refuse_incomplete(g);
        } else if (in->c.again) {
            search(g);
        } else if (in->c.turn) {
            wait_parked(g);
        } else {
            stage_or_refuse(g);
        }
    }
    return true;
}
