/* tools/dust/http/core/users: the file of --auth, and logins against it.
 *
 * The input's first line is an Authorization header, and the rest is the file. A file that is refused gets an error. Otherwise a
 * request has the permissions of everyone, and more only if it is logged in. A token logs in exactly if the
 * file has it, and as a user of its own. A refused reload changes nothing. */
#include <strings.h>

#include "tests/fuzz/fuzz.h"
#include "tools/dust/http/core/textfile.h"
#include "tools/dust/http/core/users.h"
#include "tools/dust/http/util/json_input.h"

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

static void check_tokens(struct users *users, const char *authorization, const char *text)
{
    static const char scheme[] = "Bearer ";
    struct json_limits limits = {.depth = 100, .objects = UINT64_MAX, .lenient = true};
    bool is_bearer = strncasecmp(authorization, scheme, strlen(scheme)) == 0, is_in_file = false;
    const char *sent = is_bearer ? authorization + strlen(scheme) : "";
    struct login given = users_log_in(users, authorization);
    char problem[JSON_PROBLEM_MAX];
    struct json_value *list;

    sent += strspn(sent, " ");
    check(json_input_parse(text, strlen(text), limits, &list, problem) == JSON_GOOD);
    for (const struct json_value *entry = json_first(list); entry != NULL; entry = json_next(list, entry)) {
        const struct json_value *token = json_member(entry, "token");
        struct login own;
        char *header;

        if (token == NULL) {
            continue;
        }
        check(json_is(token, JSON_STRING) && token->size >= 16 && asprintf(&header, "%s%s", scheme, token->text) > 0);
        own = users_log_in(users, header);
        check((own.permissions & LOGGED_IN) != 0 && own.user != 0);
        check((own.user == given.user) == (strcmp(sent, token->text) == 0));
        is_in_file = is_in_file || own.user == given.user;
        free(header);
    }
    check(!is_bearer || ((given.permissions & LOGGED_IN) != 0) == is_in_file);
    free(list);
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
        check_tokens(users, authorization, text);
        check_login(users, authorization);
    } else {
        check(strncmp(error, "--auth: ", strlen("--auth: ")) == 0);
    }
    users_free(users);
    free(text);
    free(authorization);
    return 0;
}
