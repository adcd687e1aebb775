#include "tools/dust/run/own_sqlite.h"

#include <elf.h>
#include <fcntl.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>

#include "vfs/util/fd.h"

#define NOTES_BYTES 8192U

/* Returns whether the ELF file names a dynamic linker, and copies its path to `loader` unless that is NULL. */
static bool has_interpreter(const uint8_t *file, size_t size, const Elf64_Ehdr *h, char *loader)
{
    Elf64_Phdr p;

    for (unsigned i = 0; i < h->e_phnum; i++) {
        /* A file that is cut short is not called static. */
        if (h->e_phoff > size || size - h->e_phoff < (i + 1) * sizeof p) {
            return true;
        }
        memcpy(&p, file + h->e_phoff + i * sizeof p, sizeof p);
        if (p.p_type == PT_INTERP) {
            if (loader != NULL && p.p_offset < size && p.p_filesz <= size - p.p_offset && p.p_filesz < PATH_MAX) {
                memcpy(loader, file + p.p_offset, p.p_filesz);
                loader[p.p_filesz] = '\0';
            }
            return true;
        }
    }
    return false;
}

/* Returns whether SQLite is compiled into the file, by two texts that only the library itself has, also in Go or
 * WebAssembly. They are reversed here, so that the command does not find them in itself. */
static bool has_sqlite(const uint8_t *file, size_t size)
{
    static const char *const reversed[] = {"demroflam si egami ksid esabatad", ")s%( amehcs esabatad demroflam"};
    char text[64];

    for (size_t i = 0; i < sizeof reversed / sizeof reversed[0]; i++) {
        size_t n = strlen(reversed[i]);

        /* The volatile read keeps the compiler from storing the text the right way round. */
        for (size_t k = 0; k < n; k++) {
            text[k] = *(const volatile char *)&reversed[i][n - 1 - k];
        }
        if (memmem(file, size, text, n) == NULL) {
            return false;
        }
    }
    return true;
}

/* Go's linker writes a note with the owner "Go". Only the beginning of the file is searched, where the notes are. */
static bool has_go_note(const uint8_t *file, size_t size)
{
    static const uint8_t type_and_owner[] = {4, 0, 0, 0, 'G', 'o', 0, 0};

    return memmem(file, size < NOTES_BYTES ? size : NOTES_BYTES, type_and_owner, sizeof type_and_owner) != NULL;
}

/* Maps a program's file, and returns its traits. With `loader`, it copies the dynamic linker's path there, and skips
 * the slow search for SQLite. */
static struct program_traits inspect(const char *path, char *loader)
{
    struct program_traits traits = {.is_static = false};
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    struct stat st;
    size_t size = fd >= 0 && fstat(fd, &st) == 0 ? (size_t)st.st_size : 0;
    void *file = size >= sizeof(Elf64_Ehdr) ? mmap(NULL, size, PROT_READ, MAP_PRIVATE, fd, 0) : MAP_FAILED;
    const Elf64_Ehdr *h = file;

    if (file != MAP_FAILED && memcmp(h->e_ident, ELFMAG, SELFMAG) == 0 && h->e_ident[EI_CLASS] == ELFCLASS64 &&
        h->e_phentsize == sizeof(Elf64_Phdr)) {
        traits.is_static = !has_interpreter(file, size, h, loader);
        traits.has_own_sqlite = loader == NULL && has_sqlite(file, size);
        traits.is_go = has_go_note(file, size);
    }
    if (file != MAP_FAILED) {
        munmap(file, size);
    }
    fd_close(fd);
    return traits;
}

struct program_traits program_traits_of(const char *path)
{
    return inspect(path, NULL);
}

bool program_loader_of(const char *path, char out[PATH_MAX])
{
    out[0] = '\0';
    inspect(path, out);
    return out[0] != '\0';
}
