/* tools/dust/setup/invitation: the line that lets another machine join.
 *
 * If the first byte is odd, the rest is a text of flags, of which the target makes an invitation with a correct hash. Otherwise the
 * rest is what a user has pasted. An invitation that is refused leaves no flags behind. One that is accepted is complete, has no
 * flag that runs a command, and survives encoding and a mail program's quoting. A changed character in it is noticed. */
#include "tests/fuzz/config_checks.h"
#include "tools/dust/cli/stop.h"
#include "tools/dust/setup/invitation.h"

#define HASH_BYTES 16
#define VARIANT sodium_base64_VARIANT_URLSAFE_NO_PADDING
#define HEAD_LENGTH (sizeof INVITATION_PREFIX "1-0000" - 1)
#define MAIL_COLUMNS 20

/* Only the reader of a terminal calls this. The real one would bring most of the command with it. */
void stop_before_ending(void (*step)(void))
{
    check(step == NULL);
}

static bool is_refused(const char *text, size_t size)
{
    static struct config flags;

    return invitation_decode(text, size, &flags, NULL) != DUST_OK && flags.n == 0;
}

static void check_flags(const struct config *flags)
{
    static const char *const required[] = {INVITATION_KEY, "--join", "--data", "--lock"};

    for (size_t i = 0; i < sizeof required / sizeof required[0]; i++) {
        check(config_get(flags, required[i]) != NULL);
    }
    for (const struct config_line *line = flags->lines; line < flags->lines + flags->n; line++) {
        check(line->name != NULL && invitation_carries(line->name, line->value));
        if (strcmp(line->name, "--health") == 0 || strcmp(line->name, "--alert") == 0) {
            /* Anything but a URL would be run as a command. */
            check(strncasecmp(line->value, "http://", 7) == 0 || strncasecmp(line->value, "https://", 8) == 0);
        }
    }
}

static void check_quoted_by_mail(const char *line, const struct config *flags)
{
    static struct config again;
    char *mail = must_alloc(2 * strlen(line));
    size_t n = 0;

    for (size_t i = 0; line[i] != '\0'; i++) {
        if (i % MAIL_COLUMNS == 0) {
            mail[n++] = '\n';
            mail[n++] = '>';
        }
        mail[n++] = line[i];
    }
    check(invitation_decode(mail, n, &again, NULL) == DUST_OK);
    check_same_config(flags, &again);
    config_free(&again);
    free(mail);
}

static void check_damage_is_noticed(const char *line, size_t choice)
{
    size_t n = strlen(line);
    char *copy = (char *)exact_copy(line, n);
    char *changed = copy + HEAD_LENGTH + choice % (n - HEAD_LENGTH);

    check(is_refused(copy, choice % n));
    *changed = *changed == 'A' ? 'B' : 'A';
    check(is_refused(copy, n));
    free(copy);
}

static void check_pasted(const void *data, size_t size)
{
    static struct config flags;
    char *text = (char *)exact_copy(data, size);
    const char *line;
    struct err e;
    int rv;

    err_clear(&e);
    rv = invitation_decode(text, size, &flags, &e);
    free(text);
    check_err(&e, rv);
    if (rv != DUST_OK) {
        check(flags.n == 0);
        return;
    }
    check_flags(&flags);
    line = invitation_encode(&flags);
    if (line != NULL) {
        check_quoted_by_mail(line, &flags);
        check_damage_is_noticed(line, size * size);
    }
    config_free(&flags);
}

/* A second encoder, written from the format, so that any text reaches the code behind the hash. */
static void check_hashed(const uint8_t *data, size_t size)
{
    size_t room = sodium_base64_encoded_len(size + HASH_BYTES, VARIANT);
    uint8_t *bytes = must_alloc(size + HASH_BYTES);
    char *line = must_alloc(HEAD_LENGTH + room);

    memcpy(bytes, data, size);
    blake(bytes + size, data, size);
    snprintf(line, HEAD_LENGTH + 1, INVITATION_PREFIX "1-%04x", (unsigned)(uint16_t)(room - 1));
    sodium_bin2base64(line + HEAD_LENGTH, room, bytes, size + HASH_BYTES, VARIANT);
    check_pasted(line, strlen(line));
    free(line);
    free(bytes);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0) {
        return 0;
    }
    if (data[0] % 2 == 1) {
        check_hashed(data + 1, size - 1);
    } else {
        check_pasted(data + 1, size - 1);
    }
    return 0;
}
