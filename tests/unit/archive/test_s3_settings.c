/* Which server the settings choose, and the checksum of an upload. Nothing here makes a request. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <sodium.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "tools/dust/archive/target/s3_settings.h"

#define EU "[default]\nregion = eu-west-3\n"
#define SERVICES                                                                                                       \
    "services = own\n[services own]\nsts =\n  endpoint_url = http://sts\ns3 =\n  endpoint_url = http://s3\n"

struct example {
    const char *url; /* NULL: ask for STS */
    const char *config, *variable;
    const char *expected; /* a URL, or a part of the error */
};

static const struct example examples[] = {
    {"s3://b/p", "", NULL, "https://b.s3.us-east-1.amazonaws.com"},
    {"s3://a.b", EU, NULL, "https://s3.eu-west-3.amazonaws.com/a.b"},
    {"s3://b?region=cn-north-1", EU, "AWS_REGION=x", "https://b.s3.cn-north-1.amazonaws.com.cn"},
    {"s3://b", EU "s3 =\n addressing_style = path\n", NULL, "https://s3.eu-west-3.amazonaws.com/b"},
    {"s3://b", EU "use_fips_endpoint = True\n", NULL, "https://b.s3-fips.eu-west-3.amazonaws.com"},
    {"s3://b", EU "use_fips_endpoint = true\n", "AWS_USE_FIPS_ENDPOINT=false", "https://b.s3.eu-west-3.amazonaws.com"},
    {"s3://b", EU, "AWS_USE_DUALSTACK_ENDPOINT=true", "https://b.s3.dualstack.eu-west-3.amazonaws.com"},
    {"s3://b", EU "s3 =\n use_dualstack_endpoint = true\n", "AWS_USE_FIPS_ENDPOINT=true",
        "https://b.s3-fips.dualstack.eu-west-3.amazonaws.com"},
    {"s3://b", EU "s3 =\n use_accelerate_endpoint = true\n", NULL, "https://b.s3-accelerate.amazonaws.com"},
    {"s3://a.b", EU "s3 =\n use_accelerate_endpoint = true\n", NULL, "use_accelerate_endpoint does not work"},
    {"s3://b", EU "use_fips_endpoint = yes\n", NULL, "use_fips_endpoint must be true or false"},
    {"s3://b", EU "use_fips_endpoint = true\n", "AWS_ENDPOINT_URL=https://own:443/", "https://own/b"},

    {"s3://b", EU "endpoint_url = http://all:9000/base/\n", NULL, "http://all:9000/base/b"},
    {"s3://b", EU "endpoint_url = http://all\n" SERVICES, NULL, "http://s3/b"},
    {"s3://b", EU SERVICES, "AWS_ENDPOINT_URL=http://variable", "http://variable/b"},
    {"s3://b?endpoint=http://[::1]:81", EU SERVICES, "AWS_ENDPOINT_URL_S3=http://variable", "http://[::1]:81/b"},
    {"s3://b", EU "services = absent\n", NULL, "[services absent], which is missing"},
    {"s3://b", EU "ignore_configured_endpoint_urls = true\n" SERVICES, "AWS_ENDPOINT_URL=http://variable",
        "https://b.s3.eu-west-3.amazonaws.com"},
    {"s3://b", "[default]\ns3 =\n  endpoint_url = http://nested\nregion = x\n", NULL, "http://nested/b"},
    {"s3://b", "[default]\nec2 =\n  endpoint_url = http://other\n", NULL, "https://b.s3.us-east-1.amazonaws.com"},
    {"s3://b", "[default]\n  region = x\n  Endpoint_URL: http://indented\n", NULL, "http://indented/b"},
    {"s3://b", EU "# endpoint_url = http://no\n[services default]\nendpoint_url = http://no\n", NULL,
        "https://b.s3.eu-west-3.amazonaws.com"},
    {"s3://b", EU "[ profile  \"a b\" ] ; note\nendpoint_url = http://quoted\n", "AWS_PROFILE=a b", "http://quoted/b"},
    {"s3://b", EU "endpoint_url = own:9000\n", NULL, "endpoint_url in the AWS profile must be http://"},
    {"s3://b?endpoint=http://own:70000", "", NULL, "must be http://"},
    {"s3://b?region=a/b", "", NULL, "not the name of a region"},

    {"s3://a.b?endpoint=https://own:9000&addressing_style=virtual", "", NULL, "https://a.b.own:9000"},
    {"s3://b?endpoint=https://own", EU "s3 =\n\taddressing_style = virtual\n", NULL, "https://b.own"},
    {"s3://b?endpoint=http://127.0.0.1", EU "s3 =\n addressing_style = virtual\n", NULL, "http://127.0.0.1/b"},
    {"s3://B_?endpoint=https://own&addressing_style=virtual", "", NULL, "cannot be part of a host name"},

    {NULL, EU, NULL, "https://sts.eu-west-3.amazonaws.com"},
    {NULL, EU, "AWS_ENDPOINT_URL_S3=http://s3", "https://sts.eu-west-3.amazonaws.com"},
    {NULL, EU "sts_regional_endpoints = legacy\n", NULL, "https://sts.amazonaws.com"},
    {NULL, EU "use_fips_endpoint = true\n", NULL, "https://sts-fips.eu-west-3.amazonaws.com"},
    {NULL, EU "use_fips_endpoint = true\n", "AWS_REGION=us-gov-west-1", "https://sts.us-gov-west-1.amazonaws.com"},
    {NULL, EU "use_dualstack_endpoint = true\n", NULL, "https://sts.eu-west-3.api.aws"},
    {NULL, EU "endpoint_url = http://all\n", NULL, "http://all"},
    {NULL, EU SERVICES, NULL, "http://sts"},
    {NULL, EU SERVICES, "AWS_ENDPOINT_URL_STS=http://variable", "http://variable"},
};

