/* tools/http/core/users: the file of --auth, and logins against it.
 *
 * The input's first line is an Authorization header, and the rest is the file. A file that is refused gets an error. Otherwise a
 * request has the permissions of everyone, and more only if it is logged in. A refused reload changes nothing. */
#include <sys/mman.h>
#include <unistd.h>

#include "tests/fuzz/fuzz.h"
#include "tools/http/core/users.h"

/* Returns the path of a file in memory with this content. It is the same file each time. */
static const char *file_with(const void *content, size_t size)
{
    static char path[sizeof "/proc/self/fd/-2147483648"];
    static int fd = -1;

    if (fd < 0) {
        fd = memfd_create("users", MFD_CLOEXEC);
        snprintf(path, sizeof path, "/proc/self/fd/%d", fd);
    }
    check(ftruncate(fd, 0) == 0 && pwrite(fd, content, size, 0) == (ssize_t)size);
    return path;
}

static void check_login(struct users *users, const char *authorization)
{
    unsigned everyone = users_permissions(users, NULL);
    unsigned given = users_permissions(users, authorization);
    char error[HTTP_ERROR_MAX];

    check((everyone & ~(unsigned)MAY_ALL) == 0);
    check((given & everyone) == everyone);
    check(given == everyone || (given & LOGGED_IN) != 0);

    check(!users_reload(users, file_with("{", 1), error));
    check(users_permissions(users, authorization) == given);
    check(users_reload(users, file_with("[]", 2), error));
    check(users_permissions(users, authorization) == 0);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const uint8_t *line_end = size != 0 ? memchr(data, '\n', size) : NULL;
    size_t line_size = line_end != NULL ? (size_t)(line_end - data) : 0;
    char *authorization = strndup((const char *)data, line_size);
    char error[HTTP_ERROR_MAX] = "";
    struct users *users = users_load(file_with(data + line_size, size - line_size), error);

    check(authorization != NULL);
    if (users != NULL) {
        check_login(users, authorization);
    } else {
        check(strncmp(error, "--auth: ", strlen("--auth: ")) == 0);
    }
    users_free(users);
    free(authorization);
    return 0;
}
