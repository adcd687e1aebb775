#include "vfs/store/lock_info.h"

#include <string.h>

#include "vfs/store/store_impl.h"
#include "vfs/util/clock.h"

#define HELD_UP_LATELY_MS 50U
#define COARSE_CLOCK_LAG_MS 20u

static void put_text(char *shared, size_t size, const char *text)
{
    size_t n = strnlen(text, size - 1);

    copy_racy(shared, text, n);
    copy_racy(shared + n, "", 1);
}

static void get_text(char *out, size_t size, const char *shared)
{
    copy_racy(out, shared, size);
    out[size - 1] = '\0';
    for (char *c = out; *c != '\0'; c++) {
        if ((unsigned char)*c < ' ') {
            *c = ' ';
        }
    }
}

void lock_info_init(struct store *s, uint32_t idle_timeout_ms, uint32_t lock_timeout_ms)
{
    atomic_store(&s->head->lock.lock_timeout_ms, lock_timeout_ms);
    atomic_store(&s->head->lock.idle_timeout_ms, idle_timeout_ms);
}

void lock_info_set_member(struct store *s, uint64_t id, const char *address)
{
    if (s->head != NULL && atomic_load(&s->head->lock.member) != id) {
        put_text(s->head->lock.address, LOCK_ADDRESS_SIZE, address);
        atomic_store(&s->head->lock.member, id);
    }
}

void lock_info_set_cut_off(struct store *s, bool is_cut_off)
{
    if (s->head != NULL && lock_info_is_cut_off(s) != is_cut_off) {
        atomic_store(&s->head->cut_off_ms, is_cut_off ? clock_ms() : 0);
        atomic_store(&s->head->is_cut_off, is_cut_off);
    }
}

bool lock_info_is_cut_off(const struct store *s)
{
    return s->head != NULL && atomic_load(&s->head->is_cut_off) != 0;
}

uint64_t lock_info_cut_off_for_ms(const struct store *s)
{
    uint64_t since_ms = s->head != NULL ? atomic_load(&s->head->cut_off_ms) : 0, now_ms = clock_ms();

    return since_ms != 0 && since_ms < now_ms ? now_ms - since_ms : 0;
}

void lock_info_note_loss(struct store *s, bool was_idle)
{
    atomic_store(&s->head->lock.lost_idle, was_idle);
    atomic_fetch_add(&s->head->lock.losses, 1);
}

const struct lock_info *lock_info_of(const struct store *s)
{
    return &s->head->lock;
}

uint64_t lock_info_member(const struct store *s, char address[LOCK_ADDRESS_SIZE])
{
    uint64_t id = atomic_load(&s->head->lock.member);

    get_text(address, LOCK_ADDRESS_SIZE, s->head->lock.address);
    return id;
}

void lock_info_set_statement(struct store *s, const char *sql)
{
    put_text(s->readers->statement.text, LOCK_STATEMENT_SIZE, sql);
    atomic_store_explicit(&s->readers->statement.at_ms, clock_coarse_ms(), memory_order_release);
}

bool lock_info_statement(const struct store *s, uint64_t since_ms, char text[LOCK_STATEMENT_SIZE])
{
    bool is_recent = atomic_load(&s->readers->statement.at_ms) + COARSE_CLOCK_LAG_MS >= since_ms;

    get_text(text, LOCK_STATEMENT_SIZE, s->readers->statement.text);
    return is_recent && text[0] != '\0';
}

void lock_info_note_work(struct store *s)
{
    uint64_t now = clock_coarse_ms();

    if (lock_info_worked_ms(s) != now) {
        atomic_store_explicit(&s->readers->statement.worked_ms, now, memory_order_relaxed);
    }
}

uint64_t lock_info_worked_ms(const struct store *s)
{
    return atomic_load_explicit(&s->readers->statement.worked_ms, memory_order_relaxed);
}

void lock_info_begin_held_up(struct store *s)
{
    atomic_store(&s->readers->statement.held_up_ms, UINT64_MAX);
}

void lock_info_end_held_up(struct store *s)
{
    if (atomic_load_explicit(&s->readers->statement.held_up_ms, memory_order_relaxed) == UINT64_MAX) {
        atomic_store(&s->readers->statement.held_up_ms, clock_coarse_ms());
    }
}

bool lock_info_was_held_up(const struct store *s)
{
    return atomic_load(&s->readers->statement.held_up_ms) >= clock_coarse_ms() - HELD_UP_LATELY_MS;
}
