# shellcheck shell=bash
# Downloads binary and source packages from the archive that this machine's apt uses. apt verifies them against the archive's
# signature. It keeps its lists in a private folder, so this needs no root and changes nothing on the machine.

# source_lines PACKAGE...: the deb and deb-src lines for the archives that offer these binary packages.
source_lines() {
    apt-cache madison "$@" | awk -F ' [|] ' '$3 ~ /Packages$/ {
        split($3, field, " "); sub("/", " ", field[2])
        print "deb", field[1], field[2]; print "deb-src", field[1], field[2] }' | sort -u
}

# private_apt ARGUMENT...: apt-get with the state in $apt_state, for a machine of $apt_architecture with nothing installed.
private_apt() {
    apt-get -qq -o Dir::Etc::SourceList="$apt_state/sources.list" -o Dir::Etc::SourceParts="$apt_state/none" \
        -o Dir::State::Lists="$apt_state/lists" -o Dir::Cache="$apt_state/cache" -o Acquire::Retries=3 \
        -o Dir::State::status=/dev/null -o Dir::State::extended_states="$apt_state/extended_states" -o Debug::NoLocking=true \
        -o APT::Architecture="$apt_architecture" -o APT::Architectures="$apt_architecture" -o Acquire::Languages=none \
        -o APT::Sandbox::User="$(id -un)" "$@"
}

# sources_open FOLDER ARCHITECTURE PACKAGE...: prepare to fetch these binary packages and their sources.
sources_open() {
    apt_state=$1
    apt_architecture=$2
    shift 2
    mkdir -p "$apt_state"/{none,lists/partial,cache/archives/partial}
    source_lines "$@" >"$apt_state/sources.list"
    if [ ! -s "$apt_state/sources.list" ] && [ "$(id -u)" = 0 ]; then
        apt-get -qq -o DPkg::Lock::Timeout=300 update # container images come without package lists
        source_lines "$@" >"$apt_state/sources.list"
    fi
    if [ ! -s "$apt_state/sources.list" ]; then
        echo "apt knows no archive that offers $*. Run 'sudo apt-get update' and try again." >&2
        return 1
    fi
    private_apt update
}

# fetch_binaries PACKAGE...: download binary packages, with all that they depend on, into $apt_state/cache/archives.
fetch_binaries() {
    private_apt install --download-only --no-install-recommends --yes "$@" || {
        echo "apt's archives do not offer these packages for $apt_architecture. Debian's have every architecture; on other" \
            "systems, give tools/package this machine's: $(uname -m)" >&2
        return 1
    }
}

# fetch_patched SOURCE FOLDER: unpack a source package with the distribution's patches, which include security fixes.
fetch_patched() {
    mkdir "$2.download"
    (cd "$2.download" && private_apt source --download-only --only-source "$1")
    dpkg-source --no-check --no-copy -x "$2.download"/*.dsc "$2" # apt has checked the files
}

# fetch_upstream SOURCE FOLDER: unpack only the upstream tarball of a source package.
fetch_upstream() {
    local uri name hash
    read -r uri name _ hash < <(cd "$apt_state/none" && private_apt source --print-uris --only-source "$1" |
        grep -E '\.orig\.tar\.[a-z0-9]+ ')
    mkdir "$2.download" "$2"
    /usr/lib/apt/apt-helper -o Acquire::Retries=3 -o APT::Sandbox::User="$(id -un)" \
        download-file "${uri//\'/}" "$2.download/$name" "$hash"
    tar -xf "$2.download/$name" -C "$2" --strip-components=1 --no-same-owner
}
