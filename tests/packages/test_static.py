"""The static command: alone in an empty, read-only root, and under the suites of the ordinary command."""
import contextlib
import http.server
import os
import platform
import re
import shutil
import signal
import socket
import ssl
import struct
import subprocess
import sys
import tempfile
import threading
from pathlib import Path

import pytest

import static_left_out
from cluster import LIB, PYTHON, SLOW, Process, address, wait_until
from native_support import HERE, ROOT, VERSION, attempt, run

USER = 54321  # in no passwd file
BUNDLES = ["etc/ssl/certs/ca-certificates.crt", "etc/pki/tls/certs/ca-bundle.crt", "etc/ssl/cert.pem"]
# As in a container with a read-only root: /data is a volume, and /dev has a few devices.
MOUNTS = """set -e
cd "$0"; mount --bind . .; cd "$0"
mount --bind data data; mount -t proc proc proc; mount -t tmpfs -o "mode=755,$1" tmpfs dev; shift
for name in null urandom; do touch dev/$name; mount --bind /dev/$name dev/$name; done
mount -o remount,bind,ro .
exec env -i "$@"
"""


class Root:
    """A root with nothing but the command. It has no /tmp, /etc or /dev/shm, and its programs have no variables."""

    def __init__(self, box, command):
        self.box, self.dir = box, Path(box.path("root"))
        for name in ("data", "proc", "dev"):
            (self.dir / name).mkdir(parents=True)
        self.dir.chmod(0o755)
        (self.dir / "data").chmod(0o777)
        self.add(command, "dust")

    def add(self, source, name):
        path = self.dir / str(name).lstrip("/")
        path.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(source, path)

    def write(self, name, text):
        (self.dir / name).parent.mkdir(parents=True, exist_ok=True)
        (self.dir / name).write_text(text)

    def argv(self, *args, user=USER, dev="exec", env=(), prefix=()):
        return ["unshare", "--mount", "sh", "-c", MOUNTS, str(self.dir), dev, *env, *prefix, shutil.which("chroot"),
                f"--userspec={user}:{user}", "--groups=", str(self.dir), "/dust", *args]

    def attempt(self, *args, **how):
        return attempt(*self.argv(*args, **how), timeout=300 * SLOW)

    def run(self, *args, **how):
        return run(*self.argv(*args, **how), timeout=300 * SLOW)

    def start(self, *args, **how):
        return Process(self.box, self.argv(*args, **how), name="dust")


def says(process, text):
    wait_until(f"dust says: {text}", lambda: text in "".join(process.stderr) or not process.alive(), 60)
    assert text in "".join(process.stderr)


def stop(process):
    process.p.send_signal(signal.SIGTERM)
    assert process.p.wait(60 * SLOW) == 0, process.stderr


@pytest.fixture
def dust(static_command):
    return static_command(platform.machine())


@pytest.fixture
def root(box, dust, only_loopback):
    """only_loopback skips the test unless this is root, which the mounts need too."""
    return Root(box, dust)


# ---- the file ----

def test_it_is_small_and_needs_no_loader(dust):
    assert dust.stat().st_size <= 15_000_000
    assert "INTERP" not in run("readelf", "--program-headers", dust)
    assert "NEEDED" not in run("readelf", "--dynamic", dust)  # a static PIE has that section only to relocate itself
    assert run(dust, "--version") == f"dust {VERSION}\n"


# ---- an empty root ----

