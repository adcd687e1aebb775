# shellcheck shell=bash
# Sets up the compiler and the libraries for the machine that the packages are for. Those libraries are always the archive's
# current packages, unpacked into a private folder, so a build for another architecture is the same as one for this machine.

# shellcheck source=tools/dev/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/../../lib.sh"
# shellcheck source=tools/dev/packaging/standalone/sources.sh
. "$(dirname "${BASH_SOURCE[0]}")/sources.sh"

dust_is_package=true # made with Debian's compilers, whatever their version
target_packages=(libc6-dev libsqlite3-dev libraft-dev libuv1-dev libnanomsg-dev libseccomp-dev libsodium-dev libxxhash-dev
    libmicrohttpd-dev libgnutls28-dev libjson-c-dev zlib1g-dev libcurl4-openssl-dev libzstd-dev nettle-dev libmnl-dev)

# target_select MACHINE: set the names of a machine, given as `uname -m` prints it.
target_select() {
    command -v apt-get >/dev/null ||
        dust_refuse_build "The packages can only be built with apt, on Debian or Ubuntu."
    machine=$1
    case $machine in
    x86_64) architecture=amd64 triplet=x86_64-linux-gnu ;;
    aarch64) architecture=arm64 triplet=aarch64-linux-gnu ;;
    "$(uname -m)")
        dust_install
        architecture=$(dpkg --print-architecture) triplet=$(cc -dumpmachine)
        ;;
    *) dust_die "dust cannot be packaged for '$machine'. The architectures are x86_64 and aarch64." ;;
    esac
}

# target_install PACKAGE...: install these, and the compiler and the emulator for the selected machine.
target_install() {
    local cross=()
    if [ "$machine" != "$(uname -m)" ]; then
        cross=("gcc-${triplet//_/-}" qemu-user)
    fi
    dust_install "${cross[@]}" "$@"
}

# unpack_sysroot: unpack the downloaded packages. DEBIAN/ gets what dpkg-shlibdeps needs to know of their libraries.
unpack_sysroot() {
    local deb link name
    mkdir -p "$sysroot"/{DEBIAN,usr/lib,usr/lib64}
    ln -s usr/lib usr/lib64 "$sysroot/"
    for deb in "$apt_state"/cache/archives/*.deb; do
        dpkg-deb --fsys-tarfile "$deb" | tar -x -C "$sysroot" --keep-directory-symlink --no-same-owner
        for name in symbols shlibs; do
            dpkg-deb --info "$deb" $name >>"$sysroot/DEBIAN/$name" 2>/dev/null || true # most have only one, or neither
        done
    done
    while read -r link; do
        ln -sfn "$sysroot$(readlink "$link")" "$link"
    done < <(find "$sysroot/usr" -type l -lname '/*')
    find "$target_libdir/pkgconfig" -type f -exec sed -i -E "s#(=|-I|-L)/usr#\\1$sysroot/usr#g" {} +
}

# target_use FOLDER: set the variables for the libraries in FOLDER.
target_use() {
    sysroot=$1/sysroot
    target_libdir=$sysroot/usr/lib/$("$triplet-gcc" -print-multiarch)
    # Without -B, a cross compiler prefers its own copy of glibc, which gets no security fixes.
    target_cc=("$triplet-gcc" "--sysroot=$sysroot" "-B$target_libdir")
    target_run=(env)
    if [ "$machine" != "$(uname -m)" ]; then
        target_run=("qemu-$machine" -L "$sysroot")
    fi
}

# target_open FOLDER: fetch the libraries of the selected machine into FOLDER.
target_open() {
    target_use "$1"
    sources_open "$1/apt" "$architecture" "${target_packages[@]}"
    fetch_binaries "${target_packages[@]}"
    unpack_sysroot
}

target_pkg_config() {
    PKG_CONFIG_PATH='' PKG_CONFIG_LIBDIR=$target_libdir/pkgconfig PKG_CONFIG_SYSTEM_INCLUDE_PATH=$sysroot/usr/include pkg-config "$@"
}

# meson_list WORD...: the words as a list in a machine file.
meson_list() {
    printf '[%s]' "$(printf "'%s', " "$@" | sed 's/, $//')"
}

# target_meson_setup BUILD LIBRARIES [OPTION...]: set up dust's build. The libraries in LIBRARIES come before the target's own.
target_meson_setup() {
    local kind=native
    {
        printf '%s\n' '[binaries]' "c = $(meson_list "${target_cc[@]}")" "ar = '$triplet-gcc-ar'" "strip = '$triplet-strip'" \
            "pkgconfig = 'pkg-config'"
        if [ "$machine" != "$(uname -m)" ]; then
            kind=cross
            printf '%s\n' "exe_wrapper = $(meson_list "${target_run[@]}")" '[host_machine]' "system = 'linux'" \
                "cpu_family = '$machine'" "cpu = '$machine'" "endian = 'little'"
        fi
        printf '%s\n' '[properties]' 'is_package = true' "pkg_config_libdir = $(meson_list "$2/pkgconfig" "$target_libdir/pkgconfig")"
    } >"$1.ini"
    PKG_CONFIG_PATH='' meson setup "$1" "$dust_root" "--$kind-file=$1.ini" -Dhttp=enabled -Darchive=enabled -Dtests=false \
        -Dbench=false -Ddebug=false -Doptimization=2 "${@:3}"
}

# set_package_date: the date of the files in a package is that of the last commit, if there is one.
set_package_date() {
    SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git -C "$dust_root" log -1 --format=%ct 2>/dev/null || date +%s)}
    export SOURCE_DATE_EPOCH
}

# work_begin: make the folder $work, which is removed at the end. Output goes to a log, whose end is shown after a failure.
# Descriptor 3 is the real standard error.
work_begin() {
    umask 022
    work=$(mktemp -d "${TMPDIR:-/tmp}/dust-standalone-XXXXXX")
    exec 3>&2 </dev/null >"$work/log" 2>&1
    trap work_end EXIT
}

work_end() {
    local status=$?
    if [ $status != 0 ]; then
        tail -n 40 "$work/log" >&3
        echo "cannot build dust for $machine; the end of the log is above" >&3
    fi
    rm -rf "$work"
}
