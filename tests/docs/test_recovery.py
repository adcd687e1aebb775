"""Runs the membership, backup and recovery steps of operations.md, recovery.md and "Other ways" in reference.md.

The machines db1 to db4 of the page are directories, and their addresses are free loopback ports. A test is tied to a
heading by `@follows`, and fails unless it has run every code block under that heading.
"""
import re
import shutil
import signal
import subprocess
from pathlib import Path

import pytest

import tool
from cluster import LIB, SLOW, address, child_env, plain, wait_until
from manual import blocks
from test_examples import inline_commands, read_unindented

PAGE = read_unindented("operations.md")
OTHER_WAYS = re.findall(r"(?ms)^#### (?:[^\n]* a single database's|A new cluster from|Recovering to) .*?(?=^#|\Z)",
                        read_unindented("reference.md"))
STEPS = PAGE[PAGE.index("## Changing the membership"):] + read_unindented("recovery.md") + "".join(OTHER_WAYS)
ADDING = "Adding a single database's member"
ENVIRONMENT = {"DUST_ELECTION": f"{int(300 * SLOW)}ms"}
FOLLOWED = {"Going back to plain SQLite", "Losing the majority"}  # by tests/run/test_operator_tasks.py
FOLLOWED.add("A log that 0.8.0 set aside")  # by tests/run/test_log_set_aside.py


def follows(*headings):
    FOLLOWED.update(headings)
    return pytest.mark.parametrize("operator", [headings], indirect=True, ids=headings[:1])


class Operator:
    """Someone who has the page open at some headings, and a shell on each machine."""

    def __init__(self, box, headings):
        self.root = Path(box.dir)
        self.key = box.make_key()
        self.addresses = {f"db{n}": address() for n in (1, 2, 3, 4)}
        self.serves = {}
        self.unread = [block for heading in headings for block in blocks(STEPS) if block.heading == heading]
        for machine in self.addresses:
            (self.root / machine).mkdir()

    def file(self, machine, name="app.db"):
        return self.root / machine / name

    def serve(self, machine, *flags):
        path = str(self.file(machine))
        self.serves[machine] = tool.Serve(path, *flags, env=ENVIRONMENT).ready()

    def start(self, size):
        """Starts a cluster on the first machines, in which every member has the row 'tea'."""
        first, *others = list(self.addresses)[:size]
        leader = self.addresses[first]
        self.serve(first, "--bind", leader, "--keyfile", self.key)
        self.write(first, "CREATE TABLE orders(item); INSERT INTO orders VALUES('tea')")
        for machine in others:
            self.serve(machine, "--bind", self.addresses[machine], "--join", leader, "--keyfile", self.key)
        self.expect_voters(first, *others)
        assert all(self.items(machine) == ["tea"] for machine in others)

    def stop(self, *machines, how=signal.SIGKILL):
        for machine in machines:
            self.serves.pop(machine).end(how)

    def next_block(self, language):
        block = self.unread.pop(0)
        assert block.language == language
        return block.text

    def run_line(self, machine, line, member_id=None):
        line = re.sub(r"\b(db\d):4001", lambda match: self.addresses[match[1]], line)
        line = line.replace("/etc/dust/cluster.key", self.key).replace(" ID ", f" {member_id} ")
        line = re.sub(r" data\b", f" {self.root / machine}", line)  # the member's directory
        if line.startswith("dust serve app.db"):  # it runs until it is stopped
            self.serve(machine, *line.split()[3:])
            return ""
        done = subprocess.run(["bash", "-c", f'PATH="{Path(LIB).parent}:$PATH"; {line}'], cwd=self.root / machine,
                              env=child_env(ENVIRONMENT), capture_output=True, text=True, timeout=60 * SLOW)
        assert done.returncode == 0, (line, done.stdout, done.stderr)
        return done.stdout

    def run_block(self, machine, member_id=None):
        """Runs the next block of the page on the machine. Returns what it printed."""
        return "".join(self.run_line(machine, line, member_id) for line in self.next_block("sh").splitlines())

    def write(self, machine, sql):
        tool.run("sql", "--consistency", "linearizable", sql, str(self.file(machine)))

    def items(self, machine):
        rows = tool.as_json("sql", "--consistency", "linearizable", "SELECT item FROM orders", str(self.file(machine)))
        return [row["item"] for row in rows]

    def members(self, machine):
        """The rows of `dust members` there, by the name of the machine that has the address."""
        names = {own: name for name, own in self.addresses.items()}
        return {names[row["address"]]: row for row in tool.as_json("members", str(self.file(machine)))}

    def expect_voters(self, *machines):
        """Waits until the first of them knows exactly these members, as voters that are up."""
        def states():
            return {name: (row["role"], row["state"]) for name, row in self.members(machines[0]).items()}
        wait_until(f"the voters are {machines}", lambda: states() == dict.fromkeys(machines, ("voter", "up")))


@pytest.fixture
def operator(box, request):
    reader = Operator(box, request.param)
    yield reader
    reader.stop(*reader.serves)
    assert getattr(request.node, "failed_call", False) or reader.unread == [], "these blocks were not run"


def corrupt(path, text):
    """Changes one letter of the text in the file, as a bad disk might."""
    with open(path, "r+b") as file:
        file.seek(file.read().index(text))
        file.write(b"s")


def test_every_command_is_run():
    assert {block.heading for block in blocks(STEPS)} == FOLLOWED
    assert inline_commands(STEPS) == []


