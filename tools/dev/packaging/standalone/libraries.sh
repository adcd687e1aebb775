# shellcheck shell=bash
# Makes a static, position-independent archive of each library that libdust.so needs, for the machine that target.sh has set up.
# Each function takes the folder for its results. It leaves there the archive, a pkg-config file in pkgconfig/, a licence notice in
# licenses/, and a line in sources.txt.

standalone_dir=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
# shellcheck source=tools/dev/packaging/standalone/target.sh
. "$standalone_dir/target.sh"

library_flags=(-O2 -fPIC -fstack-protector-strong -D_FORTIFY_SOURCE=2 -DNDEBUG -ffunction-sections -fdata-sections)

# describe OUT NAME VERSION CFLAGS LIBS: write the pkg-config file. LIBS names archives by their paths, so that the
# linker cannot prefer a shared library of the system.
describe() {
    printf 'Name: %s\nDescription: %s\nVersion: %s\nCflags: %s\nLibs: %s\n' "$2" "$2" "$3" "$4" "$5" >"$1/pkgconfig/$2.pc"
}

# cmake_build SOURCE TARGET [OPTION...]: build in SOURCE/out.
cmake_build() {
    CC="${target_cc[*]}" cmake -S "$1" -B "$1/out" -G Ninja -DCMAKE_BUILD_TYPE=None -DCMAKE_POLICY_VERSION_MINIMUM=3.5 \
        -DCMAKE_SYSTEM_NAME=Linux -DCMAKE_SYSTEM_PROCESSOR="$machine" \
        -DCMAKE_C_FLAGS="${library_flags[*]} -ffile-prefix-map=$(dirname "$1")/=" "${@:3}"
    ninja -C "$1/out" "$2"
}

# configure_in SOURCE [OPTION...]: run a library's configure script for the target.
configure_in() (
    cd "$1" || exit
    PKG_CONFIG_PATH='' PKG_CONFIG_LIBDIR=$target_libdir/pkgconfig ./configure --build="$(cc -dumpmachine)" --host="$triplet" \
        CC="${target_cc[*]}" CFLAGS="${library_flags[*]} -Os -ffile-prefix-map=$(dirname "$1")/=" \
        --disable-shared --enable-static --disable-dependency-tracking --disable-maintainer-mode "${@:2}"
)

