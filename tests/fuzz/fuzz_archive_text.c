/* The text that the archive code reads: object names, S3's XML, credentials, URLs, SQL to search, and times. Each
 * reader gets the whole input. */
#include <ctype.h>

#include "tests/fuzz/fuzz.h"
#include "tools/dust/archive/aws/credential_reply.h"
#include "tools/dust/archive/aws/s3_reply.h"
#include "tools/dust/archive/format/names.h"
#include "tools/dust/archive/target/s3_settings.h"
#include "tools/dust/archive/util/match.h"
#include "tools/dust/common/times.h"
#include "vfs/util/quantity.h"
#include "vfs/util/wall_clock.h"

#define NOW_US ((uint64_t)1800000000 * 1000000)
#define YEAR_10000_US ((uint64_t)253402300800 * 1000000)

static void read_names(const char *text)
{
    struct snapshot_id id;
    uint64_t number;
    unsigned kinds = name_read_cluster(text, &number) + name_read_log(text, &number) + name_read_snapshot(text, &id) +
                     name_read_piece(text, &id, &number);

    check(kinds == 0 || (kinds == 1 && text[strspn(text, "0123456789-")] == '\0'));
}

static void read_xml(const uint8_t *data, size_t size)
{
    char *copy = (char *)exact_copy(data, size), key[24], code[S3_CODE_MAX], problem[S3_PROBLEM_MAX];
    struct s3_reply reply = {copy, copy + size};

    s3_reply_is_listing(reply);
    s3_reply_is_cut_listing(reply);
    s3_reply_classify(reply);
    s3_reply_problem(reply, "secret", code, problem);
    check(strchr(problem, '\n') == NULL);
    for (const char *before = reply.at; s3_reply_next(&reply, "Key", key, sizeof key); before = reply.at) {
        check(reply.at > before && reply.at < reply.end && strlen(key) < sizeof key);
    }
    free(copy);
}

static void read_credentials(const uint8_t *data, size_t size)
{
    static struct credentials keys;
    struct buffer reply = {.data = exact_copy(data, size), .len = size};

    for (int is_xml = 0; is_xml < 2; is_xml++) {
        if ((is_xml ? credentials_from_xml : credentials_from_json)(&keys, &reply, NULL) == DUST_OK) {
            check(keys.access_key[0] != '\0' && keys.secret_key[0] != '\0');
            check(strpbrk(keys.access_key, "\r\n") == NULL && strpbrk(keys.token, "\r\n") == NULL);
        }
    }
    buffer_free(&reply);
}

static void read_url(const char *text)
{
    static struct s3_settings settings;
    char url[512];

    snprintf(url, sizeof url, "s3://%s", text);
    if (s3_settings_read(url, &settings, NULL) == DUST_OK) {
        size_t n = strlen(settings.prefix);

        check(strncmp(settings.endpoint.origin, "http", 4) == 0 && strchr(settings.endpoint.origin, '@') == NULL);
        check(n == 0 || (settings.prefix[0] != '/' && settings.prefix[n - 1] == '/'));
    }
}

static void search(char *text)
{
    static struct match match;
    size_t n = strlen(text), before = 0;

    if (match.wanted.data == NULL) {
        check(match_init(&match, "Ȿ x", NULL) == DUST_OK);
    }
    for (unsigned round = 0; round < 2; round++) {
        bool found = match_contains(&match, text, n);

        check(match.sql.len <= 2 * n && (round == 0 || match.sql.len == before));
        check(found || strstr(text, "Ȿ X") == NULL);
        before = match.sql.len;
        for (size_t i = 0; i < n; i++) {
            text[i] = (char)toupper((unsigned char)text[i]);
        }
    }
}

static void read_times(const char *text)
{
    char printed[TIME_TEXT_SIZE];
    uint64_t value, again;

    check(!quantity_duration(text, 1, &value) || value <= DURATION_MAX_MS);
    check(!quantity_size(text, 1024, &value) || value % 1024 == 0);
    if (parse_time(text, NOW_US, &value) && value < YEAR_10000_US) {
        check(parse_time(time_text(value, printed), NOW_US, &again) && again == value);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static bool is_ready;
    char *text = must_alloc(size + 1);

    if (!is_ready) { /* so that no real settings are read */
        setenv("AWS_SHARED_CREDENTIALS_FILE", "/dev/null", 1);
        setenv("AWS_CONFIG_FILE", "/dev/null", 1);
        is_ready = true;
    }
    input_bytes(&(struct input){data, size}, text, size + 1);
    read_names(text);
    read_xml(data, size);
    read_credentials(data, size);
    read_url(text);
    read_times(text);
    search(text);
    free(text);
    return 0;
}
