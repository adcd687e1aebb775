/* ext/member/option_table: the value of an option, from a URI, a variable, a flag or the data directory.
 *
 * The first byte chooses a row of the table, and the rest is the text. Only numbers, choices and switches are read, because
 * addresses have their own target. A text that is refused changes no option. An accepted value is within its bounds, and is the
 * same after writing it out and reading it again. */
#include "ext/member/option_table.h"
#include "tests/fuzz/fuzz.h"

static void check_option(const struct member_option *opt, const char *text)
{
    struct start_options o, again;
    char written[OPTION_VALUE_MAX];
    uint32_t value;
    struct err e;
    int rv;

    memset(&o, 0, sizeof o);
    memset(&again, 0, sizeof again);
    err_clear(&e);
    rv = option_parse(opt, FORM_PARAMETER, text, &o, &e);
    check_err(&e, rv);
    if (rv != DUST_OK) {
        check(rv == DUST_MISUSE && all_are(&o, 0, sizeof o));
        return;
    }
    value = option_get(opt, &o);
    check(opt->type != OPTION_NUMBER || (value >= opt->min && value <= opt->max));
    check(opt->type != OPTION_SWITCH || value <= 1);
    check(option_parse(opt, FORM_PARAMETER, option_text(opt, &o, written), &again, NULL) == DUST_OK);
    check(option_get(opt, &again) == value);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct input in = {data, size};
    const struct member_option *opt = &option_table[input_number(&in, 1) % option_count];
    char *text = strndup((const char *)in.p, in.left);

    check(text != NULL);
    if (opt->type == OPTION_NUMBER || opt->type == OPTION_CHOICE || opt->type == OPTION_SWITCH) {
        check_option(opt, text);
    }
    free(text);
    return 0;
}
