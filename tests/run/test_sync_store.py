"""The database in which `dust run --files` keeps the files is out of the way of the program, and of users."""
import http.client
import shutil
from contextlib import closing

import pytest

import tool
from cluster import address, wait_until
from sync_machines import FILES, SyncSite

STORE = ".dust.app.files"
EACH_DB = pytest.mark.parametrize("db", ["data/*.db", "data/app.db"], ids=["pattern", "single"])


@EACH_DB
@pytest.mark.parametrize("way", [[], ["--builtin-sqlite"]], ids=["system", "builtin"])
def test_the_program_neither_sees_nor_changes_the_store(box, db, way):
    holder = SyncSite(box, 1, db).start(*FILES, *way)
    store = str(holder.data / STORE)
    before = tool.sql(store, "SELECT id FROM state")
    (holder.data / ".set-aside-dust").mkdir()
    for name in ".set-aside-dust/kept", ".partial-dust", ".dust.old.files-dropped-7":
        (holder.data / name).write_text("x")
    holder.shell(f"""ls -A > ../listed; find . -type f ! -name 'app.db*' -delete; rm -f {STORE}; unlink {STORE}
        sqlite3 ../other 'CREATE TABLE other(x)'
        for change in 'mv {STORE} moved' 'mv ../other {STORE}' 'cp ../other {STORE}' \
                ': > {STORE}' 'truncate -s 0 {STORE}'; do
            if sh -c "$change"; then echo "$change"; fi
        done > ../allowed
        echo 1 > new""")
    holder.commit()
    assert (holder.folder / "listed").read_text().split() == ["app.db"]
    assert (holder.folder / "allowed").read_text() == ""
    assert (holder.data / ".set-aside-dust/kept").exists()
    assert tool.sql(store, "SELECT id FROM state WHERE files = 1") == before


@EACH_DB
def test_the_feed_and_http_leave_the_store_out(box, db):
    machines, web = SyncSite(box, 1, db), address()
    holder = machines.start(*FILES)
    holder.shell("head -c 2000000 /dev/urandom > before")
    holder.stop()
    machines.start(*FILES, "--changes", "--http", web)
    wait_until("the feed runs",
               lambda: holder.commit() or '"insert"' in tool.run("changes", str(holder.data), code=None))
    holder.shell("head -c 2000000 /dev/urandom > after")
    holder.run.sql("INSERT INTO t VALUES('the last')")
    wait_until("the feed has the row", lambda: "the last" in tool.run("changes", str(holder.data)))
    assert STORE not in tool.run("changes", str(holder.data))
    kept = b"".join(path.read_bytes() for path in holder.data.glob("*-dust/changes*"))
    assert b"the last" in kept and b"chunk_data" not in kept
    assert (holder.data / "after").read_bytes()[:16] not in kept
    for method, path in ("GET", "db/query?q=SELECT+1"), ("GET", "db/backup"), ("POST", "db/execute"), ("DELETE", "db"):
        with closing(http.client.HTTPConnection(web)) as client:
            client.request(method, f"/{STORE}/{path}", '["DELETE FROM entry"]' if method == "POST" else None,
                           {"Content-Type": "application/json"})
            reply = client.getresponse()
            assert reply.status == 403 and b"--files" in reply.read()
    with closing(http.client.HTTPConnection(web)) as client:
        client.request("GET", "/databases")
        listed = client.getresponse().read()
        assert b"app.db" in listed and STORE.encode() not in listed
        client.request("PUT", "/new/outside.sqlite/db")
        assert client.getresponse().status == 403 and not (holder.data / "new").exists()


@EACH_DB
def test_a_new_disk_and_a_refetch_bring_the_files_in_a_private_store(box, db):
    machines = SyncSite(box, 3, db)
    holder = machines.start(*FILES)
    holder.shell("echo 1 > first")
    holder.commit()
    other = machines.besides(holder)[0]
    other.stop()
    shutil.rmtree(other.data)
    other.data.mkdir()
    other.start(*FILES)
    other.await_files_of(holder)
    other.stop()
    (other.data / STORE).unlink()
    (other.data / "first").unlink()
    tool.run("refetch", str(other.data / STORE))
    other.start(*FILES)
    other.await_files_of(holder)
    assert [(m.data / STORE).stat().st_mode & 0o777 for m in machines] == [0o600] * 3
