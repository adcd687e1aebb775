"""Without a users file, the rights of the connecting user to the databases' files decide."""
import os
import pwd
import socket
import struct
import subprocess

import pytest

from api import Server
from cluster import PYTHON, SLOW, wait_until

pytestmark = [pytest.mark.skipif(os.geteuid() != 0, reason="to be another user takes root"), pytest.mark.other_users]

OWNER, GUEST, TEAM = 61011, 61012, 61013
QUERY = "/db/query?q=SELECT+1"


@pytest.fixture(autouse=True)
def reachable(box):
    os.chmod(box.dir, 0o755)


def as_user(uid, *command, groups=()):
    return subprocess.run(command, user=uid, group=uid, extra_groups=groups, capture_output=True, text=True,
                          timeout=60 * SLOW)


def ask(server, uid, path=QUERY, *flags, groups=()):
    """The status and the body."""
    done = as_user(uid, "curl", "-s", "--noproxy", "*", "-w", "%{stderr}%{http_code}", *flags, server.url + path,
                   groups=groups)
    return int(done.stderr), done.stdout


def set_rights(path, uid, gid, mode):
    os.chown(path, uid, gid)
    os.chmod(path, mode)


def give_by_acl(path, tag, number, rights, mask=6):
    named = {"user": 2, "group": 8}[tag], rights, number
    entries = sorted([(1, 6, -1), (4, 0, -1), (16, mask, -1), (32, 0, -1), named])
    os.setxattr(path, "system.posix_acl_access",
                struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *entry) for entry in entries))


def test_whoever_may_write_the_file_is_served(box, server):
    def check(uid, expected, groups=()):
        opens = as_user(uid, "sh", "-c", 'exec 3<>"$0"', server.path, groups=groups).returncode == 0
        assert (ask(server, uid, groups=groups)[0], opens) == (200 if expected else 403, expected)

    for mode, for_team, for_others in (0o600, False, False), (0o644, False, False), (0o660, True, False), (
            0o666, True, True), (0o606, False, True):
        set_rights(server.path, OWNER, TEAM, mode)
        check(OWNER, True)
        check(GUEST, for_team, [TEAM])
        check(GUEST, for_others)
    for tag, number in ("user", GUEST), ("group", TEAM):
        for rights, mask in (6, 6), (4, 6), (6, 4):
            give_by_acl(server.path, tag, number, rights, mask)
            check(GUEST, rights == mask, [TEAM])
    os.removexattr(server.path, "system.posix_acl_access")

    # A group of the user database counts, although the process does not have it.
    known = pwd.getpwnam("games")  # its group has another number than the user
    set_rights(server.path, OWNER, known.pw_gid, 0o660)
    assert ask(server, known.pw_uid)[0] == 200

    os.chmod(box.dir, 0o700)
    check(OWNER, False)


def test_each_database_has_its_own_rights(box):
    os.mkdir(box.path("data"), 0o755)
    server = Server(box, path=box.path("data") + "/", flags=["--changes"]).up()
    for name in "mine.db", "private.db":
        assert server.request("PUT", f"/{name}/db").status == 201
        assert server.post(f"/{name}/db/execute", ["CREATE TABLE t AS SELECT 'secret'"]).results
    set_rights(box.path("data/.member"), 0, TEAM, 0o660)
    set_rights(box.path("data/mine.db"), GUEST, TEAM, 0o660)
    set_rights(box.path("data/private.db"), 0, 0, 0o600)
    for groups in [], [TEAM]:
        assert ask(server, GUEST, "/mine.db" + QUERY, groups=groups)[0] == 200
        assert ask(server, GUEST, "/databases", groups=groups)[0] == (200 if groups else 403)
        for path, method in (("/private.db" + QUERY, "GET"), ("/private.db/db/backup", "GET"), ("/changes?all", "GET"),
                             ("/private.db/changes", "GET"), ("/private.db/db", "DELETE"), ("/mine.db/db", "DELETE"),
                             ("/new.db/db", "PUT")):
            assert ask(server, GUEST, path, "-X", method, "-m", "20", groups=groups)[0] == 403, (path, groups)
        log = ask(server, GUEST, "/mine.db/db/query?q=SELECT+*+FROM+dust_log", groups=groups)[1]
        assert "secret" not in log and "connect as the owner" in log

    # One connection, for two requests.
    both = ask(server, GUEST, "/private.db" + QUERY, server.url + "/mine.db" + QUERY)
    assert both[0] == 200403
    set_rights(box.path("data"), 0, TEAM, 0o775)
    assert ask(server, GUEST, "/new.db/db", "-X", "PUT", groups=[TEAM])[0] == 201
    assert ask(server, GUEST, "/private.db/db", "-X", "DELETE", groups=[TEAM])[0] == 403
    assert ask(server, GUEST, "/mine.db/db", "-X", "DELETE", groups=[TEAM])[0] == 200


