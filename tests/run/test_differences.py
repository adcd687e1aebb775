"""The doctor names a machine on which a failover would run another program, or other settings."""
import os
import shutil
import signal
import socket
import subprocess

import pytest

import tool
from cluster import PYTHON, SLOW, wait_until
from held_lookups import HeldLookups, thread_of
from setup_machines import SetupSite

CHECKS = {"program_missing", "program_differs", "settings_differ", "variables_differ", "address_differs"}
SERVER = """
import os, sqlite3, sys, time
sqlite3.connect("data/app.db").execute("SELECT * FROM t")
with open("visits", "a") as output:
    print(os.getpid(), file=output)
print("the server is up", "with", os.environ.get("NOTIFY_SOCKET"), file=sys.stderr)
time.sleep(1000)
"""
COMMAND = ["./server", "-c", f"exec {PYTHON} server.py --settings=app.ini --output visits data/app.db data/upload"]
SYSTEMCTL = """#!/bin/sh
case $2 in
show) echo "variables (ignore_errors=no)" ;;
list-jobs) cat jobs ;;
esac
"""
# A service's main process is a child of its manager, and its control group has the unit's name.
# The path of a socket has at most 107 bytes, which the full path of the folder may exceed.
AS_SERVICE = """
echo 0::/system.slice/shop.service > cgroup
mount --bind cgroup /proc/$$/cgroup
mount -t overlay -o lowerdir=more-etc:/etc none /etc
. ./variables
exec env -i INVOCATION_ID=$$ MANAGERPID=$PPID PATH="$PWD/bin" DUST_CONFIG_DIR="$DUST_CONFIG_DIR" COLOUR="$COLOUR" \
    NOTIFY_SOCKET=/proc/$$/cwd/notify LIBDUST_RUN_OWNS_NOTIFY_SOCKET=1 "$@"
"""


def install(machine):
    (machine.folder / "server").unlink()
    shutil.copy("/bin/sh", machine.folder / "server")
    for name, text in {"server.py": SERVER, "app.ini": "password = secret\n", "variables": "COLOUR=red\n", "jobs": "",
                       "bin/systemctl": SYSTEMCTL, "more-etc/shop/a.conf": "a", "more-etc/shop/b.conf": "b"}.items():
        (machine.folder / name).parent.mkdir(parents=True, exist_ok=True)
        (machine.folder / name).write_text(text)
    (machine.folder / "bin/systemctl").chmod(0o755)
    (machine.folder / "bin/cat").symlink_to("/bin/cat")


def start(machine, *flags, env=None):
    return machine.spawn(tool.DUST, "run", "--config", "shop", *flags, "--", *COMMAND, env=env)


def start_service(machine, *flags):
    return machine.spawn("unshare", "--mount", "sh", "-ec", AS_SERVICE, "sh", tool.DUST, "run", "--config", "shop",
                         *flags, "--", *COMMAND)


def form(site, starter):
    a, *others = site
    for machine in site:
        install(machine)
    a.set_up()
    starter(a)
    invitation = a.says("the server is up").dust("invite")
    for machine in others:
        machine.join(invitation)
        starter(machine)
    a.await_rows("SELECT count(*) FROM dust_starts WHERE status LIKE '%\"installation\"%'", [[len(site)]])
    return site


@pytest.fixture
def pair(box):
    with SetupSite(box, 2) as site:
        yield site


@pytest.fixture
def namespaces(box):
    overlay = ["unshare", "--mount", "mount", "-t", "overlay", "-o", f"lowerdir={box.dir}:/etc", "none", "/etc"]
    if subprocess.run(overlay).returncode != 0:
        pytest.skip("cannot make a mount namespace")


def await_differences(machine, *checks):
    """Returns the problems by their checks."""
    def found():
        problems = {check: f["problem"] for check, f in machine.findings().items() if check in CHECKS}
        print(problems)
        return [problems] if set(problems) == set(checks) else None
    return wait_until(f"the doctor finds exactly {checks}", found, 60, 0.5)[0]