# The upstream version of a source package, given the folder that it was unpacked into.
source_version() {
    local tarball=("$1.download"/*.orig.tar.*)
    basename "${tarball[0]}" | sed -E 's/^[^_]*_([0-9.]*[0-9]).*/\1/'
}

# record_package OUT PACKAGE NOTICE: note the source of a binary package, and copy its notice to licenses/NOTICE.txt.
record_package() {
    # shellcheck disable=SC2016 # dpkg-deb expands these
    dpkg-deb --show --showformat '${source:Package}=${source:Version}\n' "$apt_state/cache/archives/$2"_*.deb >>"$1/sources.txt"
    cp "$sysroot/usr/share/doc/$2/copyright" "$1/licenses/$3.txt"
}

# take_archive OUT PACKAGE NAME ARCHIVE NOTICE: use ARCHIVE of a binary package as it is. NAME is its name for pkg-config.
take_archive() {
    cp "$target_libdir/$4" "$1/"
    describe "$1" "$3" "$(target_pkg_config --modversion "$3")" "$(target_pkg_config --cflags "$3")" "$1/$4"
    record_package "$1" "$2" "$5"
}

make_libuv() {
    local out=$1 source=$1/libuv archive
    fetch_patched libuv1 "$source"
    cmake_build "$source" uv_a -DLIBUV_BUILD_TESTS=OFF
    archive=("$source"/out/libuv*.a)
    # libuv's destructor must run after dust's, which stops the members' event loops. A destructor with a priority runs
    # after those without one, whatever the order of the link.
    "$triplet-objcopy" --rename-section .fini_array=.fini_array.00101 "${archive[0]}" "$out/libuv.a"
    describe "$out" libuv "$(source_version "$source")" "-I$source/include" "$out/libuv.a"
    record_package "$out" libuv1-dev libuv
}

make_nanomsg() {
    local out=$1 source=$1/nanomsg
    fetch_upstream nanomsg "$source" # Debian patches only its build files and documentation
    cmake_build "$source" nanomsg -DNN_STATIC_LIB=ON -DNN_TESTS=OFF -DNN_TOOLS=OFF -DNN_ENABLE_DOC=OFF
    "$triplet-ld" -r -T "$standalone_dir/nanomsg.ld" --whole-archive "$source/out/libnanomsg.a" -o "$source/out/nanomsg.o"
    "$triplet-ar" rcs "$out/libnanomsg.a" "$source/out/nanomsg.o"
    mkdir -p "$out/include/nanomsg"
    cp "$source"/src/*.h "$out/include/nanomsg/"
    describe "$out" nanomsg "$(source_version "$source")" "-I$out/include" "$out/libnanomsg.a"
    record_package "$out" libnanomsg-dev nanomsg
}

# Debian's libxxhash.a lacks the code that selects AVX2 or AVX-512 at run time, and dust hashes every page.
make_xxhash() {
    local out=$1 source=$1/xxhash files=(xxhash.c)
    fetch_patched xxhash "$source"
    if [ "$machine" = x86_64 ]; then
        files+=(xxh_x86dispatch.c)
    fi
    (cd "$source" && "${target_cc[@]}" "${library_flags[@]}" -O3 -c "${files[@]}" &&
        "$triplet-ar" rcs "$out/libxxhash.a" "${files[@]/%.c/.o}")
    # Newer versions make that selection in a constructor. It must run before dust's, which computes a hash.
    "$triplet-objcopy" --rename-section .init_array=.init_array.00101 "$out/libxxhash.a"
    describe "$out" libxxhash "$(source_version "$source")" "-I$source" "$out/libxxhash.a"
    record_package "$out" libxxhash-dev xxhash
}

# Debian has no libmnl.a. Only the command uses it.
make_libmnl() {
    local out=$1 source=$1/libmnl
    fetch_patched libmnl "$source"
    echo '#define HAVE_VISIBILITY_HIDDEN 1' >"$source/config.h" # its only setting
    (cd "$source/src" && "${target_cc[@]}" "${library_flags[@]}" -fvisibility=hidden -I.. -I../include -c ./*.c &&
        "$triplet-ar" rcs "$out/libmnl.a" ./*.o)
    describe "$out" libmnl "$(source_version "$source")" "" "$out/libmnl.a"
    record_package "$out" libmnl-dev libmnl
    cp /usr/share/common-licenses/LGPL-2.1 "$out/licenses/LGPL-2.1.txt"
}

make_raft() {
    local out=$1
    "$triplet-objcopy" --redefine-sym stderr=copy_of_stderr --redefine-sym __progname=copy_of_progname \
        "$target_libdir/libraft.a" "$out/libraft.a"
    "${target_cc[@]}" "${library_flags[@]}" -D_GNU_SOURCE -fvisibility=hidden -c "$standalone_dir/libc_variables.c" \
        -o "$out/libc_variables.o"
    "$triplet-ar" rs "$out/libraft.a" "$out/libc_variables.o"
    describe "$out" raft "$(target_pkg_config --modversion raft)" "$(target_pkg_config --cflags raft)" "$out/libraft.a"
    record_package "$out" libraft-dev libraft
    cp /usr/share/common-licenses/LGPL-3 "$out/licenses/LGPL-3.txt"
    cp /usr/share/common-licenses/GPL-3 "$out/licenses/GPL-3.txt"
}

# make_libraries OUT: all of them.
make_libraries() {
    mkdir -p "$1"/{pkgconfig,licenses}
    make_libuv "$1"
    make_nanomsg "$1"
    make_xxhash "$1"
    take_archive "$1" libsodium-dev libsodium libsodium.a libsodium
    make_raft "$1"
    make_libmnl "$1"
}
