/* name_service - host names and users for the static command, in any image.
 *
 * /etc/nsswitch.conf may name modules, which belong to the system's C library and would crash this one. So only the two sources
 * that are built into glibc are used: the files in /etc, and DNS. */
#include <netdb.h>
#include <nss.h>
#include <stdbool.h>
#include <strings.h>
#include <unistd.h>

__attribute__((constructor)) static void choose_sources(void)
{
    static const char *const in_files[] = {"passwd", "group", "initgroups", "services", "protocols"};

    __nss_configure_lookup("hosts", "files dns");
    for (size_t i = 0; i < sizeof in_files / sizeof in_files[0]; i++) {
        __nss_configure_lookup(in_files[i], "files");
    }
}

typedef int resolver(const char *host, const char *service, const struct addrinfo *hints, struct addrinfo **out);

/* The linker sends every call of getaddrinfo() to the second. */
resolver resolve_in_glibc __asm__("__real_getaddrinfo");
resolver resolve_with_localhost __asm__("__wrap_getaddrinfo");

/* localhost means this machine even if /etc/hosts is missing or does not say so (RFC 6761, section 6.3). */
int resolve_with_localhost(const char *host, const char *service, const struct addrinfo *hints, struct addrinfo **out)
{
    if (host == NULL || strcasecmp(host, "localhost") != 0 ||
        (hints != NULL && (hints->ai_flags & AI_NUMERICHOST) != 0)) {
        return resolve_in_glibc(host, service, hints, out);
    }
    if (access("/etc/hosts", R_OK) == 0 && resolve_in_glibc(host, service, hints, out) == 0) {
        return 0;
    }
    return resolve_in_glibc(hints != NULL && hints->ai_family == AF_INET6 ? "::1" : "127.0.0.1", service, hints, out);
}
