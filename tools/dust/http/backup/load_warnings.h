/* load_warnings - finds what a loaded schema needs and this SQLite lacks.
 *
 * SQLite accepts a schema that names an unknown function, collation or module, and fails only when a statement needs
 * it. An unknown date modifier does not even fail: it gives NULL. Other programs may have what is missing, so this is
 * no reason to refuse a load. */
#ifndef DUST_TOOLS_HTTP_LOAD_WARNINGS_H
#define DUST_TOOLS_HTTP_LOAD_WARNINGS_H

#include "tools/dust/http/core/request.h"

#define LOAD_WARNINGS_MAX 20

struct load_warnings {
    size_t n;
    char *texts[LOAD_WARNINGS_MAX + 1]; /* the extra one says that there are more */
};

/* Looks at the database as it is now, without writing, and logs each warning. */
void load_warnings_init(struct load_warnings *w, struct http_database *d);
void load_warnings_deinit(struct load_warnings *w);

#endif