def test_a_member_with_an_archive_needs_no_temporary_directory(root):
    """The index, VACUUM and the change of every row are too large for SQLite's cache."""
    url = "file:///data/archive"
    serve = root.start("serve", "/data/a.db", "--bind", address(), "--archive", url, "--http", address())
    says(serve, "members: ")
    root.run("sql", """CREATE TABLE t(id INTEGER PRIMARY KEY, x);
        WITH r(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM r WHERE i < 20000)
        INSERT INTO t SELECT i, hex(randomblob(150)) FROM r; CREATE INDEX by_x ON t(x)""", "/data/a.db")
    root.run("sql", "VACUUM", "/data/a.db")
    root.run("sql", "DELETE FROM t WHERE id > 100", "/data/a.db")
    root.run("doctor", "/data/a.db")
    stop(serve)

    assert "19900" in root.run("diff", url, env=["DUST_DB=/data/a.db"]).replace(",", "")
    root.run("verify", url)
    root.run("undo", "/data/a.db", "--archive", url, "DELETE FROM t", "--apply")
    assert "20000" in root.run("sql", "SELECT count(*), datetime('now', 'localtime') FROM t", "/data/a.db")
    root.run("restore", url, "/data/restored.db")
    root.run("backup", "/data/a.db", "/data/copy.db")
    assert run("sqlite3", root.dir / "data/restored.db", "SELECT count(*) FROM t") == "100\n"
    assert run("sqlite3", root.dir / "data/copy.db", "SELECT count(*) FROM t") == "20000\n"
    assert [path.name for path in (root.dir / "data").iterdir() if path.name.startswith(("dust-", "etilqs"))] == []


def test_without_proc_and_dev_only_a_program_is_refused(root):
    chroot = ["chroot", root.dir, "/dust"]
    run(*chroot, "start", "/data/a.db", "--bind", address())
    assert run(*chroot, "sql", "CREATE TABLE t AS SELECT 7 AS x; SELECT x FROM t", "/data/a.db").split() == ["x", "7"]
    done = attempt(*chroot, "run", "--db", "/data/a.db", "--", "/dust", "--version")
    assert (done.returncode, done.stdout) == (1, "") and "/proc is not mounted" in done.stderr, done.stderr


@contextlib.contextmanager
def name_server():
    """Answers every question for an IPv4 address with 127.0.0.7."""
    def serve():
        while (received := server.recvfrom(512))[0]:
            question = received[0][12:received[0].index(b"\0", 12) + 5]
            answer = b"\xc0\x0c" + struct.pack("!HHIH4B", 1, 1, 60, 4, 127, 0, 0, 7) if question[-3] == 1 else b""
            header = received[0][:2] + struct.pack("!5H", 0x8180, 1, bool(answer), 0, 0)
            server.sendto(header + question + answer, received[1])

    with socket.socket(type=socket.SOCK_DGRAM) as server:
        server.bind(("127.0.0.1", 53))
        thread = threading.Thread(target=serve)
        thread.start()
        try:
            yield
        finally:
            server.sendto(b"", server.getsockname())
            thread.join()


@pytest.mark.parametrize("switch", [None, "hosts: mdns4_minimal [NOTFOUND=return] resolve\npasswd: sss systemd\n",
                                    "hosts: [nonsense\n"], ids=["missing", "modules", "invalid"])
def test_names_resolve_without_loading_a_library(root, box, switch):
    def opened_by(*args, status=0):
        done = root.attempt(*args, env=["AWS_ENDPOINT_URL=http://127.0.0.1:1"],
                            prefix=[shutil.which("strace"), "-f", "-e", "trace=%file", "-o", box.path("trace")])
        assert done.returncode == status, done.stderr
        return Path(box.path("trace")).read_text().partition('execve("/dust"')[2]

    if switch is not None:
        root.write("etc/nsswitch.conf", switch)
    opened = opened_by("start", "/data/a.db", "--bind", "localhost:7001")
    root.write("etc/hosts", "127.0.0.5 listed\n")
    root.write("etc/resolv.conf", "nameserver 127.0.0.1\n")
    opened += opened_by("start", "/data/b.db", "--bind", "localhost:7002")
    opened += opened_by("start", "/data/c.db", "--bind", "listed:7003")
    with name_server():
        opened += opened_by("start", "/data/d.db", "--bind", "asked.test:7004")
    opened += opened_by("history", "s3://bucket/a", status=1)  # it asks for the user's home, to look for credentials
    assert "/etc/hosts" in opened and "/etc/passwd" in opened
    assert re.findall(r'"[^"]*(?:\.so|gconv)[^"]*"', opened) == []


