/* address - where a member listens: an IP address or a host name, and a TCP port. Pure functions; any thread. */
#ifndef DUST_RAFT_UTIL_ADDRESS_H
#define DUST_RAFT_UTIL_ADDRESS_H

#include <stdbool.h>
#include <stdint.h>

#include "vfs/util/err.h"

#define ADDRESS_NAME_MAX 253 /* characters in a host name, without a dot at its end */
#define ADDRESS_TEXT_MAX 264 /* bytes in the text form, including the NUL */
#define ADDRESS_EXAMPLES "use a host and a port, such as 10.0.0.1:4001 or [fd00::1]:4001 or db-0:4001"

struct address {
    char text[ADDRESS_TEXT_MAX]; /* "10.0.0.1:4001", "[::1]:4001" or "db-0:4001"; canonical, so comparable as text */
    bool is_name;                /* the host is a name, in lower case; is_v6 and ip are then zero */
    bool is_v6;
    uint8_t ip[16]; /* network byte order; an IPv4 address is the first 4 bytes, followed by zeros */
    uint16_t port;  /* 0: any free port */
};

/* Parse "IPv4:port", "[IPv6]:port" or "name:port". "localhost" is 127.0.0.1; other names are kept, not looked up.
 * Returns DUST_OK, or DUST_MISUSE with *out untouched. */
int address_parse(const char *text, struct address *out, struct err *e);

/* Fill in a->text from the other fields. Of a name, only the port is rewritten. */
void address_set_text(struct address *a);

/* Is this text an address with a host name? */
bool address_is_name(const char *text);

/* Is it reachable from this machine only (127.0.0.0/8, ::1, ::ffff:127.0.0.0/104)? False for a name. */
bool address_is_loopback(const struct address *a);

/* Does it stand for every interface (0.0.0.0, ::)? A member can listen on such an address, but cannot advertise it. */
bool address_is_any(const struct address *a);

/* Does this buffer of ADDRESS_TEXT_MAX bytes hold an address in canonical form? With needs_port, port 0 is refused. */
bool address_is_canonical(const char *text, bool needs_port);

#endif
