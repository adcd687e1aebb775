"""A flush waits until `dust run --files` has stored the file (tools/dust/run/database_file/flush_request.h)."""
import errno
import os
import subprocess
from pathlib import Path

import pytest

import tool
from cluster import SLOW, wait_until
from sync_machines import FILES, FLUSH, WAYS, SyncSite, slow_watcher
from sync_program import chunk_hashes
from test_sync import bytes_read
from test_sync_barrier import paused, slow_down
from test_sync_doctor import finding

KINDS = ["fsync", "fdatasync", "msync", "mapped", "sync", "write", "pwrite", "append", "pwritev2", "sendfile", "copy",
         "dup"]
START = """
    import subprocess, threading
    threading.child = subprocess.Popen(arg, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
    result = threading.child.stdout.readline().strip()"""


def start(box, *flags):
    return SyncSite(box, 1).start(*FILES, *flags, env=slow_watcher(box))


def build(box, *flags):
    program = box.path("flush_calls")
    subprocess.run(["cc", *flags, Path(__file__).with_name("flush_calls.c"), "-o", program], check=True)
    return program


def is_stored_as(holder, name, content):
    rows = tool.sql(str(holder.data / ".dust.app.files"),
                    f"SELECT hex(content) FROM entry WHERE substr(CAST(path AS TEXT), 10) = '{name}'")
    return rows == [[chunk_hashes(content).hex().upper()]]


@pytest.mark.parametrize("way, linking", [([], []), (["--builtin-sqlite"], []), (["--builtin-sqlite"], ["-static"])],
                         ids=["system", "builtin", "static"])
def test_every_kind_of_flush_waits(box, way, linking):
    holder, program = start(box, *way), build(box, *linking)
    holder.shell(f"for name in {' '.join(KINDS)}; do printf old > $name; done")
    holder.commit()
    slow_down(holder, 300)
    for kind in KINDS[:-1] if linking else KINDS:  # only the preloaded library sees where dup2 puts a descriptor
        assert holder.run.py(START, [program, kind, "data/" + kind]) == "flushed"
        assert is_stored_as(holder, kind, b"new"), kind


EDITS = {
    "ftruncate": "os.ftruncate(fd, 1 << 19); os.write(fd, b'edit' + content[(1 << 19) + 4:])",
    "truncate": "os.truncate(path, 1 << 19); os.write(fd, b'edit' + content[(1 << 19) + 4:])",
    "hole": "ctypes.CDLL(None).fallocate(fd, 3, ctypes.c_long(1 << 19), ctypes.c_long(4096))",
    "flags": "fcntl.fcntl(fd, fcntl.F_SETFL, 0); os.pwrite(fd, b'edit', 1 << 19); os.lseek(fd, 0, os.SEEK_END)",
}


@WAYS
def test_a_flush_has_an_appenders_edit_in_the_middle_of_its_file(box, way):
    holder = start(box, *way)
    for name, edit in EDITS.items():
        holder.run.py("import os; path, content = 'data/' + arg, os.urandom(2 << 20); os.content = content\n"
                      "os.fd = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_APPEND); os.write(os.fd, content)", name)

        def is_known_as_log():
            before = bytes_read(holder)
            holder.run.py("import os; os.write(os.fd, b'x'); os.content += b'x'; os.fsync(os.fd)")
            return bytes_read(holder) - before < 2 << 20
        wait_until("only its end is read", is_known_as_log, every=0.1)
        with paused(holder):  # a cut in between would show the edit
            holder.run.py(f"import ctypes, fcntl, os; path, fd, content = 'data/' + arg, os.fd, os.content\n"
                          f"{edit}; os.write(fd, b'end')", name)
        holder.run.py("import os; os.fsync(os.fd)")
        assert is_stored_as(holder, name, (holder.data / name).read_bytes()), name


@WAYS
def test_a_second_program_waits_on_the_holder_and_goes_on_working_on_a_standby(box, way):
    machines = SyncSite(box, 2)
    holder = machines.start(*FILES, env=slow_watcher(box))
    standby, = machines.besides(holder)
    standby.says("waiting for the lock")
    slow_down(holder, 300)
    assert holder.second_program(*way).py(FLUSH, "data/f") == 0 and holder.stored() == {"f": 1}
    assert standby.second_program(*way).py(FLUSH, "data/g") == 0


@WAYS
def test_the_flush_of_a_file_over_the_limit_waits_alone(box, way):
    holder = start(box, "--files-max", "1K", *way)
    second = holder.second_program(*way)
    second.py("pass")
    slow_down(holder, 500)
    holder.shell("head -c 15000000 /dev/urandom > ../video; mv ../video .")
    flush = second.start("py", conn="main", code=FLUSH.replace("\n    ", "\n"), arg="data/video")
    holder.commit()
    assert not flush.done()
    flush.result(120 * SLOW)
    assert holder.stored() == {"video": 15000000}


@WAYS
def test_a_file_that_was_flushed_before_it_was_moved_in_is_waited_for(box, way):
    holder = start(box, "--files-max", "1K", *way)
    slow_down(holder, 300)
    holder.shell("head -c 3000000 /dev/urandom > ../video; sync ../video; mv ../video .; sync .")
    assert holder.stored() == {"video": 3000000}