# ---- certificates ----

class EmptyBucket(http.server.BaseHTTPRequestHandler):
    """It also takes a webhook's messages."""

    def answer(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.server.methods.append(self.command)
        self.send_response(200 if self.command == "POST" else 404)
        self.send_header("Content-Length", "0")
        self.end_headers()

    do_GET = do_POST = answer

    def log_message(self, *args):
        pass


@pytest.fixture
def https(root, box):
    key, certificate = box.path("key.pem"), box.path("certificate.pem")
    run("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj",
        "/CN=test", "-addext", "subjectAltName=DNS:localhost", "-keyout", key, "-out", certificate)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(certificate, key)
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), EmptyBucket) as server:
        server.socket = tls.wrap_socket(server.socket, server_side=True)
        server.methods, server.certificate, server.url = [], certificate, f"https://localhost:{server.server_port}"
        threading.Thread(target=server.serve_forever, args=[0.02], daemon=True).start()
        yield server
        server.shutdown()


@pytest.mark.parametrize("place", [*BUNDLES, "SSL_CERT_FILE", "AWS_CA_BUNDLE"])
def test_s3_says_which_certificates_to_copy_and_then_finds_them(root, https, place):
    env = [f"AWS_ENDPOINT_URL={https.url}", "AWS_ACCESS_KEY_ID=id", "AWS_SECRET_ACCESS_KEY=secret"]
    refused = root.attempt("history", "s3://bucket/a", env=env)
    assert refused.returncode == 1 and "copy /etc/ssl/certs/ca-certificates.crt" in refused.stderr, refused.stderr
    assert https.methods == []

    root.add(https.certificate, place)
    root.attempt("history", "s3://bucket/a", env=env + [f"{place}=/{place}"] * (place not in BUNDLES))
    assert "GET" in https.methods


def test_a_webhook_says_which_certificates_to_copy_and_then_finds_them(root, https):
    serve = root.start("serve", "/data/a.db", "--bind", address(), "--webhook", https.url)
    says(serve, "members: ")
    root.run("sql", "CREATE TABLE t(id INTEGER PRIMARY KEY); INSERT INTO t VALUES(1)", "/data/a.db")
    says(serve, "copy /etc/ssl/certs/ca-certificates.crt")
    assert https.methods == []
    root.add(https.certificate, BUNDLES[0])
    wait_until("the message arrives", lambda: https.methods, 60)
    stop(serve)


# ---- programs ----

@pytest.fixture(scope="module", params=["glibc", "musl"])
def ticking(request, tmp_path_factory):
    """The program ticking.c, and the files that it loads. For musl, SQLite's calls get their plain names."""
    folder = tmp_path_factory.mktemp(request.param)
    program, sqlite = folder / "ticking", run("cc", "-print-file-name=libsqlite3.a").strip()
    if request.param == "glibc":
        run("cc", HERE / "ticking.c", sqlite, "-lm", "-o", program)
        return program, re.findall(r"/\S+", run("ldd", program))
    names = set(re.findall(r" U (\w+)", run("nm", sqlite)))
    plain = {name: re.sub(r"^__(mem\w+|str\w+)_chk$|^(?!sqlite3)(\w+)64$", r"\1\2", name) for name in names}
    (folder / "names").write_text("".join(f"{old} {new}\n" for old, new in plain.items() if old != new))
    run("objcopy", "--redefine-syms", folder / "names", sqlite, folder / "sqlite.a")
    shutil.copy("/usr/include/sqlite3.h", folder)
    run("musl-gcc", "-D_GNU_SOURCE", "-I", folder, HERE / "ticking.c", folder / "sqlite.a", "-o", program)
    return program, [f"/lib/ld-musl-{platform.machine()}.so.1"]


def run_ticking(root, ticking, *args, **how):
    root.add(ticking[0], "ticking")
    for library in ticking[1]:
        root.add(library, library)
    return root.attempt("run", "--db", "/data/new/*.db", "--bind", address(), "--", "/ticking", "/data/new/app.db",
                        *args, **how)


