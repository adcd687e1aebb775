#include "raft/util/address_input.h"

#include <string.h>

#include "vfs/util/typed.h"

#define SPACES " \t\r\n"
#define SCHEME "tcp://"
#define TYPED_MAX (ADDRESS_TEXT_MAX + 40)

static int refuse(const char *text, const char *why, struct err *e)
{
    return err_set(e, DUST_MISUSE, "address '%.80s': %s; " ADDRESS_EXAMPLES, text, why);
}

static int read_span(const char *text, size_t n, struct address *out, struct err *e)
{
    char copy[TYPED_MAX] = "", *start = copy;
    bool ascii = true;

    text = typed_trim(text, &n);
    n = n < sizeof copy ? n : sizeof copy - 1; /* no address is that long, so what is left is refused too */
    for (size_t i = 0; i < n; i++) {
        unsigned char c = (unsigned char)text[i];

        ascii = ascii && c < 0x80;
        copy[i] = (char)(c < 0x20 || c == 0x7f ? '?' : c >= 'A' && c <= 'Z' ? c - 'A' + 'a' : c);
    }
    if (!ascii && strchr(copy, ':') != NULL) {
        return refuse(copy, "it contains a character that is not ASCII, such as a typographic quote or space", e);
    }
    if (strpbrk(copy, ",;") != NULL) {
        return refuse(copy, "one address is expected here, not a list", e);
    }
    if (strpbrk(copy, " \"'") != NULL) {
        return refuse(copy, strchr(copy, ' ') != NULL ? "it contains a space" : "it contains an unmatched quote", e);
    }
    if (strncmp(copy, SCHEME, strlen(SCHEME)) == 0) {
        start += strlen(SCHEME);
    } else if (strstr(copy, "://") != NULL) {
        return refuse(copy, "members use plain TCP, so the only prefix that is allowed is " SCHEME, e);
    }
    if (n > 0 && copy[n - 1] == '/') {
        copy[n - 1] = '\0';
    }
    return address_parse(start, out, e);
}

int address_read(const char *text, struct address *out, struct err *e)
{
    if (strchr(text, '\n') != NULL) {
        return err_set(e, DUST_MISUSE, "the address contains a line break: give one address, as host:port");
    }
    return read_span(text, strlen(text), out, e);
}

static bool is_ipv6(const char *text, size_t n)
{
    return strspn(text, "0123456789abcdefABCDEF:") == n && memchr(text, ':', n) != memrchr(text, ':', n);
}

int address_read_list(const char *text, struct address *out, unsigned max, unsigned *n, struct err *e)
{
    size_t left = strlen(text);
    bool separated = false; /* by a comma or a semicolon, since the last address */

    text = typed_trim(text, &left);
    if (left >= 2 && text[0] == '[' && text[left - 1] == ']' && !is_ipv6(text + 1, left - 2)) {
        text++; /* a JSON or YAML list, not an IPv6 address that lacks its port */
        left -= 2;
    }
    for (*n = 0; left > 0;) {
        size_t one = strcspn(text, ",;" SPACES);
        int rv;

        if (one == 0 && strchr(SPACES, *text) == NULL) {
            if (separated) {
                return err_set(e, DUST_MISUSE, "an address is missing between two commas: add it, or remove a comma");
            }
            separated = true;
        }
        if (one == 0) {
            text++;
            left--;
            continue;
        }
        if (*n == max) {
            return err_set(e, DUST_MISUSE, "the list has more than %u addresses: a few members are enough", max);
        }
        one = one < left ? one : left;
        rv = read_span(text, one, &out[(*n)++], e);
        if (rv != DUST_OK) {
            return rv;
        }
        separated = false;
        text += one;
        left -= one;
    }
    return DUST_OK;
}
