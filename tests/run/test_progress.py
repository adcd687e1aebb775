"""Long work shows its progress, and short work does not."""
import contextlib
import os
import pty
import re
import subprocess

import tool
from cluster import DUST, SLOW, child_env, free_port, wait_until
from data_machines import DataSite
from services import Served, Service
from sync_machines import slow_watcher
from tap import Tap

SHARE = r": \d+\.\d MB of 8\.0 MB \(\d+ %\), \d+ s"


def put_files(machine):
    for number in range(8):
        (machine.data / f"photo{number}").write_bytes(bytes([number + 1]) * 1000000)


def on_terminal(*args, **how):
    """What a command shows on its stderr."""
    ours, theirs = pty.openpty()
    process, shown = subprocess.Popen([DUST, *args], stdin=subprocess.DEVNULL, stderr=theirs, **how), b""
    os.close(theirs)
    with contextlib.suppress(OSError), open(ours, "rb", buffering=0) as terminal:
        while part := terminal.read(4096):
            shown += part
    assert process.wait(60 * SLOW) == 0, shown
    return shown.decode()


def test_the_first_storing_of_files(box):
    site = DataSite(box, 1)
    put_files(site[0])
    (site[0].folder / "slow").write_bytes(bytes(400))
    assert re.search("dust: storing the files" + SHARE, site.start(env=slow_watcher(box)).log())


def test_small_work_is_silent(box):
    site = DataSite(box, 1)
    (site[0].data / "note").write_text("1")
    assert " MB" not in site.start().log()


def test_the_writing_out_of_files_after_a_join_and_in_a_restore(box):
    site, url, slow = DataSite(box, 1), "file://" + box.path("archive"), slow_watcher(box)
    put_files(site[0])
    holder, joiner = site.start(), site.add("joiner")
    (joiner.folder / "slow-out").touch()
    joiner.spawn(DUST, "run", "--data", "data", "--bind", joiner.address, "--join", holder.address, "--role", "standby",
                 "--", "true", env=slow)
    joiner.await_files_of(holder)
    wait_until("it is logged", lambda: re.search("dust: writing the files" + SHARE, joiner.log()))

    tool.run("archive", str(holder.data), "--to", url, "--once")
    shown = on_terminal("restore", url, "restored/", cwd=joiner.folder, env=child_env(slow))
    assert re.search(f"writing the files{SHARE}\033\\[K\r", shown) and (joiner.folder / "restored/photo7").exists()


def test_the_transfer_to_a_new_member(box):
    path, port = box.path("a.db"), free_port()
    subprocess.run(["sqlite3", path, "CREATE TABLE t AS SELECT randomblob(9000000) AS x"], check=True)
    a, tap = Served(box, "a"), Tap(port, 2000000)
    joiner = Service(box, "serve", box.path("b.db"), "--bind", f"127.0.0.1:{port}", "--advertise", tap.address,
                     "--join", a.address, "--role", "standby", "--timeout", "60s")
    joiner.says("receiving the data from " + a.address)
    assert re.search(r": \d MB so far, and \d+ % of the current database", joiner.log())
