/* The released forms of JSON values. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>
#include <float.h>
#include <math.h>

#include "tools/dust/common/json.h"
#include "tools/dust/common/utf8.h"

static char out[256];

static const char *ended(char *end)
{
    *end = '\0';
    return out;
}

static void test_text(void **state)
{
    static const uint8_t text[] = "a\"\\\n\0\x1f\x7f\xc2\x85\xc2\xa0\xff\xe2\x82";

    (void)state;
    assert_string_equal(ended(json_text(out, text, sizeof text - 1, JSON_HTTP)),
        "a\\\"\\\\\\n\\u0000\\u001f\x7f\xc2\x85\xc2\xa0\\ufffd\\ufffd\\ufffd");
    assert_string_equal(ended(json_text(out, text, sizeof text - 1, JSON_FEED)),
        "a\\\"\\\\\\n\\u0000\\u001f\\u007f\\u0085\xc2\xa0\xef\xbf\xbd\xef\xbf\xbd\xef\xbf\xbd");
    assert_string_equal(ended(json_text(out, text, sizeof text - 1, JSON_COMMAND)),
        "a\\\"\\\\\\n\\u0000\\u001f\\u007f\\u0085\xc2\xa0\\ufffd\\ufffd\\ufffd");
}

static void test_a_part_splits_no_character(void **state)
{
    static const uint8_t text[] = "a\xf0\x9f\x98\x80\x80\x80\x80\x80";

    (void)state;
    assert_int_equal(utf8_part_size(text, 9, 1), 1);
    assert_int_equal(utf8_part_size(text, 9, 2), 5);
    assert_int_equal(utf8_part_size(text, 3, 2), 3);
    assert_int_equal(utf8_part_size(text, 9, 20), 9);
}

static void test_numbers(void **state)
{
    static const struct {
        double value;
        const char *forms[3];
    } reals[] = {{1, {"1", "1.0", "1"}}, {-0.0, {"-0", "-0.0", "-0"}}, {1e-7, {"1e-7", "1e-07", "1e-07"}},
        {1e20, {"100000000000000000000", "1e+20", "1e+20"}},
        {1.0 / 3, {"0.3333333333333333", "0.3333333333333333", "0.33333333333333331"}},
        {-DBL_MAX, {"-1.7976931348623157e+308", "-1.7976931348623157e+308", "-1.7976931348623157e+308"}},
        {-INFINITY, {"-9e999", "-1e999", "-1e999"}}};

    (void)state;
    for (size_t i = 0; i < sizeof reals / sizeof *reals; i++) {
        for (enum json_dialect dialect = JSON_HTTP; dialect <= JSON_COMMAND; dialect++) {
            assert_string_equal(ended(json_real(out, reals[i].value, dialect)), reals[i].forms[dialect]);
        }
    }
    assert_string_equal(ended(json_integer(out, 0)), "0");
    assert_string_equal(ended(json_integer(out, INT64_MIN)), "-9223372036854775808");
}

static void test_base64(void **state)
{
    static const char *const forms[] = {"", "AA==", "AP8=", "AP/+", "AP/+QQ=="};

    (void)state;
    for (size_t n = 0; n < sizeof forms / sizeof *forms; n++) {
        assert_string_equal(ended(json_base64(out, (const uint8_t[]){0, 0xff, 0xfe, 'A'}, n)), forms[n]);
        assert_int_equal(strlen(out), JSON_BASE64_SIZE(n));
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_text), cmocka_unit_test(test_a_part_splits_no_character),
        cmocka_unit_test(test_numbers), cmocka_unit_test(test_base64)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
