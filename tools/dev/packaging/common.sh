# shellcheck shell=bash
# What the scripts for the deb and the tarball share. Both take the arguments STAGE and DIST, where STAGE is a folder
# made by build-standalone, and print the path of their package.

# shellcheck source=tools/dev/packaging/standalone/target.sh
. "$(dirname "${BASH_SOURCE[0]}")/standalone/target.sh"

if [ $# != 2 ] || [ ! -f "$1/lib/libdust.so" ]; then
    dust_die "usage: $0 STAGE DIST    (tools/dev/packaging/build-standalone makes STAGE)"
fi
case $(LC_ALL=C readelf --file-header "$1/lib/libdust.so") in
*X86-64*) target_select x86_64 ;;
*AArch64*) target_select aarch64 ;;
*) target_select "$(uname -m)" ;;
esac
umask 022
mkdir -p "$2"
work=$(mktemp -d "${TMPDIR:-/tmp}/dust-package-XXXXXX")
trap 'rm -rf "$work"' EXIT
set_package_date
