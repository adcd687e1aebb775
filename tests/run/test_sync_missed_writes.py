"""Writes that inotify does not report (tools/dust/run/files/blind_spots.h)."""
import mmap
import os
import signal

from cluster import wait_until
from process_tree import signal_all
from sync_machines import FILES, SyncSite
from test_sync import in_store
from test_sync_doctor import finding
from test_sync_flushes import is_stored_as


def create(holder, name, way):
    """Returns a descriptor of a new file with b"old", whose writes are reported to no replicated directory."""
    if way == "link":
        fd = os.open(holder.folder / name, os.O_RDWR | os.O_CREAT)
    else:
        fd = os.open(holder.data, os.O_RDWR | os.O_TMPFILE, 0o600)
    os.write(fd, b"old")
    descriptors = os.open("/proc/self/fd", os.O_RDONLY)
    os.link(str(fd), holder.data / name, src_dir_fd=descriptors)
    os.close(descriptors)
    return fd


def dirty_mapping(fd):
    """Further stores into it keep the file's times, until the kernel writes the page back."""
    mapping = mmap.mmap(fd, 0)
    mapping[:] = b"old"
    return mapping


def test_every_missed_write_is_stored_and_nothing_else(box):
    """One test has them all, so that they share the wait."""
    holder = SyncSite(box, 1).start(*FILES)
    ways = ["link", "tmpfile"]
    written = {f"{way}-{then}": create(holder, f"{way}-{then}", way)
               for way in ways for then in ("grown", "kept", "chmod", "moved")}
    mapped = {f"{way}-mapped": create(holder, f"{way}-mapped", way) for way in ways}
    (holder.data / "open").write_bytes(b"old")
    mapped["open"] = os.open(holder.data / "open", os.O_RDWR)
    mappings = [dirty_mapping(fd) for fd in mapped.values()]
    holder.commit()

    for mapping in mappings:
        mapping[:] = b"new"
        mapping.close()
    expected = dict.fromkeys(mapped, b"new")
    for name, fd in written.items():
        before = os.fstat(fd)
        content = b"longer" if name.endswith("grown") else b"new"
        os.pwrite(fd, content, 0)
        os.close(fd)
        if name.endswith("chmod"):
            (holder.data / name).chmod(0o640)
        if name.endswith("moved"):
            os.utime(holder.data / name, ns=(before.st_atime_ns, before.st_mtime_ns))
            name = (holder.data / name).rename(holder.data / f"{name}-away").name
        expected[name] = content
    for name, content in expected.items():
        wait_until(f"{name} is stored", lambda: is_stored_as(holder, name, content), 40, 0.5)
    finding(holder, "files_unflushed", str(holder.data / "link-grown"))

    # A name that comes and goes starts the next comparison early. It reads all those files again.
    (version,), = in_store(holder, "SELECT seq FROM state")
    os.pwrite(mapped["link-mapped"], b"end", 0)
    holder.shell("echo 1 > brief; rm brief")
    wait_until("the next comparison", lambda: is_stored_as(holder, "link-mapped", b"end"), 40, 0.5)
    assert in_store(holder, f"SELECT count(*) FROM entry WHERE seq > {version} AND mode & 61440 = 32768") == [[1]]
    for fd in mapped.values():
        os.close(fd)


def test_a_mapped_file_is_stored_by_the_commit_after_its_directory_is_renamed(box):
    holder = SyncSite(box, 1).start(*FILES)
    holder.shell("mkdir index.new; printf old > index.new/table")
    with open(holder.data / "index.new/table", "r+b") as file, dirty_mapping(file.fileno()) as mapping:
        os.utime(file.fileno())
        holder.commit()

        def is_past_the_coarsest_step():
            holder.shell("echo 1 >> other")
            holder.commit()
            return (holder.data / "other").stat().st_ctime > os.fstat(file.fileno()).st_ctime + 2.1
        wait_until("a cut comes 2 s after the last change", is_past_the_coarsest_step, every=0.5)
        holder.run.freeze()  # so that the close and the rename are in one cut
        mapping[:] = b"new"
    (holder.data / "index.new").rename(holder.data / "index")
    signal_all([holder.run.pid], signal.SIGCONT)
    holder.commit()
    assert is_stored_as(holder, "index/table", b"new")


def test_a_missed_write_is_stored_when_the_program_ends(box):
    machines = SyncSite(box)
    holder = machines.start(*FILES)
    fd = create(holder, "recording", "link")
    holder.commit()
    os.write(fd, b" and new")
    os.close(fd)
    holder.stop()
    assert (machines.next_holder().data / "recording").read_bytes() == b"old and new"
