#include "tools/dust/http/console/console.h"

#include <gnutls/gnutls.h>
#include <microhttpd.h>
#include <string.h>

#include "tools/dust/http/console/console_files.h"
#include "tools/dust/http/core/reply.h"
#include "tools/dust/http/core/users.h"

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

bool console_needs_login(const struct http_request *r)
{
    return r->server->users != NULL && (r->permissions & MAY_UI) == 0 && request_header(r, "X-Requested-With") == NULL;
}

void console_ask_for_login(struct http_request *r)
{
    const char *cause = "The console needs a login.";

    if ((r->permissions & LOGGED_IN) != 0) {
        cause = "This user does not have the permission \"ui\", which the console needs. Add it in the users file.";
    } else if (request_header(r, MHD_HTTP_HEADER_AUTHORIZATION) != NULL) {
        cause = "The user name or the password is wrong.";
    }
    reply_error(r, MHD_HTTP_UNAUTHORIZED, "%s Reload this page to log in as a user who has \"ui\".", cause);
}

/* Replies with the name of the request's user, which a page cannot get from the browser. It is empty without a login. */
static void reply_user(struct http_request *r)
{
    const char *header = request_header(r, MHD_HTTP_HEADER_AUTHORIZATION);
    const char *encoded = (r->permissions & LOGGED_IN) != 0 && header != NULL ? strrchr(header, ' ') : NULL;
    gnutls_datum_t login = {0};
    const unsigned char *colon = NULL;

    if (encoded != NULL) {
        gnutls_datum_t text = {.data = (unsigned char *)encoded + 1, .size = (unsigned)strlen(encoded + 1)};

        colon = gnutls_base64_decode2(&text, &login) == 0 ? memchr(login.data, ':', login.size) : NULL;
    }
    if (colon != NULL) {
        reply_bytes(r, MHD_HTTP_OK, TYPE_TEXT, login.data, (size_t)(colon - login.data));
    } else {
        reply_empty(r, MHD_HTTP_OK);
    }
    reply_header(r, MHD_HTTP_HEADER_CACHE_CONTROL, "no-store");
    gnutls_free(login.data);
}

void console_get(struct http_request *r)
{
    const struct console_file *file = find_file(r->path);

    if (strcmp(r->path, PREFIX "user") == 0) {
        reply_user(r);
        return;
    }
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
