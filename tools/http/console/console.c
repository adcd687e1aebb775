#include "tools/http/console/console.h"

#include <string.h>

#include "tools/http/console/console_files.h"
#include "tools/http/core/reply.h"

#define PREFIX "/console/"

/* The page loads only its own files, talks only to its own server, and cannot be framed. Trusted Types make the
 * browser refuse every call that would parse a string as markup. */
static const char policy[] = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; "
                             "connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; "
                             "require-trusted-types-for 'script'; trusted-types 'none'";

/* Finds the embedded file for a path under /console/, or returns NULL. The directory itself gives index.html. */
static const struct console_file *find_file(const char *path)
{
    const char *name;

    if (strncmp(path, PREFIX, strlen(PREFIX)) != 0) {
        return NULL;
    }
    name = path + strlen(PREFIX);
    if (*name == '\0') {
        name = "index.html";
    }
    for (const struct console_file *file = console_files; file->name != NULL; file++) {
        if (strcmp(file->name, name) == 0) {
            return file;
        }
    }
    return NULL;
}

void console_get(struct http_request *r)
{
    const struct console_file *file = find_file(r->path);

    if (file == NULL) {
        reply_error(r, 404, "the console has no such file: open " PREFIX);
        return;
    }
    reply_bytes(r, 200, file->type, file->data, file->size);
    reply_header(r, "Content-Security-Policy", policy);
    reply_header(r, "X-Frame-Options", "DENY");
    reply_header(r, "X-Content-Type-Options", "nosniff");
    reply_header(r, "Referrer-Policy", "same-origin");
    reply_header(r, "Cache-Control", "no-cache"); /* so that an upgrade never mixes old and new files */
}
