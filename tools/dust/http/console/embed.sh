#!/bin/sh
# usage: embed.sh FILE...
# Prints the C source of the table in tools/dust/http/console/console_files.h.
set -eu

echo '#include "tools/dust/http/console/console_files.h"'
rows=
n=0
for path in "$@"; do
    case $path in
    *.html) type='text/html; charset=utf-8' ;;
    *.css) type='text/css; charset=utf-8' ;;
    *.js) type='text/javascript; charset=utf-8' ;;
    *.svg) type='image/svg+xml' ;;
    *)
        echo "$0: add the content type of $path to this script" >&2
        exit 1
        ;;
    esac
    n=$((n + 1))
    bytes=$(od -An -v -tu1 "$path")
    echo "static const unsigned char file_${n}[] = {"
    echo "$bytes" | sed 's/[0-9][0-9]*/&,/g'
    echo '};'
    rows="$rows{\"${path##*/}\", \"$type\", file_$n, sizeof file_$n}, "
done
echo "const struct console_file console_files[] = {$rows{NULL, NULL, NULL, 0}};"
