#include "raft/net/socket.h"

#include <arpa/inet.h>
#include <dirent.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>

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
    DIR *all = opendir("/proc/self/fd");
    bool found = all == NULL;
    struct dirent *d;
    struct address a;

    while (!found && (d = readdir(all)) != NULL) {
        found = d->d_name[0] != '.' && socket_address(atoi(d->d_name), true, &a) && strcmp(a.text, address) == 0;
    }
    if (all != NULL) {
        closedir(all);
    }
    return found;
}
