#include "raft/net/http_url.h"

#include <string.h>

static size_t prefix_length(const char *text, size_t len, const char *prefix)
{
    size_t n = strlen(prefix);

    return len >= n && memcmp(text, prefix, n) == 0 ? n : 0;
}

static bool is_allowed(char c)
{
    return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') ||
           (c != '\0' && strchr("-._~:[]%/", c) != NULL);
}

bool http_url_is_valid(const char *text, size_t len)
{
    size_t host = prefix_length(text, len, "http://") + prefix_length(text, len, "https://");

    if (host == 0 || host == len || len >= HTTP_URL_MAX || text[host] == '/' || text[host] == ':') {
        return false;
    }
    for (size_t i = host; i < len; i++) {
        if (!is_allowed(text[i])) {
            return false;
        }
    }
    return true;
}
