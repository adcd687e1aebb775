"""Tells a divergence of replicated files from a delay, by the machines' manifests (tools/dust/run/files/manifest.h).

A machine has nothing pending if its manifest describes exactly what is on its disk, and none of that waits to be
stored. Two such machines at the same version of the store will change nothing more. Any doubt counts as pending.
Nothing here commits or flushes, because that would do the work that a test is waiting for."""
import contextlib
import os
import sqlite3
import stat
import tempfile
from pathlib import Path

import tool
from sync_program import content_of

TOP_KEY_BYTES = 9  # a key begins with that of its directory, and a slash


def read_manifest(data):
    """Returns the store's version, and the records by path; or None. dust keeps the file locked, so a copy is read."""
    def read_files():
        return {path.name: path.read_bytes() for path in data.glob("*-dust/files-app.manifest*")}

    files = read_files()
    if not files or files != read_files():
        return None
    with tempfile.TemporaryDirectory() as folder, contextlib.suppress(sqlite3.DatabaseError):
        for name, content in files.items():
            Path(folder, name).write_bytes(content)
        with contextlib.closing(sqlite3.connect(folder + "/files-app.manifest")) as db:
            is_quiet, *version = db.execute("""
                SELECT (SELECT count(*) FROM directory) = 1 AND NOT EXISTS(SELECT 1 FROM record WHERE is_dirty),
                    store_id, seq FROM state""").fetchone()
            rows = db.execute("SELECT substr(path, ?1 + 1), mode, uid, gid, mtime, content FROM record "
                              "WHERE length(path) > ?1 AND NOT is_gone", [TOP_KEY_BYTES])
            if is_quiet:
                return version, {os.fsdecode(path): facts(*entry) for path, *entry in rows}
    return None


def facts(mode, uid, gid, mtime_ns, content):
    return mode, uid, gid, mtime_ns if stat.S_ISREG(mode) else None, content or b""


def read_disk(folder, is_dusts, prefix=""):
    """In the form of the records."""
    found = {}
    for path in folder.iterdir():
        st = path.lstat()
        if is_dusts(path) or stat.S_IFMT(st.st_mode) not in (stat.S_IFREG, stat.S_IFDIR, stat.S_IFLNK):
            continue
        name = prefix + path.name
        found[name] = facts(st.st_mode, st.st_uid, st.st_gid, st.st_mtime_ns, content_of(path, st.st_mode))
        if stat.S_ISDIR(st.st_mode):
            found.update(read_disk(path, is_dusts, name + "/"))
    return found


def lasting_differences(waiting, holding, is_dusts):
    """The paths in which the directories of a waiting member and the holder differ, if nothing is pending."""
    manifests = [read_manifest(waiting), read_manifest(holding)]
    if None in manifests:
        return []
    (version, copies), (holders_version, originals) = manifests
    if version != holders_version or copies == originals:
        return []
    if read_disk(waiting, is_dusts) != copies or read_disk(holding, is_dusts) != originals:
        return []

    # A waiting member puts off an entry that it cannot write yet, and its version advances all the same.
    store = str(holding / ".dust.app.files")
    rows = tool.sql(store, "SELECT hex(path) FROM entry WHERE mode != 0")
    stored = {os.fsdecode(bytes.fromhex(key)[TOP_KEY_BYTES:]) for key, in rows}
    if stored - {""} != set(copies):
        return []
    if tool.sql(store, "SELECT id, seq FROM state WHERE NOT EXISTS(SELECT 1 FROM skipped)") != [version]:
        return []
    if [read_manifest(waiting), read_manifest(holding)] != manifests:
        return []
    return sorted({path for path, _ in copies.items() ^ originals.items()})
