/* Debian compiles libraft.a for executables: it reaches the C library's variables by a relative address, which a shared
 * library cannot do. libraries.sh renames those references to the copies here. libraft only uses them for diagnostics.
 */
#include <errno.h>
#include <stdio.h>

FILE *copy_of_stderr;
const char *copy_of_progname;

__attribute__((constructor)) static void copy_variables(void)
{
    copy_of_stderr = stderr;
    copy_of_progname = program_invocation_short_name;
}
