# What the tools share: where the project is, what it needs, how it is built. Sourced by bash scripts.

dust_root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
dust_last_release=b6219485 # 0.8.0
dust_is_package=false
dust_packages="gcc libc6-dev pkg-config meson ninja-build libsqlite3-dev sqlite3 libraft-dev libuv1-dev
    libnanomsg-dev libseccomp-dev libsodium-dev libxxhash-dev libmicrohttpd-dev libgnutls28-dev libjson-c-dev zlib1g-dev libcmocka-dev
    libmnl-dev
    libcurl4-openssl-dev libzstd-dev nettle-dev python3"

dust_say() {
    printf '%s\n' "$*"
}

dust_die() {
    printf '%s\n' "$*" >&2
    exit 1
}

# dust_is_older VERSION MAJOR.MINOR: false also if the version is unknown.
dust_is_older() {
    [[ $1 =~ ^([0-9]+)\.([0-9]+) ]] || return 1
    ((10#${BASH_REMATCH[1]} * 1000 + 10#${BASH_REMATCH[2]} < ${2%.*} * 1000 + ${2#*.}))
}

# dust_refuse_build REASON...: exit with these lines, and with the ways to get dust without building it here.
dust_refuse_build() {
    local kernel
    kernel=$(uname -r)
    {
        printf '%s\n' "$@"
        dust_say "You can build dust on Debian 12 instead, also in a container, and copy the result from dist/ to this machine:"
        dust_say "    ./tools/package static    the command as one file, for any distribution"
        dust_say "    ./tools/package           a deb and a tarball, with the extension too, for glibc 2.34 or later"
        if dust_is_older "$kernel" 5.19; then
            dust_say "This kernel is $kernel, and the static command needs 5.19 to run a program. Install a newer kernel,"
            dust_say "or take the deb or the tarball, which here replicate only programs that use the system's SQLite or load dust."
        fi
    } >&2
    dust_die 'See "Supported systems" in docs/install.md.'
}

# dust_offered PACKAGE: print the upstream version that apt would install; nothing if it knows of none.
dust_offered() {
    local policy
    policy=$(LC_ALL=C apt-cache policy "$1" 2>/dev/null) || return 0
    if [[ $policy =~ Candidate:\ ([0-9]+:)?([0-9.]+) ]]; then
        dust_say "${BASH_REMATCH[2]}"
    fi
}

# dust_version DEB RPM COMMAND...: print the version that the build would get; nothing if that is unknown. The command goes
# first, because it also finds a copy that the user has built. An RPM's headers have the version of its installed library.
dust_version() {
    local version
    if version=$("${@:3}" 2>/dev/null); then
        dust_say "$version"
    elif command -v apt-cache >/dev/null; then
        dust_offered "$1"
    elif version=$(rpm -q --queryformat '%{VERSION}\n' "$2" 2>/dev/null); then
        dust_say "${version%%$'\n'*}" # there is a line for each architecture
    fi
}

# dust_conda: print the path of a program that installs from conda-forge.
dust_conda() {
    command -v micromamba || command -v mamba || command -v conda
}

# dust_cc_version: print the compiler's version, or nothing if it is clang, which has no limit.
dust_cc_version() {
    [[ $(${CC:-cc} --version) == *clang* ]] || ${CC:-cc} -dumpfullversion
}

# dust_old_gcc: print the version of the GCC that the build would get, and succeed, if meson.build would refuse it.
dust_old_gcc() {
    local version
    version=$(dust_version gcc gcc dust_cc_version)
    ! $dust_is_package && dust_is_older "$version" 16.0 && dust_say "$version"
}

# dust_check_versions: exit if meson.build would refuse a version that is installed or on offer.
dust_check_versions() {
    local problems=() version

    if version=$(dust_old_gcc); then
        if [ -n "${CC:-}" ]; then
            problems+=("    GCC is $version, but dust needs 16 or later. Name a newer one in CC, or unset CC.")
        elif [ ! -x "$dust_root/build/gcc/path/cc" ] && ! dust_conda >/dev/null; then
            problems+=("    GCC is $version, but dust needs 16 or later. Name a newer one in CC, or install micromamba, with which"
                "    this script fetches one from conda-forge.")
        fi
    fi
    version=$(dust_version meson meson meson --version)
    if dust_is_older "$version" 0.64; then
        problems+=("    meson is $version, but dust needs 0.64 or later.")
    fi
    version=$(dust_version libsqlite3-dev sqlite-libs pkg-config --modversion sqlite3)
    if dust_is_older "$version" 3.39; then
        problems+=("    SQLite is $version, but dust needs 3.39 or later.")
    fi
    version=$(dust_version libseccomp-dev libseccomp pkg-config --modversion libseccomp)
    if dust_is_older "$version" 2.5; then
        problems+=("    libseccomp is $version, but dust needs 2.5 or later.")
    fi
    version=$(dust_version libraft-dev raft pkg-config --modversion raft)
    case $version in
    "" | 0.15.* | 0.22.*) ;;
    *) problems+=("    raft is $version, but dust needs 0.15 or 0.22.") ;;
    esac
    if [ ${#problems[@]} -gt 0 ]; then
        dust_refuse_build "This system cannot build dust, so nothing was installed:" "${problems[@]}"
    fi
}

# dust_require [PACKAGE ...]: for systems without apt. Exits with advice if the build lacks a program or a library. The
# named Debian packages cannot be looked for, so they are only listed.
dust_require() {
    local missing=() name

    for name in cc pkg-config meson ninja sqlite3 /usr/bin/python3; do
        command -v "$name" >/dev/null || missing+=("$name")
    done
    if command -v pkg-config >/dev/null; then
        for name in sqlite3 raft libuv nanomsg libseccomp libsodium libxxhash libmnl cmocka; do
            pkg-config --exists "$name" || missing+=("$name.pc")
        done
    fi
    if [ ${#missing[@]} -gt 0 ]; then
        dust_refuse_build "This system has no apt, so dust cannot install what the build needs. Missing: ${missing[*]}
A .pc file comes with the development package of its library. On Fedora, run:
    sudo dnf install gcc pkgconf-pkg-config meson ninja-build sqlite sqlite-devel 'pkgconfig(raft)' libuv-devel \\
        nanomsg-devel libseccomp-devel libsodium-devel xxhash-devel libmicrohttpd-devel json-c-devel zlib-devel libcmocka-devel \\
        libcurl-devel libzstd-devel nettle-devel libmnl-devel python3 python3-pytest
On other systems, install the equivalents of these Debian packages:
    $dust_packages${*:+ $*}"
    fi
    if [ $# -gt 0 ]; then
        dust_say "This system has no apt. If a step below fails, install the equivalents of these Debian packages: $*"
    fi
}

# dust_with_progress LABEL LOG COMMAND...: run the command, and append its output to LOG. Every three seconds, print the
# label with ninja's count of steps, or else with the seconds so far.
dust_with_progress() {
    local label=$1 log=$2
    shift 2
    (
        set -o pipefail
        "$@" </dev/null 2>&1 | dust_show_progress "$label" 3>>"$log"
    )
}

# dust_show_progress LABEL: copy the input to descriptor 3, and print the progress.
dust_show_progress() {
    local begun=$SECONDS shown=$SECONDS steps='' line status=0

    # The status of read is 1 at the end of the input, and above 128 if no whole line has come in time.
    while [ $status != 1 ]; do
        IFS= read -r -t 0.5 line && status=0 line+=$'\n' || status=$?
        printf '%s' "$line" >&3
        if [[ $line =~ ^\[([0-9]+)/([0-9]+)\] ]]; then
            steps="${BASH_REMATCH[1]} of ${BASH_REMATCH[2]} steps, "
        fi
        if ((SECONDS - shown >= ${PROGRESS_SECONDS:-3})); then
            shown=$SECONDS
            dust_say "    $1: $steps$((SECONDS - begun)) s"
        fi
    done
}

# dust_apt ARGUMENT...: run apt-get as root, and exit if it fails. Appends to build/apt.log.
dust_apt() {
    local sudo=()

    [ "$(id -u)" = 0 ] || sudo=(sudo)
    dust_with_progress "apt-get $1" "$dust_root/build/apt.log" \
        "${sudo[@]}" env DEBIAN_FRONTEND=noninteractive apt-get -o DPkg::Lock::Timeout=300 "$@" || {
        tail -30 "$dust_root/build/apt.log" >&2
        dust_die "apt-get failed (build/apt.log)"
    }
}

# Install what is missing of dust_packages, and of what is named, with apt. Does nothing, and needs neither root nor
# network, when nothing is. Exits first if this system cannot build dust.
dust_install_packages() {
    local missing=() p

    dust_check_versions
    if ! command -v dpkg-query >/dev/null || ! command -v apt-get >/dev/null; then
        dust_require "$@"
        return 0
    fi
    for p in $dust_packages "$@"; do
        if [ "$(dpkg-query -W -f '${db:Status-Status}' "$p" 2>/dev/null)" != installed ]; then
            missing+=("$p")
        fi
    done
    if [ ${#missing[@]} -eq 0 ]; then
        return 0
    fi
    if [ "$(id -u)" != 0 ]; then
        command -v sudo >/dev/null || dust_die "run this as root, or install sudo: packages are missing: ${missing[*]}"
    fi
    mkdir -p "$dust_root/build"
    : >"$dust_root/build/apt.log"
    dust_say "packages are missing; updating apt's lists"
    dust_apt update

    # A new machine or container has had no lists until now.
    dust_check_versions
    if [ -z "$(dust_offered libraft-dev)" ]; then
        dust_refuse_build "apt offers no libraft-dev, so nothing was installed. On Ubuntu, check that 'universe' is enabled."
    fi
    dust_say "installing: ${missing[*]}"
    dust_apt install -y --no-install-recommends "${missing[@]}"
}

# dust_install [PACKAGE ...]: install the packages. If the system's GCC is too old, put conda-forge's first in PATH.
dust_install() {
    dust_install_packages "$@"
    if dust_old_gcc >/dev/null; then
        dust_say "this system's GCC is too old; using GCC 16 from conda-forge, in build/gcc/"
        "$dust_root/tools/dev/fetch-conda" gcc || exit
        export PATH=$dust_root/build/gcc/path:$PATH
    fi
}

dust_run_meson() {
    local dir=$1
    shift
    if [ ! -f "$dir/build.ninja" ]; then
        # meson refuses a folder that has a broken build in it, not one with a log.
        rm -rf "$dir/meson-private" "$dir/meson-info"
        meson setup "$@" "$dir" "$dust_root"
    elif [ $# -gt 0 ]; then
        # The second command brings meson's list of tests up to date.
        meson configure "$@" "$dir" && ninja -C "$dir" build.ninja
    fi
}

# dust_configure DIR [meson options]: set the folder up, or apply the options to a folder that is set up already. Starts
# DIR/build.log.
dust_configure() {
    local dir=$1 log
    shift
    log=$dir/build.log
    mkdir -p "$dir"
    : >"$log"
    dust_with_progress "${dir##*/}: configuring" "$log" dust_run_meson "$dir" "$@" || {
        tail -40 "$log" >&2
        return 1
    }
}

# dust_compile DIR [targets]: build what has changed; everything, if no target is named. Appends to DIR/build.log.
dust_compile() {
    local dir=$1 log
    shift
    log=$dir/build.log
    dust_with_progress "${dir##*/}" "$log" ninja -C "$dir" "$@" || {
        grep -E -A 12 'error|FAILED|undefined reference' "$log" | head -80 >&2
        if grep -q 'warnings being treated as errors' "$log"; then
            dust_say "tools/check makes warnings errors in $dir. To build despite them: meson configure -Dwerror=false $dir" >&2
        fi
        return 1
    }
}

# dust_build_product DIR [TARGET]: build the libraries and the command, or only that target. Warnings are errors, as in
# `tools/check full`, which then does not compile them again. If another compiler finds something to warn of, the product is built
# all the same.
dust_build_product() {
    local dir=$1 target=${2:-product}
    if [ -f "$dir/build.ninja" ]; then
        dust_configure "$dir"
    else
        dust_configure "$dir" -Dwerror=true
    fi || return 1
    if dust_with_progress "${dir##*/}" "$dir/build.log" ninja -C "$dir" "$target"; then
        return 0
    fi
    if grep -q -e -Werror= -e -Werror, -e 'warnings being treated as errors' "$dir/build.log"; then
        dust_configure "$dir" -Dwerror=false || return 1
    fi
    dust_compile "$dir" "$target"
}

# dust_unpack_last_release DIR: put that release's tree there, for its tests. They share this tree's downloads in build/.
dust_unpack_last_release() {
    git -C "$dust_root" cat-file -e "$dust_last_release^{commit}" ||
        dust_die "this copy lacks the last release, commit $dust_last_release. Run: git fetch --unshallow"
    rm -rf "$1"
    mkdir -p "$1" &&
        git -C "$dust_root" archive "$dust_last_release" | tar -x -C "$1" &&
        ln -s "$dust_root/build" "$1/build"
}
