#include "tests/unit/tools/fake_clock.h"

#include <time.h>

uint64_t fake_wall_ms, fake_monotonic_ms;

int __wrap_clock_gettime(clockid_t clock, struct timespec *t);
int __wrap_clock_gettime(clockid_t clock, struct timespec *t)
{
    uint64_t ms = clock == CLOCK_REALTIME ? fake_wall_ms : fake_monotonic_ms;

    *t = (struct timespec){.tv_sec = (time_t)(ms / 1000), .tv_nsec = (long)(ms % 1000) * 1000000};
    return 0;
}