# Runs a command that may create no netlink socket, as in some sandboxes.
WITHOUT_NETLINK = """
import ctypes, errno, os, socket, struct, sys
seccomp = ctypes.CDLL("libseccomp.so.2")
seccomp.seccomp_init.restype = ctypes.c_void_p
rules = ctypes.c_void_p(seccomp.seccomp_init(0x7fff0000))
first_argument_is_netlink = struct.pack("IIQQ", 0, 4, socket.AF_NETLINK, 0)
call = seccomp.seccomp_syscall_resolve_name(b"socket")
assert seccomp.seccomp_rule_add_array(rules, 0x50000 | errno.EAFNOSUPPORT, call, 1, first_argument_is_netlink) == 0
assert seccomp.seccomp_load(rules) == 0
os.execv(sys.argv[1], sys.argv[1:])
"""
SEND_AND_CLOSE = """
import socket, sys
with socket.create_connection(("127.0.0.1", int(sys.argv[1]))) as s:
    s.sendall(b'POST /db/execute?queue HTTP/1.1\\r\\nContent-Length: 21\\r\\n\\r\\n["CREATE TABLE t(x)"]')
"""


@pytest.mark.parametrize("prefix", [[], [PYTHON, "-c", WITHOUT_NETLINK]], ids=["netlink", "proc"])
def test_the_owner_of_a_socket(box, prefix):
    server = Server(box, prefix=prefix).up()
    set_rights(server.path, OWNER, OWNER, 0o600)
    assert [ask(server, uid)[0] for uid in (0, OWNER, GUEST)] == [200, 200, 403]

    # An IPv6 socket that connects to the IPv4 address, and has ended its sending.
    server.freeze()
    with socket.create_connection(("::ffff:127.0.0.1", server.port), 60 * SLOW) as s:
        s.sendall(b"GET /nodes HTTP/1.0\r\n\r\n")
        s.shutdown(socket.SHUT_WR)
        server.thaw()
        assert b" 200 " in s.makefile("rb").readline()

    # The kernel shows a closed socket as root's.
    server.freeze()
    assert as_user(GUEST, PYTHON, "-c", SEND_AND_CLOSE, str(server.port)).returncode == 0
    server.thaw()
    wait_until("it is refused", lambda: 'route="/db/execute",code="403"' in server.get("/metrics").text)
    assert server.rows("SELECT count(*) FROM sqlite_master") == [[0]]


def test_probes_and_metrics_give_away_nothing(box):
    server = Server(box, flags=["--archive", "file://" + box.path("secret")]).up()
    set_rights(server.path, 0, 0, 0o600)
    wait_until("it archives", lambda: 'state="uploading"' in server.get("/metrics").text)
    os.rename(box.path("secret"), box.path("moved"))
    open(box.path("secret"), "w").close()
    server.execute("CREATE TABLE t(x)")
    wait_until("the archiver fails", lambda: any("secret" in line.partition("last_error=")[2]
                                                 for line in server.get("/metrics").text.splitlines()))
    status, text = ask(server, GUEST, "/metrics")
    assert status == 200 and 'dust_archive_up{target="1"}' in text and "secret" not in text

    os.rename(server.path + "-dust", box.path("moved-dust"))
    wait_until("it is not ready", lambda: box.dir in server.get("/readyz?timeout=0s").text)
    for path in "/readyz", "/metrics":
        assert box.dir not in ask(server, GUEST, path)[1]
    assert ask(server, GUEST, "/readyz")[0] == 503