@follows(ADDING, "Changing roles", "Removing a member")
def test_scaling_up_and_down(operator):
    operator.start(3)
    operator.run_block("db4")
    operator.expect_voters("db1", "db2", "db3", "db4")
    assert operator.items("db4") == ["tea"]

    ids = {name: row["id"] for name, row in operator.members("db1").items()}
    lines = operator.next_block("sh").splitlines()
    for line, expected in zip(lines, [("standby", 0), ("spare", 0), ("voter", 0), ("voter", 1)], strict=True):
        operator.run_line("db1", line, ids["db2"])
        wait_until(line, lambda expected=expected: tuple(
            operator.members("db1")["db2"][column] for column in ("role", "is_leader")) == expected)
        if expected == ("voter", 0):  # it cannot take the leadership before it has stored its promotion
            wait_until("it knows that it votes", lambda: operator.members("db2")["db2"]["role"] == "voter")

    operator.run_block("db4")
    assert operator.serves.pop("db4").p.wait(30 * SLOW) == 0
    assert not operator.file("db4", "app.db-dust").exists()
    assert plain(operator.file("db4"), "DELETE FROM orders RETURNING item") == [("tea",)]

    operator.stop("db3")
    assert operator.addresses["db3"] in operator.run_block("db1", ids["db3"])
    operator.expect_voters("db1", "db2")


@follows("Scaling down")
def test_scaling_down_to_one(operator):
    operator.start(2)
    last = operator.members("db1")["db2"]["id"]
    operator.run_block("db1", last)
    operator.stop("db2", how=signal.SIGTERM)
    operator.run_block("db1", last)
    operator.expect_voters("db1")
    assert operator.items("db1") == ["tea"]


@follows("Changing a single database's address")
def test_changing_an_address(operator):
    operator.start(2)
    before = operator.members("db1")["db2"]["id"]
    operator.stop("db2", how=signal.SIGTERM)
    operator.run_block("db2")
    operator.expect_voters("db1", "db4")
    assert operator.members("db1")["db4"]["id"] == before
    assert operator.items("db2") == ["tea"]


@follows("Replacing a single database's member")
def test_replacing_a_member_whose_files_are_broken(operator):
    operator.start(3)
    before = operator.members("db1")["db3"]["id"]
    operator.stop("db3")
    operator.file("db3", "app.db-dust/member").write_text("garbage")
    assert "member" in tool.run("serve", str(operator.file("db3")), code=1)

    operator.run_block("db3")
    assert [path.name for path in operator.file("db3").parent.iterdir()] == ["broken"]  # from here on, a lost disk
    operator.run_block("db3")
    operator.expect_voters("db3", "db1", "db2")
    assert operator.members("db3")["db3"]["id"] != before
    assert operator.items("db3") == ["tea"]


@follows("A new cluster from a backup")
def test_restoring_a_backup(operator):
    operator.start(1)
    operator.run_block("db1")
    operator.write("db1", "DELETE FROM orders")
    operator.stop("db1")
    operator.file("db1").unlink()
    shutil.rmtree(operator.file("db1", "app.db-dust"))
    operator.run_block("db1")
    operator.expect_voters("db1")
    assert operator.items("db1") == ["tea"]


@follows("Recovering to a new file", ADDING)
def test_losing_the_majority(operator):
    operator.start(2)
    operator.stop("db1", "db2")
    operator.file("db1", "app.db-journal").touch()  # as after a crash in a checkpoint; it must not meet the new file

    assert re.search(r"entry \d+ of term \d+", operator.run_block("db1"))
    operator.run_block("db1")
    assert operator.file("db1", "lost/app.db-journal").exists()
    operator.run_block("db4")
    operator.expect_voters("db1", "db4")
    assert operator.items("db4") == ["tea"]


@follows("Deleted or replaced files")
def test_refetching_a_replaced_file(operator):
    operator.start(2)
    before = operator.members("db1")["db2"]["id"]
    operator.stop("db2", how=signal.SIGTERM)
    operator.file("db2").unlink()
    plain(operator.file("db2"), "CREATE TABLE other(x)")
    assert "dust refetch" in tool.run("serve", str(operator.file("db2")), code=1)

    operator.run_block("db2")
    assert operator.items("db2") == ["tea"]
    assert operator.members("db2")["db2"]["id"] == before
    assert plain(operator.file("db2", "app.db-replaced"), "SELECT name FROM sqlite_schema") == [("other",)]


@follows("Moved files")
def test_saving_the_only_member_after_its_files_are_deleted(box, operator):
    program = box.member("program", path=str(operator.file("db1")))
    program.create()
    program.sql("CREATE TABLE orders AS SELECT 'tea' AS item")
    program.freeze()  # or the member could rename a file while its directory is being deleted
    operator.file("db1").unlink()
    shutil.rmtree(operator.file("db1", "app.db-dust"))
    program.thaw()
    wait_until("it is offline", lambda: program.one("SELECT dust_role()") == "recovering")

    saved = operator.file("db1", "saved.db")
    program.sql(operator.next_block("sql").replace("saved.db", str(saved)))
    assert plain(saved, "SELECT item FROM orders") == [("tea",)]


@follows("Corruption")
def test_saving_the_only_member_with_a_corrupt_page(operator):
    operator.start(1)
    operator.stop("db1", how=signal.SIGTERM)
    corrupt(operator.file("db1"), b"tea")
    refusal = tool.run("recover", str(operator.file("db1")), str(operator.file("db1", "recovered.db")), code=1)
    assert "corrupt" in refusal

    assert operator.run_block("db1").endswith("\nok\n")
    assert plain(operator.file("db1", "recovered.db"), "SELECT item FROM orders") == [("sea",)]