def test_a_changed_settings_file_and_a_deleted_program_are_named(pair):
    a, b = form(pair, start)
    (b.folder / "visits").write_text("what the program writes does not count")
    (a.folder / "app.ini").write_text("password = terces\n")
    (b.folder / "server").unlink()
    problems = await_differences(b, "settings_differ", "program_missing")
    assert b.address in problems["program_missing"] and "./server" in problems["program_missing"]
    assert problems["settings_differ"].endswith(" in app.ini")

    shutil.copy("/bin/bash", b.folder / "server")
    (b.folder / "app.ini").unlink()
    (b.folder / "server.py").write_text(SERVER + "\n")
    wait_until("it names both", lambda: "server.py, app.ini" in
               await_differences(a, "settings_differ", "program_differs")["settings_differ"])

    b.stop()
    start(b, "--may-differ", "./server", "--may-differ", "*.py")
    wait_until("only the missing one is left", lambda: await_differences(a, "settings_differ")["settings_differ"]
               .endswith(" in app.ini"))


def take_call(lookups, process, of_main_thread):
    """Returns the next held call of that kind of thread in this process, and lets all others go on."""
    def taken():
        assert process.alive(), f"it has ended with {process.p.returncode}"
        if call := lookups.poll():
            thread = thread_of(call)
            if os.path.exists(f"/proc/{process.pid}/task/{thread}") and (thread == process.pid) == of_main_thread:
                return call
            call.close()
    return wait_until("a call is held", taken, 60)


def test_the_comparison_can_go_on_while_dust_exits(pair):
    a = pair[0]
    install(a)
    a.set_up()
    with HeldLookups("@(stat */app.ini|exit now)") as lookups:
        dust = start(a, "--may-differ", "*.py", env=lookups.env)
        comparison = take_call(lookups, dust, of_main_thread=False)
        dust.p.terminate()
        with take_call(lookups, dust, of_main_thread=True):
            comparison.close()
            take_call(lookups, dust, of_main_thread=False).close()  # of the next comparison
    assert dust.p.wait(60 * SLOW) == -signal.SIGTERM
    assert "Error" not in a.log()


def test_what_a_unit_names_is_compared(namespaces, pair):
    a, b = form(pair, start_service)
    assert not await_differences(a)
    for machine in pair:
        (machine.folder / "variables").write_text("COLOUR=blue\n")
    (a.folder / "more-etc/shop/b.conf").write_text("c")
    (a.folder / "more-etc/shop/a.conf~").write_text("an editor's")
    a.stop()
    start_service(a)
    problems = await_differences(a.says("the server is up"), "settings_differ", "variables_differ")
    assert problems["variables_differ"].endswith(": COLOUR") and "/etc/shop/b.conf" in problems["settings_differ"]
    assert "a.conf" not in problems["settings_differ"]


def test_a_file_that_is_named_twice_is_reported_once(namespaces, pair):
    """A variable names it, and it is in the service's directory."""
    a, b = form(pair, start_service)
    (a.folder / "more-etc/shop/b.conf").write_text("c")
    for machine in b, a:
        (machine.folder / "variables").write_text("COLOUR=/etc/shop/b.conf\n")
        machine.stop()
        start_service(machine)
    assert await_differences(a, "settings_differ")["settings_differ"].endswith(" in /etc/shop/b.conf")


def test_a_restart_stays_and_a_stop_hands_over(namespaces, box):
    with SetupSite(box) as site, socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as notifications:
        a, b, c = site
        notifications.bind(f"/proc/self/fd/{os.open(a.folder, os.O_PATH)}/notify")
        notifications.settimeout(60 * SLOW)
        form(site, start_service)
        a.await_rows("SELECT count(*) FROM dust_members WHERE role = 'voter'", [[3]])
        while notifications.recv(1000) != b"STATUS=The application runs on this machine\n":
            pass
        assert "the server is up with None" in a.log()

        (a.folder / "jobs").write_text("7 shop.service restart running\n")
        for _ in range(2):
            a.stop()
            assert b.rows("SELECT address FROM dust_locks", "data/.member") == [[a.address]]
            start_service(a)
            a.says("the server is up")
        assert b.starts() + c.starts() == 0

        (a.folder / "jobs").write_text("8 shop.service stop running\n")
        a.stop()
        assert b.rows("SELECT address FROM dust_locks", "data/.member") != [[a.address]]
        wait_until("another machine runs it", lambda: b.starts() + c.starts() == 1)
        start_service(a)
        while not notifications.recv(1000).startswith(b"STATUS=Waiting. The application runs on member"):
            pass
