/* The text that the archive code reads: object names, S3's XML, URLs, SQL to search, and times. Each reader gets the
 * whole input. */
#include <ctype.h>

#include "tests/fuzz/fuzz.h"
#include "tools/archive/match.h"
#include "tools/archive/names.h"
#include "tools/archive/s3_reply.h"
#include "tools/archive/s3_settings.h"
#include "tools/dust/times.h"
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
    char *copy = (char *)exact_copy(data, size), key[24];
    struct s3_reply reply = {copy, copy + size};

    s3_reply_is_listing(reply);
    s3_reply_find(reply, "Code", key, sizeof key);
    for (const char *before = reply.at; s3_reply_next(&reply, "Key", key, sizeof key); before = reply.at) {
        check(reply.at > before && reply.at < reply.end && strlen(key) < sizeof key);
    }
    free(copy);
}

static void read_url(const char *text)
{
    static struct s3_settings settings;
    char url[512];

    snprintf(url, sizeof url, "s3://%s", text);
    if (s3_settings_read(url, &settings, NULL) == DUST_OK) {
        size_t n = strlen(settings.prefix);

        check(strncasecmp(settings.base, "http", 4) == 0 && strchr(settings.base, '@') == NULL);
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

    check(!parse_duration(text, &value) || value <= DURATION_MAX_MS);
    if (parse_time(text, NOW_US, &value) && value < YEAR_10000_US) {
        check(parse_time(time_text(value, printed), NOW_US, &again) && again == value);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static bool is_ready;
    char *text = must_alloc(size + 1);

    if (!is_ready) { /* so that no real settings are read */
        setenv("AWS_ACCESS_KEY_ID", "id", 1);
        setenv("AWS_SECRET_ACCESS_KEY", "secret", 1);
        setenv("AWS_SHARED_CREDENTIALS_FILE", "/dev/null", 1);
        setenv("AWS_CONFIG_FILE", "/dev/null", 1);
        is_ready = true;
    }
    input_bytes(&(struct input){data, size}, text, size + 1);
    read_names(text);
    read_xml(data, size);
    read_url(text);
    read_times(text);
    search(text);
    free(text);
    return 0;
}
