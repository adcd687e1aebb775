#include "tools/dust/setup/invitation.h"

#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <sodium.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <termios.h>
#include <unistd.h>

#include "tools/dust/cli/stop.h"
#include "tools/dust/common/complain.h"
#include "tools/dust/setup/dialog.h"
#include "vfs/util/text_match.h"

#define VERSION "1-"
#define LENGTH_DIGITS 4
#define HASH_BYTES 16U
#define VARIANT sodium_base64_VARIANT_URLSAFE_NO_PADDING
#define INPUT_MAX 65536U
#define PASTE_MS 1000 /* on a terminal, a line is the last unless more follows in this time */
#define COPY_AGAIN "Copy all of it again, or run `dust invite` once more"

/* ---- what travels ---- */

static bool is_url(const char *text)
{
    return strncasecmp(text, "http://", strlen("http://")) == 0 ||
           strncasecmp(text, "https://", strlen("https://")) == 0;
}

/* Returns whether this is an HTTP URL of the machine itself. Anything but a port or a path after the host could make it
 * another machine's. */
static bool is_loopback_url(const char *url)
{
    static const char *const hosts[] = {"127.0.0.1", "localhost", "[::1]"};
    const char *host = strstr(url, "://");

    if (!is_url(url)) {
        return false;
    }
    host += strlen("://");
    for (size_t i = 0; i < sizeof hosts / sizeof hosts[0]; i++) {
        const char *rest = strncmp(host, hosts[i], strlen(hosts[i])) == 0 ? host + strlen(hosts[i]) : NULL;

        if (rest != NULL && *rest == ':') {
            rest += 1 + strspn(rest + 1, "0123456789");
        }
        if (rest != NULL && (*rest == '\0' || *rest == '/')) {
            return true;
        }
    }
    return false;
}

/* Any other address to listen on is one machine's own. */
static bool listens_everywhere(const char *address)
{
    return strncmp(address, "0.0.0.0:", strlen("0.0.0.0:")) == 0 || strncmp(address, "[::]:", strlen("[::]:")) == 0;
}

bool invitation_is_for_archive(const char *name)
{
    static const char *const names[] = {
        "--archive", INVITATION_ARCHIVE_KEY, "--keep", "--snapshot-every", "--archive-interval", "--restore-if-empty"};

    return IS_AMONG(name, names);
}

bool invitation_carries(const char *name, const char *value)
{
    static const char *const switches[] = {"--builtin-sqlite", "--restore-if-empty"};
    static const char *const names[] = {INVITATION_KEY, "--join", "--lock", "--data", "--db", "--files",
        "--files-exclude", "--files-max", "--trap", "--transactions", "--health-timeout", "--stop-timeout", "--address",
        "--may-differ"};

    if (value == NULL || IS_AMONG(name, switches)) {
        return IS_AMONG(name, switches);
    }
    if (strcmp(name, "--health") == 0) {
        return is_loopback_url(value);
    }
    if (strcmp(name, "--alert") == 0) {
        return is_url(value);
    }
    if (strcmp(name, "--probe") == 0) {
        return listens_everywhere(value);
    }
    return IS_AMONG(name, names) || invitation_is_for_archive(name);
}

/* ---- the format ---- */

const char *invitation_encode(const struct config *flags)
{
    static char encoded[sodium_base64_ENCODED_LEN(CONFIG_BYTES_MAX + HASH_BYTES, VARIANT)];
    static unsigned char bytes[CONFIG_BYTES_MAX + HASH_BYTES];
    const char *text = formatted("%z", config_text(flags));
    size_t n = strlen(text);

    if (n > CONFIG_BYTES_MAX) {
        return NULL;
    }
    memcpy(bytes, text, n + 1);
    crypto_generichash(bytes + n, HASH_BYTES, bytes, n, NULL, 0);
    sodium_bin2base64(encoded, sizeof encoded, bytes, n + HASH_BYTES, VARIANT);
    return formatted(INVITATION_PREFIX VERSION "%04x%s", (unsigned)strlen(encoded), encoded);
}

/* Copies only the characters that an invitation can have, which undoes a mail program's wrapping and quoting. */
static void keep_alphabet(const char *text, size_t size, char *out)
{
    for (size_t i = 0; i < size; i++) {
        unsigned char c = (unsigned char)text[i];

        /* A mail in quoted-printable has "=20" for a space, and the like. */
        if (c == '=' && i + 2 < size && isxdigit((unsigned char)text[i + 1]) && isxdigit((unsigned char)text[i + 2])) {
            i += 2;
        } else if (c < 0x80 && (isalnum(c) || c == '-' || c == '_')) {
            *out++ = (char)c;
        }
    }
    *out = '\0';
}

/* Refuses an invitation that has a flag which may not travel, or lacks one that is needed. */
static int check_flags(const struct config *flags, struct err *e)
{
    for (const struct config_line *line = flags->lines; line < flags->lines + flags->n; line++) {
        if (line->name == NULL || !invitation_carries(line->name, line->value)) {
            return err_set(e, DUST_REFUSED,
                "the invitation has a flag that this version of dust does not accept there. Install the same version "
                "as on the other machines");
        }
    }
    if (config_get(flags, INVITATION_KEY) == NULL || config_get(flags, "--join") == NULL ||
        config_get(flags, "--data") == NULL || config_get(flags, "--lock") == NULL) {
        return err_set(e, DUST_MISUSE, "the invitation is incomplete. " COPY_AGAIN);
    }
    return DUST_OK;
}

