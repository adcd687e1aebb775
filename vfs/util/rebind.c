/* See rebind.h. The tables are described in elf(5). */
#include "vfs/util/rebind.h"

#include <dlfcn.h>
#include <link.h>
#include <stdbool.h>
#include <stdint.h>
#include <string.h>
#include <sys/auxv.h>
#include <sys/mman.h>

#if defined(__x86_64__)
#define IS_SLOT(type) ((type) == R_X86_64_JUMP_SLOT || (type) == R_X86_64_GLOB_DAT)
#elif defined(__aarch64__)
#define IS_SLOT(type) ((type) == R_AARCH64_JUMP_SLOT || (type) == R_AARCH64_GLOB_DAT)
#else
#define IS_SLOT(type) false
#define IS_UNKNOWN_MACHINE
#endif

struct search {
    const char *name;
    uintptr_t address;     /* in the one object to look at, or 0 */
    uintptr_t original;    /* the definition that was found */
    uintptr_t stub;        /* the same, or its stub in the executable */
    uintptr_t replacement; /* 0: change nothing */
    int n_passed;          /* objects before the one that has `address` */
};

static const ElfW(Phdr) * segment_at(const struct dl_phdr_info *object, uint32_t type, uintptr_t address)
{
    for (unsigned i = 0; i < object->dlpi_phnum; i++) {
        const ElfW(Phdr) *segment = &object->dlpi_phdr[i];

        if (segment->p_type == type && address - (object->dlpi_addr + segment->p_vaddr) < segment->p_memsz) {
            return segment;
        }
    }
    return NULL;
}

static uintptr_t dynamic_value(const struct dl_phdr_info *object, long tag)
{
    const ElfW(Dyn) *entry = NULL;

    for (unsigned i = 0; i < object->dlpi_phnum; i++) {
        if (object->dlpi_phdr[i].p_type == PT_DYNAMIC) {
            entry = (const void *)(object->dlpi_addr + object->dlpi_phdr[i].p_vaddr);
        }
    }
    for (; entry != NULL && entry->d_tag != DT_NULL; entry++) {
        if (entry->d_tag == tag) {
            return entry->d_un.d_val;
        }
    }
    return 0;
}

/* glibc has added the object's base to the value, unless the dynamic section is read-only. */
static const void *dynamic_table(const struct dl_phdr_info *object, long tag)
{
    uintptr_t value = dynamic_value(object, tag);

    if (value != 0 && segment_at(object, PT_LOAD, value) == NULL) {
        value += object->dlpi_addr;
    }
    return (const void *)value;
}

/* Writes one word into a loaded object, and makes its page writable for that moment. Readers are the dynamic linker and
 * call instructions, which ThreadSanitizer cannot pair with this store. */
__attribute__((no_sanitize("thread"))) static void store(
    const struct dl_phdr_info *object, uintptr_t address, uintptr_t value)
{
    uintptr_t page_bytes = getauxval(AT_PAGESZ), page = address & ~(page_bytes - 1);
    const ElfW(Phdr) *segment = segment_at(object, PT_LOAD, address);
    bool is_relro = segment_at(object, PT_GNU_RELRO, page + page_bytes - 1) != NULL;
    int protection = PROT_READ;

    if (segment == NULL) {
        return;
    }

    /* Work out the page's present protection, to restore it. The dynamic linker has made a RELRO page read-only. */
    if ((segment->p_flags & PF_X) != 0) {
        protection |= PROT_EXEC;
    }
    if ((segment->p_flags & PF_W) != 0 && !is_relro) {
        protection |= PROT_WRITE;
    }
    if (mprotect((void *)page, page_bytes, protection | PROT_WRITE) == 0) {
        *(volatile uintptr_t *)address = value;
        mprotect((void *)page, page_bytes, protection);
    }
}

static uint32_t gnu_hash(const char *name)
{
    uint32_t hash = 5381;

    for (; *name != '\0'; name++) {
        hash = hash * 33 + (unsigned char)*name;
    }
    return hash;
}

/* Looks up a function in an object's GNU hash table. The hash table has a header, a Bloom filter, the first symbol of
 * each bucket, and a word for each symbol, whose lowest bit ends its bucket. */
