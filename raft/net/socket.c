#include "raft/net/socket.h"

#include <arpa/inet.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>

#include "vfs/util/tree.h"

bool socket_address(int fd, bool other, struct address *a)
{
    struct sockaddr_storage s = {0};
    socklen_t len = sizeof s;
    const struct sockaddr_in *v4 = (const void *)&s;
    const struct sockaddr_in6 *v6 = (const void *)&s;

    if ((other ? getpeername : getsockname)(fd, (struct sockaddr *)&s, &len) != 0 ||
        (s.ss_family != AF_INET && s.ss_family != AF_INET6)) {
        return false;
    }
    *a = (struct address){.is_v6 = s.ss_family == AF_INET6};
    if (a->is_v6) {
        memcpy(a->ip, &v6->sin6_addr, 16);
    } else {
        memcpy(a->ip, &v4->sin_addr, 4);
    }
    a->port = ntohs(a->is_v6 ? v6->sin6_port : v4->sin_port);
    address_set_text(a);
    return true;
}

bool socket_leads_to(const char *address)
{
    struct dir_reader d = {.stream = opendir("/proc/self/fd")};
    bool found = d.stream == NULL;
    struct address a;

    while (dir_read(&d, !found)) {
        found = socket_address(atoi(d.name), true, &a) && strcmp(a.text, address) == 0;
    }
    return found;
}
