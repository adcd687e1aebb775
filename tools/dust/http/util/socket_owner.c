#include "tools/dust/http/util/socket_owner.h"

#include <linux/inet_diag.h>
#include <linux/netlink.h>
#include <linux/sock_diag.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "vfs/util/fd.h"

#define LOOPBACK_INTERFACE 1 /* its index in every network namespace */
#define DEFAULT_OVERFLOW_UID 65534
#define END_TEXT_SIZE 40

/* The columns of /proc/self/net/tcp. */
enum { COLUMN_LOCAL = 1, COLUMN_REMOTE, COLUMN_STATE, COLUMN_UID = 7, COLUMN_INODE = 9, COLUMNS };

/* One end of a connection, in the network's byte order. An IPv4 address is the first word. */
struct end {
    uint32_t address[4];
    uint16_t port;
};

struct socket_owners {
    int netlink; /* -1 if it does not work here */
    sa_family_t family;
    struct end server;
    uid_t unmapped; /* what stands for any user without a number here, or OWNER_UNKNOWN if all have one */
};

struct socket_facts {
    unsigned state;
    uid_t owner;
    bool has_inode;
};

static struct end end_of(const struct sockaddr *address)
{
    struct end end = {.port = 0};
    struct sockaddr_in6 v6;
    struct sockaddr_in v4;

    if (address->sa_family == AF_INET6) {
        memcpy(&v6, address, sizeof v6);
        memcpy(end.address, &v6.sin6_addr, sizeof end.address);
        end.port = v6.sin6_port;
    } else {
        memcpy(&v4, address, sizeof v4);
        end.address[0] = v4.sin_addr.s_addr;
        end.port = v4.sin_port;
    }
    return end;
}

/* ---- sock_diag ---- */

/* Finds the socket with these two ends, or else one that listens at `local`. */
static bool ask_kernel(
    const struct socket_owners *all, const struct end *local, const struct end *remote, struct socket_facts *out)
{
    struct {
        struct nlmsghdr head;
        struct inet_diag_req_v2 body;
    } question = {
        .head = {.nlmsg_len = sizeof question, .nlmsg_type = SOCK_DIAG_BY_FAMILY, .nlmsg_flags = NLM_F_REQUEST},
        .body = {.sdiag_family = (uint8_t)all->family, .sdiag_protocol = IPPROTO_TCP},
    };
    struct {
        struct nlmsghdr head;
        struct inet_diag_msg body;
    } answer;
    struct inet_diag_sockid *id = &question.body.id;

    *id = (struct inet_diag_sockid){.idiag_sport = local->port,
        .idiag_dport = remote->port,
        .idiag_if = LOOPBACK_INTERFACE,
        .idiag_cookie = {INET_DIAG_NOCOOKIE, INET_DIAG_NOCOOKIE}};
    memcpy(id->idiag_src, local->address, sizeof id->idiag_src);
    memcpy(id->idiag_dst, remote->address, sizeof id->idiag_dst);
    if (send(all->netlink, &question, sizeof question, 0) != (ssize_t)sizeof question) {
        return false;
    }

    /* The kernel has answered before send() returns, with exactly one message. */
    if (recv(all->netlink, &answer, sizeof answer, MSG_DONTWAIT) != (ssize_t)sizeof answer ||
        answer.head.nlmsg_type != SOCK_DIAG_BY_FAMILY) {
        return false;
    }
    *out = (struct socket_facts){
        .state = answer.body.idiag_state, .owner = answer.body.idiag_uid, .has_inode = answer.body.idiag_inode != 0};
    return true;
}

/* ---- /proc ---- */

/* Writes an end as the table of this family has it. An IPv6 socket can be connected to an IPv4 address. */
static void format_end(const struct socket_owners *all, const struct end *end, bool as_v6, char out[END_TEXT_SIZE])
{
    const uint32_t mapped[4] = {0, 0, htonl(0xffff), end->address[0]};
    const uint32_t *words = all->family == AF_INET6 ? end->address : mapped;
    unsigned port = ntohs(end->port);

    if (as_v6) {
        snprintf(out, END_TEXT_SIZE, "%08X%08X%08X%08X:%04X", words[0], words[1], words[2], words[3], port);
    } else {
        snprintf(out, END_TEXT_SIZE, "%08X:%04X", end->address[0], port);
    }
}

static bool split_columns(char *line, char *columns[COLUMNS])
{
    char *rest = NULL;

    for (int i = 0; i < COLUMNS; i++) {
        columns[i] = strtok_r(i == 0 ? line : NULL, " ", &rest);
        if (columns[i] == NULL) {
            return false;
        }
    }
    return true;
}