static const ElfW(Sym) * definition_in(const struct dl_phdr_info *object, const char *name)
{
    const struct {
        uint32_t n_buckets, first_symbol, n_filter_words, shift;
        uintptr_t filter[];
    } *table = dynamic_table(object, DT_GNU_HASH);
    const ElfW(Sym) *symbols = dynamic_table(object, DT_SYMTAB);
    const char *names = dynamic_table(object, DT_STRTAB);
    const uint32_t *buckets;

    if (table == NULL || table->n_buckets == 0 || symbols == NULL || names == NULL) {
        return NULL;
    }
    buckets = (const uint32_t *)(table->filter + table->n_filter_words);
    for (uint32_t i = buckets[gnu_hash(name) % table->n_buckets]; i != 0; i++) {
        bool is_function = symbols[i].st_shndx != SHN_UNDEF && ELF64_ST_TYPE(symbols[i].st_info) == STT_FUNC;

        if (is_function && strcmp(names + symbols[i].st_name, name) == 0) {
            return &symbols[i];
        }
        if ((buckets[table->n_buckets + i - table->first_symbol] & 1) != 0) {
            break;
        }
    }
    return NULL;
}

static int visit_definition(struct dl_phdr_info *object, size_t size, void *ctx)
{
    struct search *s = ctx;
    const ElfW(Sym) *symbol = definition_in(object, s->name);

    (void)size;
    if (symbol == NULL) {
        return 0;
    }
    s->original = object->dlpi_addr + symbol->st_value;
    if (s->replacement != 0) {
        store(object, (uintptr_t)&symbol->st_value, s->replacement - object->dlpi_addr);
    }
    return 1;
}

/* Decides whether a slot with this target may be changed, which it may not if another tool has redirected it. A slot
 * that has not been used yet points into its own object. It will be filled from the symbol table. */
static bool is_to_replace(const struct dl_phdr_info *object, const struct search *s, uintptr_t target)
{
    if (target == s->original) {
        return true;
    }
    return s->address != 0 && (target == s->stub || segment_at(object, PT_LOAD, target) != NULL);
}

/* Redirects the slots for the function in one of an object's relocation tables, from the entry `first` on. */
static void replace_slots(
    const struct dl_phdr_info *object, const struct search *s, long table_tag, long size_tag, size_t first)
{
    const ElfW(Rela) *relocations = dynamic_table(object, table_tag);
    const ElfW(Sym) *symbols = dynamic_table(object, DT_SYMTAB);
    const char *names = dynamic_table(object, DT_STRTAB);
    size_t n = dynamic_value(object, size_tag) / sizeof *relocations;

    if (relocations == NULL || symbols == NULL || names == NULL) {
        return;
    }
    for (size_t i = first; i < n; i++) {
        uintptr_t slot = object->dlpi_addr + relocations[i].r_offset;
        uint64_t info = relocations[i].r_info;

        if (!IS_SLOT(ELF64_R_TYPE(info)) || !is_to_replace(object, s, *(uintptr_t *)slot)) {
            continue;
        }
        if (strcmp(names + symbols[ELF64_R_SYM(info)].st_name, s->name) == 0) {
            store(object, slot, s->replacement);
        }
    }
}

static int visit_slots(struct dl_phdr_info *object, size_t size, void *ctx)
{
    const struct search *s = ctx;

    (void)size;
    if (s->address == 0 || segment_at(object, PT_LOAD, s->address) != NULL) {
        replace_slots(object, s, DT_JMPREL, DT_PLTRELSZ, 0);
        replace_slots(object, s, DT_RELA, DT_RELASZ, dynamic_value(object, DT_RELACOUNT)); /* those have no symbol */
    }
    return 0;
}

static int visit_until_address(struct dl_phdr_info *object, size_t size, void *ctx)
{
    struct search *s = ctx;

    (void)size;
    if (segment_at(object, PT_LOAD, s->address) != NULL) {
        return 1;
    }
    s->n_passed++;
    return 0;
}

void *rebind_find(const char *name)
{
    struct search s = {.name = name};

#ifndef IS_UNKNOWN_MACHINE
    dl_iterate_phdr(visit_definition, &s);
#endif
    return (void *)s.original;
}

void rebind_in(const void *address, const char *name, void *replacement)
{
    struct search s = {.name = name, .address = (uintptr_t)address, .replacement = (uintptr_t)replacement};

    s.original = (uintptr_t)rebind_find(name);
    s.stub = (uintptr_t)dlsym(RTLD_DEFAULT, name);
    dl_iterate_phdr(visit_slots, &s);
}

void rebind_everywhere(const char *name, void *replacement)
{
    struct search s = {.name = name, .replacement = (uintptr_t)replacement};
    Dl_info unused;

    dl_iterate_phdr(visit_definition, &s);
    if (rebind_find(name) != replacement) {
        return;
    }
    /* This waits for a dlopen() in another thread, whose pages must stay writable. A later one finds the replacement. */
    dladdr(replacement, &unused);
    dl_iterate_phdr(visit_slots, &s);
}

int rebind_object_number(const void *address)
{
    struct search s = {.address = (uintptr_t)address};

    return dl_iterate_phdr(visit_until_address, &s) != 0 ? s.n_passed : -1;
}
