/* tools/http/core/users: the file of --auth, and logins against it.
 *
 * The input's first line is an Authorization header, and the rest is the file. A file that is refused gets an error. Otherwise a
 * request has the permissions of everyone, and more only if it is logged in. A refused reload changes nothing. */
#include "tests/fuzz/fuzz.h"
#include "tools/http/core/textfile.h"
#include "tools/http/core/users.h"

/* These take the place of textfile.c, whose buffer of 4 MiB is slow under a sanitizer. The path is the file's text. */
char *textfile_read(const char *flag, const char *path, char error[HTTP_ERROR_MAX])
{
    char *text = strdup(path);

    (void)flag;
    check(text != NULL);
    error[0] = '\0';
    return text;
}

char *textfile_read_again(const char *flag, const char *path, char error[HTTP_ERROR_MAX])
{
    return textfile_read(flag, path, error);
}

static void check_login(struct users *users, const char *authorization)
{
    unsigned everyone = users_log_in(users, NULL).permissions;
    unsigned given = users_log_in(users, authorization).permissions;
    char error[HTTP_ERROR_MAX];

    check((everyone & ~(unsigned)MAY_ALL) == 0);
    check((given & everyone) == everyone);
    check(given == everyone || (given & LOGGED_IN) != 0);

    check(!users_reload(users, "{", error));
    check(users_log_in(users, authorization).permissions == given);
    check(users_reload(users, "[]", error));
    check(users_log_in(users, authorization).permissions == 0);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const uint8_t *line_end = size != 0 ? memchr(data, '\n', size) : NULL;
    size_t line_size = line_end != NULL ? (size_t)(line_end - data) : 0;
    char *authorization = strndup((const char *)data, line_size);
    char *text = strndup((const char *)data + line_size, size - line_size);
    char error[HTTP_ERROR_MAX];
    struct users *users;

    check(authorization != NULL && text != NULL);
    users = users_load(text, error);
    if (users != NULL) {
        check_login(users, authorization);
    } else {
        check(strncmp(error, "--auth: ", strlen("--auth: ")) == 0);
    }
    users_free(users);
    free(text);
    free(authorization);
    return 0;
}