static int locate(const char *url, struct s3_settings *s, struct err *e)
{
    struct aws_config config;
    int rv;

    if (url != NULL) {
        return s3_settings_read(url, s, e);
    }
    assert_int_equal(aws_config_read(&config, &(struct aws_choice){.profile = ""}, e), DUST_OK);
    rv = aws_endpoint_of_sts(&config, &s->endpoint, e);
    aws_config_free(&config);
    return rv;
}

static void the_settings_choose_the_server(void **state)
{
    const char *given = getenv("CMOCKA_MESSAGE_OUTPUT"); /* cmocka reads it again for each message */
    char format[16];

    (void)state;
    snprintf(format, sizeof format, "%s", given != NULL ? given : "STDOUT");
    for (const struct example *x = examples; x < examples + sizeof examples / sizeof examples[0]; x++) {
        int fd = memfd_create("config", 0);
        char path[64], found[2 * ENDPOINT_URL_MAX];
        struct s3_settings s;
        struct err e;

        assert_int_equal(write(fd, x->config, strlen(x->config)), strlen(x->config));
        snprintf(path, sizeof path, "/proc/self/fd/%d", fd);
        clearenv();
        setenv("CMOCKA_MESSAGE_OUTPUT", format, 1);
        setenv("AWS_CONFIG_FILE", path, 1);
        setenv("AWS_SHARED_CREDENTIALS_FILE", "/dev/null", 1);
        if (x->variable != NULL) {
            putenv((char *)x->variable);
        }
        if (locate(x->url, &s, &e) == DUST_OK) {
            snprintf(found, sizeof found, "%s%s", s.endpoint.origin, s.endpoint.path);
            assert_string_equal(found, x->expected);
        } else if (e.code != DUST_MISUSE || strstr(e.text, x->expected) == NULL) {
            fail_msg("expected %s, but: %s", x->expected, e.text);
        }
        close(fd);
    }
}

static void only_loopback_is_taken_for_it(void **state)
{
    static const char *const yes[] = {"http://127.1.2.3/", "HTTP://[::1]:1", "http://LocalHost", "http://b.localhost"};
    static const char *const no[] = {"http://127.example", "http://127.0.0.1.example", "http://localhost.example"};
    struct aws_endpoint p;

    (void)state;
    for (size_t i = 0; i < sizeof yes / sizeof yes[0]; i++) {
        assert_true(aws_endpoint_parse(&p, yes[i]) && p.is_loopback);
    }
    for (size_t i = 0; i < sizeof no / sizeof no[0]; i++) {
        assert_true(aws_endpoint_parse(&p, no[i]) && !p.is_loopback);
    }
    assert_false(aws_endpoint_parse(&p, "http://127.0.0.1:80@example/"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_settings_choose_the_server),
        cmocka_unit_test(only_loopback_is_taken_for_it),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
