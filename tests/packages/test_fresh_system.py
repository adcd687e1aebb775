"""The deb and the tarball in a minimal Debian, made by debootstrap, that has nothing else of dust or its libraries."""
import re
import shutil
from concurrent.futures import ThreadPoolExecutor

import pytest

import fresh_root
from manual import faults_of_installed_manual
from native_support import HERE, HTTP_MEMBER_OUTPUT, THREE_MEMBERS_OUTPUT, VERSION, run

RELEASES = ["bookworm", "trixie"]


def inside(root, script, online=False):
    """The output of a shell script in the root. Unless it is online, it has only a loopback interface of its own."""
    return run(*fresh_root.command(root, ["bash", "-ec", script], online), timeout=600)


@pytest.fixture(scope="module")
def roots(dist, tmp_path_factory):
    if reason := fresh_root.obstacle():
        pytest.skip(reason)
    folder = tmp_path_factory.mktemp("roots")

    def bootstrap(release):
        root = folder / release
        fresh_root.bootstrap(release, root)
        shutil.copytree(dist, root / "packages")
        for script in ("three_members.sh", "http_member.sh"):
            shutil.copy(HERE / script, root / "packages")
        return root

    try:
        with ThreadPoolExecutor() as pool:
            yield dict(zip(RELEASES, pool.map(bootstrap, RELEASES)))
    finally:
        fresh_root.remove(folder)


@pytest.mark.parametrize("release", RELEASES)
def test_tarball_survives_the_kill_of_the_leader(roots, release):
    output = inside(roots[release], """
        mkdir /opt/dust
        tar -xf /packages/dust-*-linux-$(uname -m).tar.gz -C /opt/dust --strip-components=1
        PATH=/opt/dust/bin:$PATH /packages/three_members.sh dust
        rm -r /opt/dust
    """)
    assert output == THREE_MEMBERS_OUTPUT


@pytest.mark.parametrize("release", RELEASES)
def test_tarball_serves_http_after_the_command_that_it_advises(roots, release):
    root = roots[release]
    inside(root, "mkdir /opt/http && "
                 "tar -xf /packages/dust-*-linux-$(uname -m).tar.gz -C /opt/http --strip-components=1")
    said = inside(root, "! timeout 60 /opt/http/bin/dust serve /tmp/a.db --bind 127.0.0.1:0 --http 127.0.0.1:0 2>&1")
    packages = re.search(r"sudo apt-get install ([\w -]+)", said)[1]

    inside(root, f"apt-get update && apt-get install -y {packages}", online=True)
    assert inside(root, "/packages/http_member.sh /opt/http/bin/dust") == HTTP_MEMBER_OUTPUT
    inside(root, "rm -r /opt/http && apt-get purge -y 'libmicrohttpd12*' libjson-c5")  # the deb must bring them itself


@pytest.mark.parametrize("release", RELEASES)
def test_deb_survives_the_kill_of_the_leader_and_can_be_removed(roots, release):
    root = roots[release]
    inside(root, "apt-get update && apt-get install -y /packages/dust_*_$(dpkg --print-architecture).deb", online=True)

    assert inside(root, "/packages/three_members.sh sqlite3") == THREE_MEMBERS_OUTPUT
    assert inside(root, "dust run -- sqlite3 :memory: 'SELECT dust_version()'") == f"{VERSION}\n"
    assert inside(root, "/packages/http_member.sh dust") == HTTP_MEMBER_OUTPUT
    assert inside(root, "dpkg --verify dust") == ""
    assert faults_of_installed_manual(root / "usr/share/doc/dust") == []

    inside(root, "dpkg --purge dust")
    assert inside(root, "find /usr /etc -name 'dust*' -o -name 'libdust*'") == "/etc/dust\n"
    assert inside(root, "ls -A /etc/dust") == "user-key-0\n", "root's key belongs to its clusters, not to the package"
