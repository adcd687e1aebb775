"""A program's own trace callback gets what it would get on a plain file, and leaves dust's statement hook at work."""
import pytest

# Sets a callback by the function that arg names, runs some statements, and gives the events that the callback has got.
TRACED = """
    import ctypes as C
    sqlite, result = C.CDLL("libsqlite3.so.0"), []
    db = C.c_void_p.from_address(id(conn) + object.__basicsize__)
    sqlite.sqlite3_sql.restype, sqlite.sqlite3_trace.restype = C.c_char_p, C.c_void_p

    @C.CFUNCTYPE(C.c_int, C.c_uint, C.c_void_p, C.c_void_p, C.c_void_p)
    def callback(event, argument, p, x):
        text = C.string_at(x) if event == 1 else b"" if event == 8 else sqlite.sqlite3_sql(C.c_void_p(p))
        result.append([event, argument, text])
        return 0

    @C.CFUNCTYPE(None, C.c_void_p, C.c_char_p)
    def legacy(argument, sql):
        result.append([argument, sql])

    conn.executescript('''PRAGMA dust_transactions = auto; CREATE TABLE t(x); CREATE TABLE log(x);
                          CREATE TRIGGER copy AFTER INSERT ON t BEGIN INSERT INTO log VALUES(new.x); END''')
    if arg == "legacy":
        result.append(sqlite.sqlite3_trace(db, None, 6))
        result.append(sqlite.sqlite3_trace(db, legacy, 7) == 6)
    else:
        sqlite.sqlite3_trace_v2(db, arg, callback, 7)
    for sql in "BEGIN", "SELECT count(*) FROM t", "INSERT INTO t VALUES(?) RETURNING x", "SELECT x FROM log", "COMMIT":
        conn.execute(sql, ["it's"] * sql.count("?")).fetchall()
    conn.close()
"""


@pytest.mark.parametrize("events", [1, 2, 4, 15, "legacy"])
def test_the_callback_gets_the_programs_events_and_no_others(box, events):
    m, plain = box.member("m").create(), box.worker("plain", load=False)
    plain.open(box.path("plain.db"))
    expected = plain.py(TRACED, events)
    assert len(expected) >= 3
    assert m.py(TRACED, events) == expected


@pytest.mark.parametrize("before_start", [False, True])
def test_dust_keeps_its_hook(box, before_start):
    """Only the hook knows the SQL of an explicit transaction, which the log has."""
    m = box.member("m")
    m.open(m.path)
    steps = ["conns['seen'] = []; conn.set_trace_callback(conns['seen'].append)",
             "conn.execute('SELECT dust_start(?)', [arg]).fetchall()"]
    for step in steps if before_start else reversed(steps):
        m.py(step, m.address)
    m.script("BEGIN; CREATE TABLE t(x); COMMIT")
    assert m.one("SELECT count(*) FROM dust_log WHERE statements LIKE '%CREATE TABLE t(x)%'") == 1
    assert " CREATE TABLE t(x);" in m.py("result = conns.pop('seen')")
