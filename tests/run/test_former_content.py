"""What a program under --data deletes or replaces can be had back."""
import pytest

from cluster import wait_until
from data_machines import DataSite, make_database
from test_sync_odd_paths import AS_ROOT, mount  # noqa: F401


@pytest.mark.parametrize("n, way", [(1, []), (2, ["--builtin-sqlite"])], ids=["alone", "two"])
def test_files_and_databases_can_be_copied_back(box, n, way):
    def kept(machine, name):
        return wait_until(f"{machine.name} keeps {name}", lambda: list(machine.data.glob(".deleted-dust/*/" + name)))[0]

    with DataSite(box, n) as site:
        holder = site.start(*way)
        keeper = next((m for m in site if m is not holder), holder)
        make_database(holder.folder / "new", "new")
        holder.shell("mkdir sub; echo mine > sub/photo; cp ../new x-dropped-2026")
        for name in "sub/deleted.db", "replaced.db", "moved.db":
            holder.query(name, f"CREATE TABLE t AS SELECT '{name}' AS x")
        keeper.await_files_of(holder)

        holder.shell("rm -r sub; cp ../new replaced.db; mv moved.db ..")
        copies = [kept(keeper, "sub/photo"), kept(holder, "sub/deleted.db"), kept(holder, "replaced.db")]
        assert kept(keeper, "sub/deleted.db").stat().st_size == copies[1].stat().st_size
        assert len(list(holder.data.glob(".deleted-dust/*/sub/photo"))) == (1 if keeper is holder else 0)
        assert holder.query("replaced.db", "SELECT x FROM t") == ["new"]

        assert holder.exec("cp", "-p", *map(str, copies), "data/").returncode == 0
        assert holder.query("deleted.db", "INSERT INTO t SELECT x FROM t RETURNING x") == ["sub/deleted.db"]
        assert holder.query("replaced.db", "SELECT x FROM t") == ["replaced.db"]
        wait_until("only the files are stored", lambda: holder.stored() == {"photo": 5, "x-dropped-2026": 8192})
        assert [path.name for path in holder.data.glob("*-dropped-*")] == ["x-dropped-2026"]
        assert ".deleted-dust" not in holder.run.py("import os; result = os.listdir('data')")


@AS_ROOT
def test_a_volume_in_the_directory_keeps_its_files_too(box, mount):  # noqa: F811
    with DataSite(box, 2) as site:
        for m in site:
            for folder in m.data / "uploads", m.folder / "volume":
                folder.mkdir()
            mount("--bind", m.folder / "volume", m.data / "uploads")
        holder = site.start()
        keeper, = site.besides(holder)
        holder.shell("printf deleted > uploads/a; printf replaced > uploads/b")
        keeper.await_files_of(holder)
        holder.shell("cd uploads; rm a; printf new > c; mv c b")
        keeper.await_files_of(holder)
        kept = {path.read_text() for path in keeper.data.glob(".deleted-dust/*/uploads/[ab]*")}
        assert kept == {"deleted", "replaced"}
