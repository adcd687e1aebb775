"""Runs the commands of operations.md for two machines with a small third, and for a second site."""
import json
import os
from pathlib import Path

from cluster import DUST, PYTHON, wait_until
from machines import Site
from manual import ROOT, blocks

BLOCKS = list(blocks((ROOT / "docs/operations.md").read_text()))

# At each start, it adds a file and a row that are named after its machine. Then it writes down all that it has found.
SERVER = f"""#!{PYTHON} -I
import json, os, signal, sqlite3

name = os.path.basename(os.getcwd())
db = sqlite3.connect("data/app.db", timeout=60, isolation_level=None)
db.execute("CREATE TABLE IF NOT EXISTS starts(name)")
with open(f"data/{{name}}.txt", "w") as file:
    file.write("from " + name)
db.execute("INSERT INTO starts VALUES(?)", (name,))
with open("found.new", "w") as file:
    json.dump([open(f"data/{{row}}.txt").read() for row, in db.execute("SELECT name FROM starts ORDER BY rowid")], file)
os.rename("found.new", "found")
signal.pause()
"""


def commands(heading):
    return [line for block in BLOCKS if block.heading == heading for line in block.text.splitlines()]


def prepare(machine):
    machine.env = {**machine.member_variables(), "PATH": f"{Path(DUST).parent}:{os.environ['PATH']}"}
    (machine.folder / "data").mkdir()
    if machine.name == "a":
        (machine.folder / "data/upload.txt").write_text("from before dust")
    (machine.folder / "server").write_text(SERVER)
    (machine.folder / "server").chmod(0o755)


def start(machine, line):
    if not (machine.folder / "server").exists():
        prepare(machine)
    machine.spawn("sh", "-c", "exec " + line)


def next_start(machines):
    """The machine on which the server starts next, and what it finds."""
    machine, = wait_until("the server starts", lambda: [m for m in machines if (m.folder / "found").exists()], 90)
    found = json.loads((machine.folder / "found").read_text())
    (machine.folder / "found").unlink()
    return machine, found


def test_two_machines_and_a_small_third(box):
    large, small = commands("Two machines and a small third")
    with Site(box) as site:
        for machine, line in zip(site, (large, large, small)):
            start(machine, line)
        first, _ = next_start(site)
        second, = site.besides(first, site[2])
        second.says("waiting for the lock")
        voters = [DUST, "sql", "SELECT 'voters: ' || count(*) FROM dust_members WHERE role = 'voter'", "data"]
        wait_until("all three vote", lambda: "voters: 3" in second.attempt(*voters).stdout, 60, 0.2)
        first.kill()
        assert next_start(site) == (second, ["from " + first.name, "from " + second.name])

        # Only the small one can tell the first what it has missed.
        second.kill()
        start(first, large)
        assert next_start(site) == (first, ["from " + machine.name for machine in (first, second, first)])


def test_a_second_site(box):
    serve, recover, run = commands("A second site")
    with Site(box) as site:
        for machine in site:
            start(machine, run)
        first, _ = next_start(site)
        distant = site.add("distant")
        start(distant, serve)
        sql = f"SELECT role FROM dust_members, starts WHERE address = '{distant.address}'"
        role = [DUST, "sql", sql, "data/app.db"]
        distant.says("leader: member")
        wait_until("it has the row, and no vote", lambda: "standby" in distant.attempt(*role).stdout, 60, 0.2)

        for machine in site.besides(distant):
            machine.kill()
        assert distant.stop() == 0
        distant.output_of("sh", "-c", recover)
        start(distant, run)
        assert next_start([distant]) == (distant, ["from " + first.name, "from distant"])