def assert_committed(root, done, rows, user):
    assert (done.returncode, done.stdout) == (0, f"{rows}\n"), done.stderr
    assert [line for line in done.stderr.splitlines() if "Z dust: " not in line or "warning" in line] == []
    assert root.run("sql", "SELECT count(*) AS n FROM t WHERE dust_role() = 'leader'", "/data/new/app.db", "--json",
                    user=user).count(str(rows)) == 1


def test_a_timer_disturbs_no_program(root, ticking):
    """There is nowhere to write the library to, and the data directory does not exist yet."""
    assert_committed(root, run_ticking(root, ticking, "200", dev="noexec"), 200, USER)


def test_a_timer_disturbs_no_program_that_changes_its_user(root, ticking):
    (root.dir / "data/new").mkdir()
    os.chown(root.dir / "data/new", USER, USER)
    assert_committed(root, run_ticking(root, ticking, "200", str(USER), user=0), 200, 0)


def test_without_a_place_for_the_library_the_program_runs_after_a_warning(root):
    for library in re.findall(r"/\S+", run("ldd", "/bin/echo")) + ["/bin/echo"]:
        root.add(library, library)
    done = root.attempt("run", "--", "/bin/echo", "hello", user=0, dev="noexec")
    assert (done.returncode, done.stdout) == (0, "hello\n")
    assert re.fullmatch(r"\S+Z dust: warning: cannot write libdust-retry.so .* Mount a tmpfs .*\n", done.stderr)


def test_a_script_may_run_the_command_beside_the_program(box, dust):
    path = box.path("app.db")
    script = f"""sqlite3 {path} 'CREATE TABLE t(x); INSERT INTO t VALUES(1)'
        {dust} sql 'INSERT INTO t VALUES(2)' {path} >/dev/null; sqlite3 {path} 'SELECT sum(x) FROM t'"""
    assert run(dust, "run", "--db", path, "--bind", address(), "--", "sh", "-ec", script) == "3\n"


def test_the_member_stops_before_the_command_dies_of_the_programs_signal(box, dust):
    """The file is complete only after the checkpoint with which a member stops."""
    path = box.path("app.db")
    done = attempt(dust, "run", "--db", path, "--bind", address(), "--", PYTHON, "-c", f"""if True:
        import os, sqlite3
        db = sqlite3.connect("{path}")
        db.executescript("CREATE TABLE t(x); INSERT INTO t VALUES(1); INSERT INTO t VALUES(2)")
        os.kill(os.getpid(), {signal.SIGUSR1:d})""")
    assert done.returncode == -signal.SIGUSR1, done.stderr
    assert run("sqlite3", f"file:{path}?immutable=1", "SELECT sum(x) FROM t") == "3\n"


# ---- installed libraries ----

WAY = "import os; print('preloaded' if 'libdust-data.so' in os.environ['LD_PRELOAD'] else 'view')"


@pytest.fixture
def installed(dust, tmp_path):
    """The static command in bin/, and the libraries of the ordinary build in lib/."""
    preloaded = [Path(LIB).with_name(name) for name in ("libdust-run.so", "libdust-data.so")]
    for folder, files in {"bin": [dust], "lib": [LIB, *preloaded]}.items():
        (tmp_path / folder).mkdir()
        for file in files:
            shutil.copy(file, tmp_path / folder)
    return (tmp_path / "bin" / dust.name).rename(tmp_path / "bin/dust")


def script(path, text):
    path.write_text(text + "\n")
    path.chmod(0o755)
    return path


def test_an_installed_library_serves_the_programs_that_it_fits(installed, tmp_path):
    assert run(installed, "run", "--", "sqlite3", ":memory:", "SELECT dust_version()") == f"{VERSION}\n"
    assert run(installed, "run", "--", script(tmp_path / "app.py", f"#! {PYTHON}\n{WAY}")) == "preloaded\n"
    assert run(installed, "run", "--", script(tmp_path / "app.sh", f'#!/bin/sh\n{PYTHON} -c "{WAY}"')) == "view\n"
    assert run(installed, "run", "--builtin-sqlite", "--", PYTHON, "-c", WAY) == "view\n"

    (tmp_path / "way.c").write_text('#include <stdio.h>\n#include <stdlib.h>\n'
                                    'int main(void) { return puts(getenv("LD_PRELOAD")) < 0; }\n')
    run("musl-gcc", tmp_path / "way.c", "-o", tmp_path / "way")
    assert "libdust-data" not in run(installed, "run", "--", tmp_path / "way")


