"""`pip install` from a git URL, which builds the library from source."""
import shutil
import tarfile
from pathlib import Path

from cluster import PYTHON
from language_support import (VERSION, check_command, check_failover, failure, git_repository, pip_install, run,
                              without_libraries)
from manual import ROOT
from native_support import assert_serves_http


def test_three_members_survive_the_kill_of_the_leader(box, tmp_path):
    repository = git_repository(tmp_path / "dust")
    bin = pip_install(PYTHON, tmp_path / "env", f"git+file://{repository}")
    shutil.rmtree(repository)
    check_failover(box, [bin / "python", Path(__file__).with_name("member.py")])
    check_command(box, bin / "dust")
    assert_serves_http(bin / "dust")


def test_builds_without_the_libraries_for_http_and_archives(box, tmp_path, monkeypatch):
    visible = tmp_path / "pkgconfig"
    visible.mkdir()
    for folder in run("pkg-config", "--variable=pc_path", "pkg-config").strip().split(":"):
        for file in Path(folder).glob("*.pc"):
            if file.stem not in ("libmicrohttpd", "libcurl"):
                shutil.copy(file, visible)
    monkeypatch.setenv("PKG_CONFIG_LIBDIR", str(visible))
    bin = pip_install(PYTHON, tmp_path / "env", f"git+file://{git_repository(tmp_path / 'dust')}")
    check_command(box, bin / "dust")
    said = failure(bin / "dust", "serve", "command.db", "--http", "127.0.0.1:0", cwd=box.dir)
    assert "built without its HTTP server" in said and "libmicrohttpd-dev" in said
    said = failure(bin / "dust", "verify", "file:///nowhere", cwd=box.dir)
    assert "built without support for archives" in said and "libcurl4-openssl-dev" in said


def test_missing_libraries_are_named(tmp_path):
    said = failure(PYTHON, "-m", "pip", "wheel", "--no-index", f"git+file://{git_repository(tmp_path / 'dust')}",
                   cwd=tmp_path, env=without_libraries(tmp_path))
    assert "sudo apt-get install libsqlite3-dev libraft-dev" in said and "Traceback" not in said


def test_source_distribution_can_be_configured(tmp_path):
    name = run(PYTHON, "-B", "-c", f"import dust_backend; print(dust_backend.build_sdist({str(tmp_path)!r}))",
               cwd=ROOT / "tools/dev/packaging" / "python").strip()
    with tarfile.open(tmp_path / name) as archive:
        archive.extractall(tmp_path)
    source = tmp_path / f"sqlite_dust-{VERSION}"
    assert f"Version: {VERSION}\n" in (source / "PKG-INFO").read_text()
    run("meson", "setup", tmp_path / "build", source, "-Dtests=false", "-Dbench=false")
