/* fake_clock - clocks that move only when a test sets them. Link with fake_clock.c and --wrap=clock_gettime. */
#ifndef DUST_TESTS_UNIT_TOOLS_FAKE_CLOCK_H
#define DUST_TESTS_UNIT_TOOLS_FAKE_CLOCK_H

#include <stdint.h>

extern uint64_t fake_wall_ms, fake_monotonic_ms;

#endif
