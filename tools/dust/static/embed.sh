#!/bin/sh
# usage: embed.sh LIBRARY
# Prints the C source of the array in tools/dust/static/retry_file.c.
set -eu

bytes=$(od -An -v -tu1 "$1")
echo '#include <stddef.h>'
echo 'const unsigned char retry_library[] = {'
echo "$bytes" | sed 's/[0-9][0-9]*/&,/g'
echo '};'
echo 'const size_t retry_library_size = sizeof retry_library;'
