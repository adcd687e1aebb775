# shellcheck shell=bash
# Makes a static, position-independent archive of each library that libdust.so needs. Each function takes the folder for
# its results, and leaves a pkg-config file in pkgconfig/ and a licence notice in licenses/ there.

standalone_dir=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
# shellcheck source=sources.sh
. "$standalone_dir/sources.sh"

library_flags=(-O2 -fPIC -fstack-protector-strong -D_FORTIFY_SOURCE=2 -DNDEBUG)

# describe OUT NAME VERSION CFLAGS LIBS: write the pkg-config file. LIBS names archives by their paths, so that the
# linker cannot prefer a shared library of the system.
describe() {
    printf 'Name: %s\nDescription: %s\nVersion: %s\nCflags: %s\nLibs: %s\n' "$2" "$2" "$3" "$4" "$5" >"$1/pkgconfig/$2.pc"
}

# cmake_build SOURCE TARGET [OPTION...]: build in SOURCE/out.
cmake_build() {
    cmake -S "$1" -B "$1/out" -G Ninja -DCMAKE_BUILD_TYPE=None -DCMAKE_POLICY_VERSION_MINIMUM=3.5 \
        -DCMAKE_C_FLAGS="${library_flags[*]} -ffile-prefix-map=$(dirname "$1")/=" "${@:3}"
    ninja -C "$1/out" "$2"
}

# The upstream version of a source package, given the folder that it was unpacked into.
source_version() {
    local tarball=("$1.download"/*.orig.tar.*)
    basename "${tarball[0]}" | sed -E 's/^[^_]*_([0-9.]*[0-9]).*/\1/'
}

make_libuv() {
    local out=$1 source=$1/libuv archive
    fetch_patched libuv1 "$source"
    cmake_build "$source" uv_a -DLIBUV_BUILD_TESTS=OFF
    archive=("$source"/out/libuv*.a)
    # libuv's destructor must run after dust's, which stops the members' event loops. A destructor with a priority runs
    # after those without one, whatever the order of the link.
    objcopy --rename-section .fini_array=.fini_array.00101 "${archive[0]}" "$out/libuv.a"
    describe "$out" libuv "$(source_version "$source")" "-I$source/include" "$out/libuv.a"
    cp "$source/debian/copyright" "$out/licenses/libuv.txt"
}

make_nanomsg() {
    local out=$1 source=$1/nanomsg
    fetch_upstream nanomsg "$source" # Debian patches only its build files and documentation
    cmake_build "$source" nanomsg -DNN_STATIC_LIB=ON -DNN_TESTS=OFF -DNN_TOOLS=OFF -DNN_ENABLE_DOC=OFF
    ld -r -T "$standalone_dir/nanomsg.ld" --whole-archive "$source/out/libnanomsg.a" -o "$source/out/nanomsg.o"
    ar rcs "$out/libnanomsg.a" "$source/out/nanomsg.o"
    mkdir -p "$out/include/nanomsg"
    cp "$source"/src/*.h "$out/include/nanomsg/"
    describe "$out" nanomsg "$(source_version "$source")" "-I$out/include" "$out/libnanomsg.a"
    cp "$source/COPYING" "$out/licenses/nanomsg.txt"
}

# Debian's libxxhash.a lacks the code that selects AVX2 or AVX-512 at run time, and dust hashes every page.
make_xxhash() {
    local out=$1 source=$1/xxhash files=(xxhash.c)
    fetch_patched xxhash "$source"
    if [ "$(uname -m)" = x86_64 ]; then
        files+=(xxh_x86dispatch.c)
    fi
    (cd "$source" && cc "${library_flags[@]}" -O3 -c "${files[@]}" && ar rcs "$out/libxxhash.a" "${files[@]/%.c/.o}")
    # Newer versions make that selection in a constructor. It must run before dust's, which computes a hash.
    objcopy --rename-section .init_array=.init_array.00101 "$out/libxxhash.a"
    describe "$out" libxxhash "$(source_version "$source")" "-I$source" "$out/libxxhash.a"
    cp "$source/LICENSE" "$out/licenses/xxhash.txt"
}

# copy_notice PACKAGE FILE: the notice of an installed package. Container images often leave out /usr/share/doc, but keep
# the copyright files.
copy_notice() {
    cp "/usr/share/doc/$1/copyright" "$2"
}

make_sodium() {
    describe "$1" libsodium "$(pkg-config --modversion libsodium)" "" "$(pkg-config --variable=libdir libsodium)/libsodium.a"
    copy_notice libsodium-dev "$1/licenses/libsodium.txt"
}

make_raft() {
    local out=$1
    objcopy --redefine-sym stderr=copy_of_stderr --redefine-sym __progname=copy_of_progname \
        "$(pkg-config --variable=libdir raft)/libraft.a" "$out/libraft.a"
    cc "${library_flags[@]}" -D_GNU_SOURCE -fvisibility=hidden -c "$standalone_dir/libc_variables.c" -o "$out/libc_variables.o"
    ar rs "$out/libraft.a" "$out/libc_variables.o"
    describe "$out" raft "$(pkg-config --modversion raft)" "$(pkg-config --cflags raft)" "$out/libraft.a"
    copy_notice libraft-dev "$out/licenses/libraft.txt"
    cp /usr/share/common-licenses/LGPL-3 "$out/licenses/LGPL-3.txt"
    cp /usr/share/common-licenses/GPL-3 "$out/licenses/GPL-3.txt"
}

# make_libraries OUT: all of them.
make_libraries() {
    mkdir -p "$1"/{pkgconfig,licenses}
    sources_open "$1/apt" libuv1-dev libnanomsg-dev libxxhash-dev
    make_libuv "$1"
    make_nanomsg "$1"
    make_xxhash "$1"
    make_sodium "$1"
    make_raft "$1"
}
