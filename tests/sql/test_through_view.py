"""This suite's tests of SQL, in a program that has an old or the current SQLite and runs under `dust run`.

The tests of the other files are imported, and get a member whose connections are in such a program."""
import pytest

import cluster
import same
import static_sqlite
import test_isolation
import test_kinds
import test_model
import test_transactions

LEFT_OUT = {
    "test_interrupt_a_wait",  # dust_wait() is not available
    "test_an_old_snapshot_does_not_wait",  # plain SQLite says SQLITE_BUSY here, not SQLITE_BUSY_SNAPSHOT
    "test_no_reading_without_a_snapshot",  # the view does not see a URI, so it cannot refuse immutable=1 or nolock=1
    "test_kind",  # see below
}
# These use RETURNING, STRICT or DROP COLUMN, which the old SQLite lacks.
CURRENT_ONLY = {"test_returning_and_upsert", "test_statement_that_is_not_finished", "test_all_kinds_in_one_database",
                "strict_generated_partial", "alters"}

globals().update({name: test for module in (test_isolation, test_kinds, test_model, test_transactions)
                  for name, test in vars(module).items() if name.startswith("test_") and name not in LEFT_OUT})


class Viewed(cluster.Member):
    """An ordinary client is the member's host. It starts and ends with the program, and answers the dust_ functions."""

    def __init__(self, box, name, age, trace=False):
        self.host = cluster.Member(box, name + "-host", path=box.path(name + ".db"))
        self.path, self.address, self.age, self.trace = self.host.path, self.host.address, age, trace
        self.launch(box, name)

    def launch(self, box, name):
        cluster.Worker.__init__(self, box, name, load=False, prefix=static_sqlite.view_of(self.path),
                                python=static_sqlite.python(self.age))

    def create(self):
        self.host.create()
        return self.again()

    def restart(self):
        self.host.restart()
        self.launch(self.box, self.name)
        return self.again()

    def sql(self, sql, *params, **args):
        return self.host.sql(sql, *params) if "dust_" in sql else super().sql(sql, *params, **args)

    def kill9(self):
        super().kill9()
        self.host.kill9()

    def end(self):
        return super().end() or self.host.end()


def ages_for(name):
    return ["current"] if name in CURRENT_ONLY else static_sqlite.AGES


def pytest_generate_tests(metafunc):
    if "kind" in metafunc.fixturenames:
        cases = [pytest.param(age, kind, id="%s-%s" % (age, kind.__name__))
                 for kind in test_kinds.KINDS for age in ages_for(kind.__name__)]
        metafunc.parametrize("age, kind", cases, indirect=["age"])
    else:
        metafunc.parametrize("age", ages_for(metafunc.function.__name__), indirect=True)


@pytest.fixture(autouse=True)
def age(request, box):
    box.member = lambda name, **args: Viewed(box, name, request.param, **args)
    return request.param


@pytest.fixture
def two(box):
    """Without dust's statement hook, which no such program has."""
    m = box.member("m", trace=True).create()
    m.script("CREATE TABLE t(id INTEGER PRIMARY KEY, x); INSERT INTO t(x) VALUES(0)")
    return m.again(conn="two")


def test_kind(m, reopened, kind):
    test_kinds.test_kind(m, reopened, kind)


def test_the_program_has_its_own_sqlite(m, age):
    assert m.one("SELECT sqlite_version()") == {"old": "3.31.1", "current": "3.54.1"}[age]
    mapped = m.py("result = open('/proc/self/maps').read()")
    assert "libsqlite3" not in mapped and "libdust.so" not in mapped
    m.sql("CREATE TABLE t AS SELECT 7")
    assert m.host.one("SELECT * FROM t") == 7


@pytest.mark.parametrize("processes, seed", [(1, 1), (1, 5), (1, 6), (1, 12), (2, 0), (2, 1), (3, 2), (3, 3)])
def test_same(box, age, processes, seed):
    same.Run(box, seed, processes, restarts=2 if processes > 1 else 0, view=age).run(300)