@WAYS
def test_the_commits_of_a_database_that_is_only_a_file_wait(box, way):
    holder = start(box, *way)
    slow_down(holder, 100)
    holder.shell("sqlite3 other.sqlite 'CREATE TABLE t(x)'")
    assert holder.stored()["other.sqlite"] == 8192


def test_many_flushes_that_wait_hold_up_no_other_call_in_the_view(box):
    holder = start(box, "--builtin-sqlite")
    with paused(holder):
        holder.run.py("""
            import os, threading
            files = [os.open(f"data/{n}", os.O_WRONLY | os.O_CREAT) for n in range(80)]
            threading.flushes = [threading.Thread(target=os.fsync, args=[fd]) for fd in files]
            for flush in threading.flushes:
                flush.start()""")
        wait_until("they are trapped", lambda: len(os.listdir(f"/proc/{holder.run.pid}/task")) > 80)
        assert holder.run.sql("SELECT count(*) FROM t") == [(0,)]
    holder.run.py("import threading; [flush.join() for flush in threading.flushes]")
    assert len(holder.stored()) == 80


LIBRARY = ["--trap", "none"]  # without the view, the program itself sends the request for a flush


def test_no_flush_of_the_program_passes_once_dust_run_has_died(box):
    holder = start(box, *LIBRARY)
    variables = holder.run.py("import os; result = dict(os.environ)")
    leftover = box.worker("leftover", load=False, env=variables)
    second = holder.second_program(*LIBRARY)
    path = str(holder.data / "f")
    assert leftover.py(FLUSH, path) == 0
    holder.kill()
    assert leftover.py(FLUSH, path) == errno.EIO
    assert leftover.py(FLUSH, str(holder.folder / "outside")) == 0 and second.py(FLUSH, path) == 0


# The errors of fsync() and msync() on the file, while the program can open nothing more.
FLUSH_WITHOUT_DESCRIPTORS = """
    import mmap, os, resource
    fd = os.open(arg, os.O_RDWR | os.O_CREAT)
    os.write(fd, b"new")
    mapping, limits, result = mmap.mmap(fd, 0), resource.getrlimit(resource.RLIMIT_NOFILE), []
    resource.setrlimit(resource.RLIMIT_NOFILE, (0, limits[1]))
    for flush, target in (os.fsync, fd), (mmap.mmap.flush, mapping):
        try:
            result.append(flush(target) or 0)
        except OSError as error:
            result.append(error.errno)
    resource.setrlimit(resource.RLIMIT_NOFILE, limits)"""


def test_a_flush_that_cannot_be_sent_for_lack_of_descriptors_fails(box):
    holder = start(box, *LIBRARY)
    assert holder.run.py(FLUSH_WITHOUT_DESCRIPTORS, "data/f") == [errno.EIO, errno.EIO]
    assert holder.second_program(*LIBRARY).py(FLUSH_WITHOUT_DESCRIPTORS, "data/g") == [errno.EIO, errno.EIO]
    assert holder.run.py(FLUSH_WITHOUT_DESCRIPTORS, "outside")[0] == 0


SYNC_WITHOUT_DESCRIPTORS = """
    import contextlib, os, resource
    with open(arg, "wb") as file:
        file.write(b"new")
    limits, taken = resource.getrlimit(resource.RLIMIT_NOFILE), []
    resource.setrlimit(resource.RLIMIT_NOFILE, (200, limits[1]))
    with contextlib.suppress(OSError):
        while True:
            taken.append(os.dup(2))
    os.sync()
    for fd in taken:
        os.close(fd)
    resource.setrlimit(resource.RLIMIT_NOFILE, limits)"""


def test_sync_waits_although_no_descriptor_is_left(box):
    holder = start(box)
    slow_down(holder, 300)
    holder.run.py(SYNC_WITHOUT_DESCRIPTORS, "data/f")
    assert is_stored_as(holder, "f", b"new")


@WAYS
def test_the_doctor_names_an_excluded_file_that_is_flushed(box, way):
    holder = start(box, "--files-exclude", "*.log", *way)
    assert holder.run.py(FLUSH, "data/000003.log") == 0
    assert finding(holder, "files_excluded", "000003.log")["level"] == "advice"


def test_the_doctor_does_not_offer_to_exclude_a_flushed_file(box):
    holder = start(box)
    holder.shell("head -c 70000 /dev/urandom > log")  # the doctor names no small file
    for _ in range(40):
        holder.shell("head -c 99999 /dev/urandom > index; sync index; echo line >> log")
        holder.commit()
    finding(holder, "files_busy", "/log changes all the time")


def test_a_mapping_that_is_never_flushed_is_stored_later_and_named(box):
    holder = start(box)
    holder.shell("printf old > f")
    holder.commit()
    holder.run.py("""
        import mmap, os, threading
        threading.mapping = mmap.mmap(os.open("data/f", os.O_RDWR), 0)
        threading.mapping[:] = b"new" """)
    wait_until("it is stored", lambda: is_stored_as(holder, "f", b"new"), 60, 0.5)
    finding(holder, "files_unflushed", str(holder.data / "f"))
