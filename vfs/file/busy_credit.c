#include "vfs/file/busy_credit.h"

#include "vfs/util/clock.h"
#include "vfs/util/numbers.h"

#define MOMENT_MS 50U /* between a refusal, the handler's call and the next try */

static _Thread_local struct {
    uint64_t us, changed_ms;
    bool is_taken;
} credit;

static bool is_recent(void)
{
    return clock_ms() - credit.changed_ms < MOMENT_MS;
}

bool busy_credit_remains(void)
{
    if (credit.us != 0 && !(credit.is_taken && is_recent())) {
        credit.us = 0;
    }
    credit.is_taken = false;
    return credit.us != 0;
}

void busy_credit_add(uint64_t since_ms)
{
    credit.changed_ms = clock_ms();
    credit.us += (credit.changed_ms - since_ms) * 1000;
}

int busy_credit_take(int sleep_us)
{
    uint64_t taken_us;

    if (credit.us == 0 || credit.is_taken || sleep_us <= 0 || !is_recent()) {
        return sleep_us;
    }
    taken_us = least(credit.us, (uint64_t)sleep_us);
    credit.us -= taken_us;
    credit.is_taken = true;
    return sleep_us - (int)taken_us;
}
