# shellcheck shell=bash
# What the scripts for the deb and the tarball share. Both take the arguments STAGE and DIST, where STAGE is a folder
# made by build-standalone, and print the path of their package.

# shellcheck source=../dev/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/../dev/lib.sh"

if [ $# != 2 ] || [ ! -f "$1/lib/libdust.so" ]; then
    dust_die "usage: $0 STAGE DIST    (tools/packaging/build-standalone makes STAGE)"
fi
umask 022
mkdir -p "$2"
work=$(mktemp -d "${TMPDIR:-/tmp}/dust-package-XXXXXX")
trap 'rm -rf "$work"' EXIT

# The date of the files in a package is that of the last commit, if there is one.
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git -C "$dust_root" log -1 --format=%ct 2>/dev/null || date +%s)}
export SOURCE_DATE_EPOCH

# copy_manual FOLDER
copy_manual() {
    mkdir -p "$1/docs"
    install -m 644 "$dust_root"/{README.md,CHANGELOG.md,LICENSE} "$1"
    install -m 644 "$dust_root"/docs/*.* "$1/docs"
}
