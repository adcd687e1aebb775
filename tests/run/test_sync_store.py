"""The database in which `dust run --files` keeps the files is out of the way of the program, and of users."""
import pytest

import tool
from sync_machines import FILES, Machines

STORE = ".dust.app.files"
EACH_DB = pytest.mark.parametrize("db", ["data/*.db", "data/app.db"], ids=["pattern", "single"])


@EACH_DB
@pytest.mark.parametrize("way", [[], ["--builtin-sqlite"]], ids=["system", "builtin"])
def test_the_program_neither_sees_nor_changes_the_store(box, db, way):
    holder = Machines(box, 1, db).start(*FILES, *way)
    store = str(holder.data / STORE)
    before = tool.sql(store, "SELECT id FROM state")
    (holder.data / ".set-aside-dust").mkdir()
    for name in ".set-aside-dust/kept", ".partial-dust", ".dust.old.files-dropped-7":
        (holder.data / name).write_text("x")
    holder.shell(f"""ls -A > ../listed; find . -type f ! -name 'app.db*' -delete; rm -f {STORE}; unlink {STORE}
        sqlite3 ../other 'CREATE TABLE other(x)'
        for change in 'mv {STORE} moved' 'mv ../other {STORE}' 'cp ../other {STORE}' ': > {STORE}' 'truncate -s 0 {STORE}'; do
            if sh -c "$change"; then echo "$change"; fi
        done > ../allowed
        echo 1 > new""")
    holder.commit()
    assert (holder.folder / "listed").read_text().split() == ["app.db"]
    assert (holder.folder / "allowed").read_text() == ""
    assert (holder.data / ".set-aside-dust/kept").exists()
    assert tool.sql(store, "SELECT id FROM state WHERE files = 1") == before