/* Decodes the base64 part of an invitation, verifies its hash, and parses and checks its flags. */
static int decode_rest(const char *rest, size_t length, struct config *out, struct err *e)
{
    static unsigned char bytes[CONFIG_BYTES_MAX + HASH_BYTES];
    unsigned char hash[HASH_BYTES];
    size_t n = 0;
    int rv;

    if (sodium_base642bin(bytes, sizeof bytes, rest, length, NULL, &n, NULL, VARIANT) != 0 || n < HASH_BYTES) {
        return err_set(e, DUST_MISUSE, "the invitation is cut short or changed. " COPY_AGAIN);
    }
    n -= HASH_BYTES;
    crypto_generichash(hash, sizeof hash, bytes, n, NULL, 0);
    if (memcmp(hash, bytes + n, sizeof hash) != 0) {
        return err_set(e, DUST_MISUSE, "the invitation is cut short or changed. " COPY_AGAIN);
    }

    /* The hash is no longer needed, so the text's terminator takes its place. */
    bytes[n] = '\0';
    rv = config_parse((const char *)bytes, "the invitation", out, e);
    if (rv == DUST_OK) {
        rv = check_flags(out, e);
    }
    if (rv != DUST_OK) {
        config_free(out);
    }
    return rv;
}

/* Finds the invitation in a text that a mail program may have wrapped, checks its version and its length, and decodes
 * its flags. */
int invitation_decode(const char *text, size_t size, struct config *out, struct err *e)
{
    static char kept[INPUT_MAX + 1];
    char digits[LENGTH_DIGITS + 1];
    const char *at;
    size_t length;

    keep_alphabet(text, size < INPUT_MAX ? size : INPUT_MAX, kept);
    at = strstr(kept, INVITATION_PREFIX);
    if (at == NULL) {
        return err_set(e, DUST_AGAIN, "there is no invitation in that text. `dust invite` prints one on a member");
    }
    at += strlen(INVITATION_PREFIX);
    if (strlen(at) < strlen(VERSION) + LENGTH_DIGITS) {
        return err_set(e, DUST_AGAIN, "the invitation is cut short. " COPY_AGAIN);
    }
    if (strncmp(at, VERSION, strlen(VERSION)) != 0) {
        return err_set(e, DUST_VERSION, "the invitation is from a later version of dust. Install that here too");
    }
    at += strlen(VERSION);
    snprintf(digits, sizeof digits, "%.*s", LENGTH_DIGITS, at);
    length = strtoul(digits, NULL, 16);

    /* The length tells where the invitation ends, because the text after it has lost its spaces too. */
    if (strlen(at + LENGTH_DIGITS) < length) {
        return err_set(e, DUST_AGAIN, "the invitation is cut short. " COPY_AGAIN);
    }
    return decode_rest(at + LENGTH_DIGITS, length, out, e);
}

/* ---- reading it ---- */

static struct termios terminal;

static void restore_terminal(void)
{
    tcsetattr(STDIN_FILENO, TCSAFLUSH, &terminal);
    fputc('\n', stderr);
}

/* Prompts for the invitation, and turns off the terminal's echo. It turns off line editing too, because that limits a
 * line to 4,096 characters. */
static void ask_without_echo(void)
{
    struct termios silent;

    tcgetattr(STDIN_FILENO, &terminal);
    silent = terminal;
    silent.c_lflag &= ~(tcflag_t)(ECHO | ICANON);
    silent.c_cc[VMIN] = 1;
    stop_before_ending(restore_terminal);
    tcsetattr(STDIN_FILENO, TCSANOW, &silent);
    fputs("Paste the invitation, and press Enter. It is not shown: ", stderr);
}

static bool has_more(int fd, int ms)
{
    return poll(&(struct pollfd){.fd = fd, .events = POLLIN}, 1, ms) > 0;
}

/* Reads lines until they hold a whole invitation, and decodes it. */
static int read_until_whole(int fd, struct config *out, struct err *e)
{
    static char text[INPUT_MAX];
    bool is_terminal = isatty(fd);
    int rv = DUST_AGAIN;
    size_t n = 0;

    /* Read byte by byte and no further than the last line, because the answer to a question may follow. */
    while (rv == DUST_AGAIN && n < sizeof text && read(fd, text + n, 1) == 1) {
        if (text[n++] != '\n') {
            continue;
        }
        rv = invitation_decode(text, n, out, e);
        if (is_terminal && n > 1 && !has_more(fd, PASTE_MS)) {
            break;
        }
    }

    /* The input may have ended without a line break. */
    return rv == DUST_AGAIN ? invitation_decode(text, n, out, e) : rv;
}

/* Reads and decodes an invitation from a file or from stdin. A terminal does not echo it, because it has the cluster
 * key. */
int invitation_read(const char *path, struct config *out)
{
    bool is_stdin = strcmp(path, "-") == 0, is_typed = is_stdin && isatty(STDIN_FILENO);
    int fd = is_stdin ? STDIN_FILENO : open(path, O_RDONLY | O_CLOEXEC);
    struct err e;
    int rv;

    if (fd < 0) {
        return complain(EXIT_USAGE, "cannot read the file of --invitation: %s. Give - to paste it", strerror(errno));
    }
    if (is_typed) {
        ask_without_echo();
    }
    rv = read_until_whole(fd, out, &e);
    if (is_typed) {
        stop_before_ending(NULL);
        restore_terminal();
    }
    if (!is_stdin) {
        close(fd);
    }
    return rv == DUST_OK ? EXIT_OK : complain(EXIT_FAILED, "%s", e.text);
}