static bool search_table(const struct socket_owners *all, const struct end *client, bool v6, struct socket_facts *out)
{
    FILE *table = fopen(v6 ? "/proc/self/net/tcp6" : "/proc/self/net/tcp", "re");
    char local[END_TEXT_SIZE], remote[END_TEXT_SIZE], line[512], *columns[COLUMNS];
    bool is_found = false;

    if (table == NULL) {
        return false;
    }
    format_end(all, client, v6, local);
    format_end(all, &all->server, v6, remote);
    while (!is_found && fgets(line, sizeof line, table) != NULL) {
        is_found = split_columns(line, columns) && strcmp(columns[COLUMN_LOCAL], local) == 0 &&
                   strcmp(columns[COLUMN_REMOTE], remote) == 0;
    }
    fclose(table);
    if (is_found) {
        out->state = (unsigned)strtoul(columns[COLUMN_STATE], NULL, 16);
        out->owner = (uid_t)strtoul(columns[COLUMN_UID], NULL, 10);
        out->has_inode = strcmp(columns[COLUMN_INODE], "0") != 0;
    }
    return is_found;
}

/* Reads the number at this position in the first line of a file, or returns `otherwise`. */
static unsigned long read_number(const char *path, int position, unsigned long otherwise)
{
    FILE *file = fopen(path, "re");
    unsigned long number = otherwise;
    char line[128], *rest = line;

    if (file == NULL) {
        return otherwise;
    }
    if (fgets(line, sizeof line, file) != NULL) {
        for (int i = 0; i <= position; i++) {
            number = strtoul(rest, &rest, 10);
        }
    }
    fclose(file);
    return number;
}

static uid_t find_unmapped(void)
{
    /* The third number is how many users are mapped. A kernel without user namespaces has no such file. */
    if (read_number("/proc/self/uid_map", 2, UINT32_MAX) == UINT32_MAX) {
        return OWNER_UNKNOWN;
    }
    return (uid_t)read_number("/proc/sys/kernel/overflowuid", 0, DEFAULT_OVERFLOW_UID);
}

/* ---- for the listener ---- */

struct socket_owners *socket_owners_new(int listening)
{
    struct socket_owners *all = calloc(1, sizeof *all);
    struct sockaddr_storage address = {.ss_family = AF_INET};
    socklen_t size = sizeof address;
    struct socket_facts unused;

    if (all == NULL) {
        return NULL;
    }
    getsockname(listening, (struct sockaddr *)&address, &size);
    all->family = address.ss_family;
    all->server = end_of((struct sockaddr *)&address);
    all->unmapped = find_unmapped();

    /* The listening socket exists for certain, so it shows whether the kernel answers. */
    all->netlink = socket(AF_NETLINK, SOCK_DGRAM | SOCK_CLOEXEC, NETLINK_SOCK_DIAG);
    if (all->netlink >= 0 && !ask_kernel(all, &all->server, &(struct end){.port = 0}, &unused)) {
        fd_close(all->netlink);
        all->netlink = -1;
    }
    return all;
}

void socket_owners_free(struct socket_owners *all)
{
    if (all != NULL) {
        fd_close(all->netlink);
        free(all);
    }
}

static bool find_client(const struct socket_owners *all, const struct end *client, struct socket_facts *out)
{
    if (all->netlink >= 0) {
        return ask_kernel(all, client, &all->server, out);
    }
    return (all->family == AF_INET && search_table(all, client, false, out)) || search_table(all, client, true, out);
}

uid_t socket_owner(struct socket_owners *all, int accepted, const struct sockaddr *address)
{
    struct end client = end_of(address);
    struct sockaddr_storage unused;
    socklen_t size = sizeof unused;
    struct socket_facts facts;

    if (!find_client(all, &client, &facts) || !facts.has_inode || facts.owner == all->unmapped) {
        return OWNER_UNKNOWN;
    }

    /* A client may have ended only its sending. In any other state, this is another socket at the same port. */
    if (facts.state != TCP_ESTABLISHED && facts.state != TCP_FIN_WAIT1 && facts.state != TCP_FIN_WAIT2) {
        return OWNER_UNKNOWN;
    }

    /* If this end is still connected now, no other connection can have had the same two addresses. */
    return getpeername(accepted, (struct sockaddr *)&unused, &size) == 0 ? facts.owner : OWNER_UNKNOWN;
}
