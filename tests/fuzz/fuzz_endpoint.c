/* tools/dust/http/util/endpoint: an HTTP address, as in a request's Host and Origin.
 *
 * The input is the text. An accepted address has a valid port, nothing in its host that could lead to another one, and a path only
 * with a scheme. What is written out is accepted again, and names the same server. */
#include "tests/fuzz/fuzz.h"
#include "tools/dust/http/util/endpoint.h"

static void check_accepted(const struct endpoint *e)
{
    char written[sizeof *e + sizeof "https://[]:65535"];
    struct endpoint again;

    check(e->port >= -1 && e->port <= UINT16_MAX);
    check(memchr(e->host, '\0', sizeof e->host) != NULL && strpbrk(e->host, "/@?#[] \r\n") == NULL);
    check(memchr(e->path, '\0', sizeof e->path) != NULL);
    check(e->path[0] == '\0' || (e->path[0] == '/' && e->scheme != NULL));

    endpoint_format(e, written, sizeof written);
    check(endpoint_parse(written, &again));
    check(strcmp(again.host, e->host) == 0 && again.port == e->port);
    check(e->scheme == NULL ? again.scheme == NULL : strcmp(again.scheme, e->scheme) == 0);
    /* Each reading removes one slash from the end of the path. */
    check(strncmp(again.path, e->path, strlen(again.path)) == 0);
    check(strcmp(again.path, e->path) == 0 || strcmp(e->path + strlen(again.path), "/") == 0);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char *text = strndup((const char *)data, size);
    struct endpoint e;

    check(text != NULL);
    if (endpoint_parse(text, &e)) {
        check_accepted(&e);
    }
    free(text);
    return 0;
}