@pytest.mark.parametrize("name, old, new", [
    ("libdust.so", f"dust library {VERSION}", "dust library " + "9" * len(VERSION)),
    ("libdust-run.so", f"dust library {VERSION}", "dust library " + "9" * len(VERSION)),
    ("libdust.so", "libsodium.so", "libmissin.so"),
    ("libdust-run.so", "GLIBC_2.34", "GLIBC_9.99"),
], ids=["version", "version-of-run", "dependency", "glibc"])
def test_an_installed_library_that_does_not_fit_is_not_used(installed, tmp_path, name, old, new):
    library = tmp_path / "lib" / name
    library.write_bytes(library.read_bytes().replace(old.encode(), new.encode()))
    done = attempt(installed, "run", "--", PYTHON, "-c", WAY)
    assert (done.stdout, done.stderr) == ("view\n", "")


def test_without_the_view_only_an_installed_library_runs_the_program(box, dust, installed):
    """A process can have only one view, so an outer one stands in for an old kernel."""
    outer = [dust, "run", "--", "env", "-u", "LD_PRELOAD"]
    done = attempt(*outer, dust, "run", "--db", box.path("app.db"), "--bind", address(), "--", "sqlite3",
                   box.path("app.db"), "CREATE TABLE t(x)")
    assert done.returncode == 1 and "needs the view" in done.stderr and "deb or tarball" in done.stderr, done.stderr
    assert os.listdir(box.dir) == []

    done = attempt(*outer, installed, "run", "--db", box.path("app.db"), "--bind", address(), "--", "sh", "-c",
                   f"sqlite3 {box.path('app.db')} 'CREATE TABLE t(x); SELECT dust_role()'")
    assert (done.returncode, done.stdout) == (0, "leader\n"), done.stderr


# ---- the suites of the ordinary command ----

SUITES = ["command", "run", "http", "archive"]


def test_every_test_that_is_left_out_exists():
    listed = run(sys.executable, "-B", "-m", "pytest", "--collect-only", "-q", "-p", "no:cacheprovider",
                 *(f"tests/{suite}" for suite in SUITES), cwd=ROOT, DUST_LIB=LIB)
    cases = re.findall(r"^tests/(\S+?)::(.+)", listed, re.MULTILINE)
    assert static_left_out.ENTRIES == {entry for case in cases for entry in static_left_out.entries_of(*case)}


@pytest.mark.parametrize("suite", SUITES)
def test_passes_the_suite(dust, suite):
    """Except for tests/lib/static_left_out.py. Some tests run the command by its name, or as another user."""
    with tempfile.TemporaryDirectory(prefix="dust-static-", dir="/tmp") as folder:
        os.chmod(folder, 0o755)
        env = {**os.environ, "DUST_COMMAND": str(shutil.copy(dust, Path(folder, "dust")))}
        for marks, workers in (("not quiet", 2 * len(os.sched_getaffinity(0))), ("quiet", 0)):
            done = subprocess.run([sys.executable, "-B", "-m", "pytest", "-q", "--tb=short", "-p", "no:cacheprovider",
                                   "-m", marks, f"--numprocesses={workers}", "--dist=loadgroup", f"tests/{suite}"],
                                  cwd=ROOT, env=env, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                                  stderr=subprocess.STDOUT, text=True, timeout=3600 * SLOW)
            print(done.stdout.splitlines()[-1])
            has_none = marks == "quiet" and done.returncode == pytest.ExitCode.NO_TESTS_COLLECTED
            assert done.returncode == 0 or has_none, done.stdout
