/* dates - the RFC 3339 form in which rqlite shows a column that is declared as date, datetime or timestamp.
 *
 * Both functions return false if the value is no date of the years 0 to 9999. It is then shown as it is stored. */
#ifndef DUST_TOOLS_HTTP_DATES_H
#define DUST_TOOLS_HTTP_DATES_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define DATE_MAX 96

/* Takes YYYY-MM-DD[( |T)HH:MM[:SS[.FRACTION]]][Z|+HH:MM|-HH:MM]. `text` has a NUL after its n bytes. */
bool date_from_text(const char *text, size_t n, char out[DATE_MAX]);

/* Takes Unix seconds, or milliseconds if the number is beyond 10^12. */
bool date_from_integer(int64_t value, char out[DATE_MAX]);

#endif
