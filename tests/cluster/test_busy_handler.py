"""A program that has a busy handler of its own waits there, and never inside dust (vfs/file/waiting.h).

The programs have one thread, as under gevent or asyncio. The holder of the write lock goes on only in the handler."""
import pytest

PROGRAM = """
import ctypes
lib = ctypes.CDLL("libsqlite3.so.0")
Handler = ctypes.CFUNCTYPE(ctypes.c_int, ctypes.c_void_p, ctypes.c_int)
opened, calls = [], []

def open_with(handler=None):
    db = ctypes.c_void_p()
    assert lib.sqlite3_open(arg.encode(), ctypes.byref(db)) == 0
    callback = Handler(lambda _, count: calls.append(count) or handler(count)) if handler else None
    opened.append((db, callback))
    lib.sqlite3_busy_handler(db, callback, None)
    return db

def run(db, sql):
    return lib.sqlite3_exec(db, sql.encode(), None, None, None)

holder = open_with(lambda count: 1)
assert run(holder, "BEGIN IMMEDIATE; INSERT INTO t VALUES('holder')") == 0
calls.clear()
%s
for db, _ in opened:
    lib.sqlite3_close(db)
"""
OK, BUSY = 0, 5


@pytest.fixture(params=["leader", "follower", "client"])
def program(box, request):
    """Runs the code while `holder` has the write lock. Gives its result, and the rows that were written."""
    leader, follower = box.cluster(2)
    leader.sql("CREATE TABLE t(x)")
    box.settle(leader, follower)
    member = leader if request.param == "leader" else follower
    process = box.worker("client") if request.param == "client" else member

    def run(code):
        result = process.py(PROGRAM % code, member.path)
        return list(result), [x for x, in member.sql("SELECT x FROM t")]
    return run


@pytest.mark.short("follower-begin")
@pytest.mark.parametrize("write", ["INSERT INTO t VALUES('waiter')",
                                   "BEGIN IMMEDIATE; INSERT INTO t VALUES('waiter'); COMMIT"], ids=["alone", "begin"])
def test_the_holder_goes_on_in_the_handler(program, write):
    result, rows = program("""
waiter = open_with(lambda count: count != 3 or run(holder, "COMMIT") == 0)
result = [run(waiter, "%s"), *calls[:4]]
""" % write)
    assert (result, rows) == ([OK, 0, 1, 2, 3], ["holder", "waiter"])


def test_a_handler_that_gives_up_gets_busy_and_leaves_the_queue(program):
    result, rows = program("""
waiter = open_with(lambda count: count < 2)
result = [run(waiter, "BEGIN IMMEDIATE"), *calls]
result.append(run(holder, "COMMIT; INSERT INTO t VALUES('again')"))
""")
    assert (result, rows) == ([BUSY, 0, 1, 2, OK], ["holder", "again"])


def test_a_waiter_keeps_its_place_while_it_is_in_the_handler(program):
    result, rows = program("""
def others_go_on(count):
    if count == 1:
        result.extend([run(holder, "COMMIT"), run(later, "INSERT INTO t VALUES('later')")])
    return 1

result, later, waiter = [], open_with(lambda count: count < 2), open_with(others_go_on)
result.append(run(waiter, "INSERT INTO t VALUES('waiter')"))
""")
    assert (result, rows) == ([OK, BUSY, OK], ["holder", "waiter"])


def test_a_program_that_retries_by_itself(program):
    result, rows = program("""
waiter = open_with()
result = [run(waiter, "BEGIN IMMEDIATE"), run(holder, "COMMIT"), run(waiter, "INSERT INTO t VALUES('waiter')")]
""")
    assert (result, rows) == ([BUSY, OK, OK], ["holder", "waiter"])
