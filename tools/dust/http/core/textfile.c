#include "tools/dust/http/core/textfile.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "tools/dust/common/utf8.h"
#include "vfs/util/fd.h"
#include "vfs/util/text_check.h"

#define TEXT_MAX ((size_t)4 << 20)

/* Reads a whole text file of at most TEXT_MAX bytes into a new string. */
char *textfile_read(const char *flag, const char *path, char error[HTTP_ERROR_MAX])
{
    FILE *file = fopen(path, "re");
    char *text = file != NULL ? malloc(TEXT_MAX + 1) : NULL;

    /* Ask for one byte more than the limit, to notice a file that is too large. */
    size_t n = text != NULL ? fread(text, 1, TEXT_MAX + 1, file) : 0;
    const char *problem = NULL;
    struct text_fault fault;

    if (text == NULL || ferror(file)) {
        problem = strerror(errno);
    } else if (n > TEXT_MAX) {
        problem = "it is larger than 4 MiB";
    }
    stream_close(file);
    if (text == NULL || problem != NULL) {
        snprintf(error, HTTP_ERROR_MAX, "%s: cannot read %.700s: %s. Check the file", flag, path, problem);
        free(text);
        return NULL;
    }

    /* Other bytes are left to the file's parser, because a PEM file may have anything between its blocks. */
    if (memchr(text, '\0', n) != NULL && !text_check(text, n, 1, &fault)) {
        snprintf(error, HTTP_ERROR_MAX, "%s: %s", flag, text_fault_describe(&fault, path, (char[TEXT_FAULT_SIZE]){0}));
        free(text);
        return NULL;
    }
    text[n] = '\0';
    if (strncmp(text, UTF8_BYTE_ORDER_MARK, 3) == 0) {
        memmove(text, text + 3, n - 2);
    }
    return text;
}

char *textfile_read_again(const char *flag, const char *path, char error[HTTP_ERROR_MAX])
{
    struct stat st;

    if (stat(path, &st) == 0 && !S_ISREG(st.st_mode)) {
        snprintf(error, HTTP_ERROR_MAX, "%s: %.700s is not a regular file. Put its text into one", flag, path);
        return NULL;
    }
    return textfile_read(flag, path, error);
}

bool textfile_is_public(const char *path)
{
    char real[PATH_MAX];
    struct stat st;

    if (realpath(path, real) == NULL || stat(real, &st) != 0 || (st.st_mode & S_IROTH) == 0) {
        return false;
    }
    for (char *slash = strrchr(real, '/'); slash != NULL && slash != real; slash = strrchr(real, '/')) {
        *slash = '\0';
        if (stat(real, &st) != 0 || (st.st_mode & S_IXOTH) == 0) {
            return false;
        }
    }
    return true;
}
