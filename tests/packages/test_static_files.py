"""What `tools/package static` makes: the command, its notices, and the kit for linking it again."""
import re
import shlex

import pytest

from native_support import VERSION, assert_serves_http, attempt, command_for, run

ELF_MACHINES = {"x86_64": "X86-64", "aarch64": "AArch64"}

# The archives whose notice has another name than theirs, with or without "lib".
NOTICE_OF = {"c": "glibc", "m": "glibc", "hogweed": "nettle", "sqlite3": "sqlite", "z": "zlib"}


@pytest.fixture(params=ELF_MACHINES)
def arch(request):
    return request.param


@pytest.fixture
def kit(static_command, arch, tmp_path):
    name = f"{static_command(arch)}-relink.tar.xz"
    run("tar", "-xf", name, "-C", tmp_path)
    folder, = tmp_path.glob("*-relink")
    return folder.rename(tmp_path / "the kit")


def sql(dust, folder, statements):
    run(*dust, "start", folder / "a.db", "--bind", "127.0.0.1:0")
    return run(*dust, "sql", statements, folder / "a.db")


def test_is_small_and_names_no_other_file(static_command, arch):
    dust = static_command(arch)
    assert dust.stat().st_size <= 15_000_000
    headers = run("readelf", "--wide", "--file-header", "--segments", "--dynamic", dust, LC_ALL="C")
    assert ELF_MACHINES[arch] in headers
    assert "INTERP" not in headers and "NEEDED" not in headers
    assert "GNU_RELRO" in headers and re.search(r"GNU_STACK.* RW ", headers)


def test_sqlite_has_the_features_of_debian(static_command, arch, tmp_path):
    assert sql(command_for(arch, static_command(arch)), tmp_path, """
        CREATE VIRTUAL TABLE words USING fts5(text);
        CREATE VIRTUAL TABLE boxes USING rtree(id, low, high);
        INSERT INTO words VALUES ('one static file');
        INSERT INTO boxes VALUES (7, 1, 3);
        SELECT printf('%s,%d,%d,%d,%d', (SELECT text FROM words('static')),
            (SELECT id FROM boxes WHERE low < 2 AND high > 2),
            '{"a": 5}' ->> 'a', sqrt(81), (SELECT count(*) > 0 FROM dbstat))
    """).splitlines()[-1] == "one static file,7,5,9,1"


def test_has_the_http_server_and_the_archive(static_command, arch, tmp_path):
    dust, url = tmp_path / "dust", f"file://{tmp_path}/archive"
    dust.write_text(f'#!/bin/sh\nexec {shlex.join(map(str, command_for(arch, static_command(arch))))} "$@"\n')
    dust.chmod(0o755)
    assert_serves_http(dust)

    sql([dust], tmp_path, "CREATE TABLE t(x); INSERT INTO t VALUES (42)")
    run(dust, "archive", tmp_path / "a.db", "--to", url, "--once")
    run(dust, "restore", url, tmp_path / "restored.db")
    assert run("sqlite3", tmp_path / "restored.db", "SELECT x FROM t") == "42\n"


def test_relinking_gives_the_same_command(static_command, arch, kit, tmp_path):
    run(kit / "relink", "dust", cwd=tmp_path)
    assert (tmp_path / "dust").read_bytes() == static_command(arch).read_bytes()


def test_relinking_uses_a_changed_library(arch, kit, tmp_path):
    glibc = kit / "lib" / "libc.a"
    glibc.write_bytes(glibc.read_bytes().replace(b"No such file or directory", b"Said by the changed glibc"))
    run("./relink", tmp_path / "dust", cwd=kit)

    dust = command_for(arch, tmp_path / "dust")
    assert "Said by the changed glibc" in attempt(*dust, "sql", "SELECT 1", tmp_path / "missing.db").stderr
    assert sql(dust, tmp_path, "CREATE TABLE t(x); INSERT INTO t VALUES (42); SELECT x FROM t").split()[-1] == "42"


def test_relinking_names_a_missing_compiler(kit):
    result = attempt(kit / "relink", "dust", cwd=kit, CC="no-such-gcc")
    assert result.returncode == 1 and "cannot find no-such-gcc. Install Debian's package gcc-" in result.stderr


def test_every_library_has_a_notice_and_a_source(static_command, arch, kit):
    text = static_command(arch).with_name(f"dust-{VERSION}-static-NOTICES.txt").read_text()
    assert text == (kit / "NOTICES.txt").read_text()
    summary, *parts = re.split(r"\n======== (\S+) ========\n", text)
    notices = dict(zip(parts[::2], parts[1::2]))
    assert all(len(notice) > 500 for notice in notices.values())

    libraries = set(re.findall(r"^    (\S+)", summary, re.MULTILINE))
    assert notices.keys() == libraries | {"dust", "Apache-2.0", "GPL-2", "GPL-3", "LGPL-2.1", "LGPL-3"}
    linked = {path.stem.removeprefix("lib") for path in (kit / "lib").glob("*.a")} | {"gcc"}
    assert {NOTICE_OF.get(name, name) for name in linked} == {name.removeprefix("lib") for name in libraries}

    sources = (kit / "SOURCES.txt").read_text().splitlines()
    assert len(sources) == len(libraries)
    assert all(re.fullmatch(r"[a-z][\w.+-]+=\d\S+", source) for source in sources)


def test_checksums_cover_the_results_of_every_command(dist, static_command):
    made = [static_command(arch).name for arch in ELF_MACHINES]
    checked = re.findall(r"^(.*): OK$", run("sha256sum", "--check", "SHA256SUMS", cwd=dist, LC_ALL="C"), re.MULTILINE)
    assert sorted([*checked, "SHA256SUMS"]) == sorted(path.name for path in dist.iterdir())
    assert {*made, f"dust_{VERSION}_amd64.deb", f"dust_{VERSION}_arm64.deb"} < set(checked)
