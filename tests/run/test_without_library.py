"""Programs without dust's library put a database back and list its directory. One has a SQLite that is too old."""
import os
import subprocess
from pathlib import Path

import pytest

from cluster import PYTHON
from process_tree import tree
from test_file_calls import LIBRARY, PATTERN, WAYS, Three, alone, rows, shell, without_dust
from test_handover import as_nobody
from test_opens import build
from test_other_user import NOBODY

VIEW = ["--builtin-sqlite"]
BARE = "env -i PATH=/usr/bin:/bin"
DATABASES = pytest.mark.parametrize("db", ["data/a.db", PATTERN], ids=["file", "pattern"])
AS_ROOT = pytest.mark.skipif(os.geteuid() != 0, reason="to be another user takes root")


@pytest.fixture(scope="module")
def writer(tmp_path_factory):
    return build(tmp_path_factory, "static_writer", "-static")


@DATABASES
def test_the_file_has_its_new_size_when_the_close_returns(box, writer, db):
    """rclone deletes a target whose size is wrong."""
    script = shell(f"""put data/a.db a; put small s; put large l
        sqlite3 large 'CREATE TABLE u AS SELECT randomblob(300000)'
        for how in truncate shorten; do for file in large small; do
            {writer} $how data/a.db < $file; show data/a.db
        done; done
        busybox sh -c 'cat large > data/a.db'; put data/a.db more; show data/a.db""")
    assert alone(box, VIEW, script, db=db) == without_dust(box, script)


def interrupted_put_back(writer, event):
    return f"""put data/a.db old; put new new; mkfifo said
        (read line < said; {event}; cat new) | {writer} pause data/a.db 2> said"""


def test_the_close_fails_if_the_database_has_gone(box, writer):
    script = interrupted_put_back(writer, "mv data/a.db data/b.db") + "; show data/b.db"
    assert alone(box, VIEW, shell(script)) == "close failed\nold\n"


def test_the_close_fails_without_a_majority(box, writer):
    three = Three(box, PATTERN)
    others = " ".join(str(pid) for run in three.runs[1:] for pid in tree(run.pid))
    script = interrupted_put_back(writer, f"kill -STOP {others}") + "; test ! -e data/.member-dust/writes"
    try:
        assert three.run(VIEW, script) == "close failed\n"
    finally:
        three.lose_majority()


@DATABASES
def test_listings_leave_out_dusts_files(box, db):
    """The other files fill several buffers."""
    script = shell(f"""mkdir data/sub; put data/a.db a; put data/sub/b.db b; ln -s "$PWD/data" link
        for run in busybox '{BARE}'; do
            $run ls -A data link/ "$PWD/data/sub/.."; (cd data/sub; $run ls -A ..); $run find data | sort
            $run sh -c 'echo data/*'; $run tar cf kept data; tar tf kept | sort | sed 's,/$,,'
            $run cp -a data copy; show copy/a.db; $run rm -r copy
        done | grep -v :
        {BARE} {PYTHON} -c 'import os; print(sorted(os.listdir(os.open("data", os.O_DIRECTORY))))'
        for n in 1 2 3 4; do seq -f data/$n%0200g 70 | xargs touch; busybox ls -A data | wc -l; done""")
    assert alone(box, VIEW, script, db=db) == without_dust(box, script)


SIGNALS = """
import ctypes, os, signal, sys
libc = ctypes.CDLL(None)
signal.signal(signal.SIGALRM, lambda *_: None)
signal.setitimer(signal.ITIMER_REAL, 0.0002, 0.0002)
found = (ctypes.c_size_t * 16)()
for _ in range(2000):
    if "LD_PRELOAD" in os.environ:
        assert os.listdir("data/other") == ["file"]
        assert libc.glob(b"data/*", 0, None, found) == 0 and found[0] == 2
    fd = os.open("data/other", os.O_DIRECTORY)
    assert os.listdir(fd) == ["file"]
    os.close(fd)
signal.setitimer(signal.ITIMER_REAL, 0)
print("complete")
"""


def test_signals_cut_no_other_listing_short(box):
    script = f"""put data/a.db a; mkdir data/other; touch data/other/file
        {PYTHON} -c '{SIGNALS}'; {BARE} {PYTHON} -c '{SIGNALS}'"""
    assert alone(box, VIEW, shell(script)) == "complete\n" * 2


@AS_ROOT
@pytest.mark.other_users
@pytest.mark.parametrize("run", ["busybox", BARE], ids=["static", "bare"])
def test_chown_and_chmod_reach_dusts_files(box, run):
    os.chmod(box.dir, 0o755)
    script = f"""put data/a.db a; {run} chmod -R go-rwx data
        {as_nobody(f'{run} ls data || echo refused')}
        {run} chown -R daemon data; {run} chown -R nobody data
        {as_nobody('put data/a.db b; put data/b.db b; show data/a.db')}"""
    assert alone(box, VIEW, shell(script)) == "refused\na,b\n"
    first = os.stat(box.path("data/.member"))
    assert (first.st_uid, first.st_mode & 0o777) == (NOBODY, 0o600)


@WAYS
@pytest.mark.parametrize("run", ["", BARE], ids=["library", "bare"])
def test_an_archive_does_not_bring_back_dusts_files(box, way, run):
    """GNU tar deletes a file and creates it again until that works."""
    alone(box, way, shell("put data/a.db a"))
    stale = Path(box.path("data/.member-dust/stale"))
    stale.touch()
    subprocess.run(["tar", "cf", "kept", "data/.member", "data/.member-dust"], cwd=box.dir, check=True)
    stale.unlink()
    script = f"put data/a.db b; timeout 20 {run} tar xf kept || echo $?; put data/a.db c"
    assert alone(box, way, shell(script)) == "2\n"
    assert rows(box.path("data/a.db")) == "a,b,c" and not stale.exists()


def test_an_old_sqlite_opens_only_other_files(box):
    subprocess.run(["gcc", "-shared", "-fPIC", "-xc", "-", "-o", box.path("old.so")], check=True, text=True,
                   input="int sqlite3_libversion_number(void) { return 3015002; }")
    output = alone(box, LIBRARY, shell("""put data/a.db a; ln -s data/a.db link
        export LD_PRELOAD="$LD_PRELOAD:$PWD/old.so"
        put other.db other; show other.db; tables :memory:
        for name in data/a.db data/new.db link 'file:data/a.db?mode=ro'; do tables $name 2>&1 || echo failed; done
        sqlite3 other.db "ATTACH 'data/new.db' AS new" 2>&1 || echo failed; ls data"""))
    assert output.startswith("other\n0\n") and output.endswith("failed\na.db\n")
    assert ["needs SQLite 3.31" in part for part in output.split("failed\n")[:-1]] == [True] * 5
