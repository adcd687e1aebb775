#include "raft/util/address_input.h"

#include <string.h>

#include "vfs/util/text_match.h"
#include "vfs/util/typed.h"

#define SPACES " \t\r\n"
#define SCHEME "tcp://"
#define TYPED_MAX (ADDRESS_TEXT_MAX + 40)

static int refuse(const char *text, const char *why, struct err *e)
{
    return err_set(e, DUST_MISUSE, "address '%.80s': %s; " ADDRESS_EXAMPLES, text, why);
}

static char printable_lower_case(unsigned char c)
{
    if (c < 0x20 || c == 0x7f) {
        return '?';
    }
    if (c >= 'A' && c <= 'Z') {
        return (char)(c - 'A' + 'a');
    }
    return (char)c;
}

static bool is_ascii(const char *text)
{
    for (const char *c = text; *c != '\0'; c++) {
        if ((unsigned char)*c >= 0x80) {
            return false;
        }
    }
    return true;
}

/* Returns NULL if the text has none of the common mistakes. */
static const char *typing_mistake(const char *text)
{
    if (!is_ascii(text) && strchr(text, ':') != NULL) {
        return "it contains a character that is not ASCII, such as a typographic quote or space";
    }
    if (strpbrk(text, ",;") != NULL) {
        return "one address is expected here, not a list";
    }
    if (strchr(text, ' ') != NULL) {
        return "it contains a space";
    }
    if (strpbrk(text, "\"'") != NULL) {
        return "it contains an unmatched quote";
    }
    if (!has_prefix(text, SCHEME) && strstr(text, "://") != NULL) {
        return "members use plain TCP, so the only prefix that is allowed is " SCHEME;
    }
    return NULL;
}

/* Reads one address from the `n` bytes at `text`, after removing what people commonly type around it. */
static int read_span(const char *text, size_t n, struct address *out, struct err *e)
{
    char copy[TYPED_MAX] = "";
    const char *start = copy;
    const char *mistake;

    text = typed_trim(text, &n);
    if (n >= sizeof copy) {
        n = sizeof copy - 1; /* no address is that long, so what is left is refused too */
    }
    for (size_t i = 0; i < n; i++) {
        copy[i] = printable_lower_case((unsigned char)text[i]);
    }
    mistake = typing_mistake(copy);
    if (mistake != NULL) {
        return refuse(copy, mistake, e);
    }
    if (has_prefix(copy, SCHEME)) {
        start += strlen(SCHEME);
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

/* Splits a list as a user has typed it, at commas, semicolons and white space, and reads each address. */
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

        /* The text is not terminated where it was trimmed, so strcspn may have run on into a closing bracket or
         * quote. */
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
