#include "tools/dust/run/stop_signals.h"

#include <stddef.h>

#define PASS_ON_AFTER_MS 250U
#define TOGETHER_MS 1000U /* signals that are further apart are separate requests */

static const int numbers[STOP_SIGNALS] = {SIGTERM, SIGINT, SIGQUIT};

void stop_signals_add_to(sigset_t *set)
{
    for (size_t i = 0; i < STOP_SIGNALS; i++) {
        sigaddset(set, numbers[i]);
    }
}

static struct stop_signal *find(struct stop_signals *s, int number)
{
    for (size_t i = 0; i < STOP_SIGNALS; i++) {
        if (numbers[i] == number) {
            return &s->each[i];
        }
    }
    return NULL;
}

bool stop_signals_ask(struct stop_signals *s, int number, uint64_t now)
{
    struct stop_signal *one = find(s, number);

    if (one == NULL) {
        return false;
    }
    if (one->first_asked_ms == 0) {
        one->first_asked_ms = now;
    }
    if (one->due_ms == 0) {
        one->due_ms = now + PASS_ON_AFTER_MS;
    }
    return true;
}

void stop_signals_witness(struct stop_signals *s, int number, uint64_t now)
{
    struct stop_signal *one = find(s, number);

    if (one != NULL) {
        one->witnessed_ms = now;
    }
}

bool stop_signals_are_waiting(const struct stop_signals *s)
{
    for (size_t i = 0; i < STOP_SIGNALS; i++) {
        if (s->each[i].due_ms != 0) {
            return true;
        }
    }
    return false;
}

static bool was_witnessed(const struct stop_signal *one, uint64_t now)
{
    return one->witnessed_ms != 0 && now <= one->witnessed_ms + TOGETHER_MS + PASS_ON_AFTER_MS;
}

/* Ends the wait of each signal whose time has come, and returns the first that has to be passed on to the program, or
 * 0. */
int stop_signals_take_due(struct stop_signals *s, uint64_t now)
{
    for (size_t i = 0; i < STOP_SIGNALS; i++) {
        struct stop_signal *one = &s->each[i];
        bool is_repeated, has_it;

        if (one->due_ms == 0 || now < one->due_ms) {
            continue;
        }

        /* A request that comes well after the first is meant as a second one, and is always passed on. */
        is_repeated = one->due_ms - PASS_ON_AFTER_MS >= one->first_asked_ms + TOGETHER_MS;
        has_it = was_witnessed(one, one->due_ms);

        /* The program may also have had its SIGTERM from the launcher, for another reason. */
        if (numbers[i] == SIGTERM) {
            s->all_have_sigterm = s->all_have_sigterm || has_it;
            has_it = has_it || s->has_sigterm;
            s->has_sigterm = true;
        }
        one->due_ms = 0;
        if (is_repeated || !has_it) {
            return numbers[i];
        }
    }
    return 0;
}

bool stop_signals_reached_all(const struct stop_signals *s, uint64_t now)
{
    return s->all_have_sigterm || was_witnessed(&s->each[0], now);
}
