/* own_sqlite: what `dust run` concludes from a program's file. A wrong answer leaves a database unreplicated. */
#include <elf.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include <cmocka.h>

#include "tools/dust/run/own_sqlite.h"

#define LOADER "/lib/ld.so"
#define ONE_TEXT "database disk image is malformed"
#define BOTH_TEXTS "malformed database schema (%s)" ONE_TEXT

struct image {
    Elf64_Ehdr header;
    Elf64_Phdr segments[2];
    char loader[sizeof LOADER], texts[96];
};

static const struct image dynamic = {
    .header = {.e_ident = {ELFMAG0, ELFMAG1, ELFMAG2, ELFMAG3, ELFCLASS64},
        .e_phoff = offsetof(struct image, segments),
        .e_phentsize = sizeof(Elf64_Phdr),
        .e_phnum = 2},
    .segments = {{.p_type = PT_LOAD},
        {.p_type = PT_INTERP, .p_offset = offsetof(struct image, loader), .p_filesz = sizeof LOADER}},
    .loader = LOADER,
};

/* `loader` is "" if there is none. */
static void assert_judged(
    const struct image *image, size_t size, bool is_static, bool has_own_sqlite, const char *loader)
{
    int fd = memfd_create("program", 0);
    char path[32], found[PATH_MAX];

    assert_int_equal(write(fd, image, size), size);
    snprintf(path, sizeof path, "/proc/self/fd/%d", fd);
    assert_int_equal(program_traits_of(path).is_static, is_static);
    assert_int_equal(program_traits_of(path).has_own_sqlite, has_own_sqlite);
    assert_string_equal(program_loader_of(path, found) ? found : "", loader);
    close(fd);
}

static void test_a_program_without_a_loader_is_static(void **state)
{
    struct image image = dynamic;

    (void)state;
    assert_judged(&image, sizeof image, false, false, LOADER);
    image.segments[1].p_type = PT_LOAD;
    assert_judged(&image, sizeof image, true, false, "");
}

static void test_quoting_one_message_is_not_having_sqlite(void **state)
{
    struct image image = dynamic;

    (void)state;
    memcpy(image.texts, ONE_TEXT, sizeof ONE_TEXT);
    assert_judged(&image, sizeof image, false, false, LOADER);
    memcpy(image.texts, BOTH_TEXTS, sizeof BOTH_TEXTS);
    assert_judged(&image, offsetof(struct image, texts) + strlen(BOTH_TEXTS), false, true, LOADER);
}

static void test_a_go_program_is_known_by_its_note(void **state)
{
    static const char note[] = {4, 0, 0, 0, 'G', 'o', 0, 0};
    struct image image = dynamic;
    int fd = memfd_create("program", 0);
    char path[32];

    (void)state;
    snprintf(path, sizeof path, "/proc/self/fd/%d", fd);
    assert_int_equal(pwrite(fd, &image, sizeof image, 0), sizeof image);
    assert_false(program_traits_of(path).is_go);
    memcpy(image.texts, note, sizeof note);
    assert_int_equal(pwrite(fd, &image, sizeof image, 0), sizeof image);
    assert_true(program_traits_of(path).is_go);
    close(fd);
}

static void test_only_64_bit_elf_files_are_judged(void **state)
{
    struct image image = {.header = dynamic.header, .texts = BOTH_TEXTS};

    (void)state;
    assert_judged(&image, sizeof image, true, true, "");
    image.header.e_ident[EI_CLASS] = ELFCLASS32;
    assert_judged(&image, sizeof image, false, false, "");
    image.header = dynamic.header;
    memcpy(image.header.e_ident, "#!", 2);
    assert_judged(&image, sizeof image, false, false, "");
}

static void test_nothing_is_read_beyond_a_damaged_file(void **state)
{
    struct image image = dynamic;

    (void)state;
    for (size_t size = 0; size < offsetof(struct image, texts); size++) {
        assert_judged(&image, size, false, false, "");
    }
    image.segments[1].p_offset = UINT64_MAX;
    assert_judged(&image, sizeof image, false, false, "");
    image.header.e_phoff = UINT64_MAX;
    assert_judged(&image, sizeof image, false, false, "");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_program_without_a_loader_is_static),
        cmocka_unit_test(test_quoting_one_message_is_not_having_sqlite),
        cmocka_unit_test(test_a_go_program_is_known_by_its_note),
        cmocka_unit_test(test_only_64_bit_elf_files_are_judged),
        cmocka_unit_test(test_nothing_is_read_beyond_a_damaged_file),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
