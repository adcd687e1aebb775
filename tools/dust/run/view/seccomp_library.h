/* seccomp_library - the functions of libseccomp that compile the filter. */
#ifndef DUST_TOOLS_VIEW_SECCOMP_LIBRARY_H
#define DUST_TOOLS_VIEW_SECCOMP_LIBRARY_H

#include <seccomp.h>
#include <stdbool.h>

/* clang-format off */
#define SECCOMP_FUNCTIONS(X)                                                                                           \
    X(init) X(attr_set) X(rule_add_array) X(arch_add) X(arch_remove) X(merge) X(export_bpf) X(release)
/* clang-format on */

struct seccomp_library {
#define SECCOMP_FIELD(name) __typeof__(&seccomp_##name) name; /* NOLINT(bugprone-macro-parentheses) */
    SECCOMP_FUNCTIONS(SECCOMP_FIELD)
};

/* NULL: it is not installed. */
const struct seccomp_library *seccomp_library_load(void);

#endif
