"""Two clusters of the same programs are merged into one, by the steps in docs/files.md."""
import os

from cluster import address


def second(m):
    return os.path.join(os.path.dirname(m.path), "second.db")


def test_clusters_with_an_address_for_each_file_can_be_merged(box):
    for name in "abc":
        os.mkdir(box.path(name))
    a, b, c = members = [box.member(name, path=box.path(name + "/first.db")) for name in "abc"]
    binds = {(m, conn): address() for m in members for conn in ("main", "second")}
    for m in members:
        for conn, path in ("main", m.path), ("second", second(m)):
            join = "" if m is a else "&join=" + binds[a, conn]
            m.open(f"file:{path}?bind={binds[m, conn]}{join}&consistency=linearizable", conn=conn, uri=True)
            m.sql("CREATE TABLE IF NOT EXISTS t(x)", conn=conn)
            m.sql("INSERT INTO t VALUES (?)", conn, conn=conn)

    for m in c, b, a:
        m.sql("SELECT dust_leave()", conn="second")
        m.close("second")
    for m in b, c:
        os.rename(second(m), second(m) + ".before")
    for rows, m in enumerate(members, 4):
        m.open(f"file:{second(m)}?member={m.path}", conn="second", uri=True)
        m.sql("INSERT INTO t VALUES ('second')", conn="second")
        assert m.sql("SELECT x, count(*) FROM t", conn="second") == [("second", rows)]
        assert m.sql("SELECT x, count(*) FROM t") == [("main", 3)]
        assert m.sql("SELECT name FROM dust_databases") == [("first.db",), ("second.db",)]
        assert m.one("SELECT dust_status('address')", conn="second") == binds[m, "main"]
