# shellcheck shell=bash
# Makes the kit for linking the static command again, which the LGPL asks for. kit-readme.txt describes it.

static_dir=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
# shellcheck source=tools/dev/packaging/static/libraries.sh
. "$static_dir/libraries.sh"

# fill_in FILE: a text of this folder, with the names of this build.
fill_in() {
    sed -e "s/@version@/$(cat "$dust_root/VERSION")/g" -e "s/@machine@/$machine/g" -e "s/@triplet@/$triplet/g" \
        -e "s/@compiler@/gcc-${triplet//_/-}/g" "$static_dir/$1"
}

# add_dust KIT BUILD: dust's machine code, and the options with which meson linked it.
add_dust() (
    cd "$2" || exit
    cp dust.ltrans*.ltrans.o "$1/objects/"
    for word in $(ninja -t commands dust | tail -n 1); do
        case $word in
        /* | -Wl,--*-group | -Wl,--*whole-archive | -Wl,-rpath*) ;;
        -static* | -Wl,*) echo "$word" >>"$1/link-options" ;;
        *.a) # meson's archives are thin: they list paths
            for member in $("$triplet-ar" t "$word"); do
                if [[ $(readelf --sections --wide "$member") != *.gnu.lto_* ]]; then
                    "$triplet-ar" qcS "$1/objects/dust.a" "$member"
                fi
            done
            ;;
        esac
    done
    "$triplet-ranlib" "$1/objects/dust.a"
)

# add_c_library KIT LIBRARIES: glibc. libgcc comes with the compiler, so only its source and its notice are recorded.
add_c_library() {
    local maths=("$target_libdir"/libm-*.a) package
    [ -f "${maths[0]}" ] || maths=("$target_libdir/libm.a") # where both exist, libm.a is a script with absolute paths
    cp "${maths[0]}" "$1/lib/libm.a"
    cp "$target_libdir"/{libc.a,rcrt1.o,crti.o,crtn.o} "$1/lib/"
    record_package "$2" libc6-dev glibc

    package=$(dpkg-query --search "$(realpath "$("$triplet-gcc" -print-libgcc-file-name)")" | sed 's/: .*//')
    dpkg-query --show --showformat '${source:Package}=${source:Version}\n' "$package" >>"$2/sources.txt"
    cp "/usr/share/doc/gcc-$("$triplet-gcc" -dumpversion)-base/copyright" "$2/licenses/libgcc.txt"
}

# notices LIBRARIES: all notices and licences, as one text.
notices() {
    local file
    fill_in notice.txt
    cp "$dust_root/LICENSE" "$1/licenses/dust.txt"
    for file in Apache-2.0 GPL-2 LGPL-2.1; do
        cp "/usr/share/common-licenses/$file" "$1/licenses/$file.txt"
    done
    for file in "$1"/licenses/*.txt; do
        printf '\n\n======== %s ========\n\n' "$(basename "$file" .txt)"
        cat "$file"
    done
}

# make_kit KIT BUILD LIBRARIES
make_kit() {
    mkdir -p "$1"/{objects,lib,recipes}
    add_dust "$1" "$2"
    cp "$3"/*.a "$1/lib/"
    add_c_library "$1" "$3"
    notices "$3" >"$1/NOTICES.txt"
    sort -u "$3/sources.txt" >"$1/SOURCES.txt"
    cp -R "$static_dir" "$standalone_dir" "$1/recipes/"
    fill_in kit-readme.txt >"$1/README.txt"
    fill_in relink >"$1/relink"
    chmod +x "$1/relink"
}
