/* start_values - the named values in the field `status` of a start record. Any thread.
 *
 * The field is empty, or a JSON object of texts without spaces between its parts. Quotes, backslashes and control characters in
 * a value are written as \u00XX. A name has only letters, digits and underscores. */
#ifndef DUST_RAFT_IDENTITY_START_VALUES_H
#define DUST_RAFT_IDENTITY_START_VALUES_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define START_VALUES_SIZE 8192U

/* Adds or replaces a value. NULL or "" removes it. False, and nothing has changed: it does not fit. */
bool start_values_set(char values[START_VALUES_SIZE], const char *name, const char *value);

/* The same for a number. 0 removes it. */
bool start_values_set_number(char values[START_VALUES_SIZE], const char *name, long long number);

/* Publishes an age as the time at which it began, in ms since 1970, so that an age that only grows changes nothing. That time stays
 * unless it has moved by more than two seconds. 0 removes it. */
bool start_values_set_age(char values[START_VALUES_SIZE], const char *name, uint64_t age_ms);

/* Returns `out`, with the value cut to fit, or empty if there is none. `values` may be of any origin. */
const char *start_value(const char *values, const char *name, char *out, size_t size);

/* 0 if there is none. */
long long start_number(const char *values, const char *name);

/* The same for an age. `ahead_ms` is how far the publisher's clock is ahead of this one. */
uint64_t start_age_ms(const char *values, const char *name, int64_t ahead_ms);

#endif
