"""Storage engines beside the database, on three machines. The holder is killed at a random moment or just after an
answer. The next copy passes the engine's own check, and has all that was acknowledged. DUST_SCALE multiplies the
kills and the sizes."""
import json
import random
import time
from pathlib import Path

import pytest

from cluster import PYTHON, scaled, wait_until
from storage_engines import ENGINES
from sync_machines import FILES, WAYS, SyncSite

pytestmark = pytest.mark.quiet


def reports(process, word):
    return [json.loads(line.removeprefix(word)) for line in process.stderr if line.startswith(word)]


def await_holder(machines):
    def find():
        assert all(machine.process.alive() for machine in machines if machine.run), "a check has failed"
        return [machine for machine in machines if machine.run and reports(machine.process, "found ")]
    return wait_until("a copy has checked its files", find, 300)[0]


@WAYS
@pytest.mark.parametrize("engine", ENGINES)
def test_nothing_acknowledged_is_missing(box, way, engine):
    machines, megabytes, chance = SyncSite(box), scaled(8, 2), random.Random(engine)

    def start(machine):
        launcher = machine.launcher("--election", "500", *FILES, "--files-max", f"{megabytes * 300}K", *way)
        machine.spawn(*launcher, PYTHON, "-B", Path(__file__).with_name("storage_engines.py"), engine, megabytes)

    for machine in machines:
        start(machine)
    holder = await_holder(machines)
    for kill in range(scaled(4, 2)):
        former, process, n_answers = holder, holder.process, chance.randrange(3, 6 if engine == "git" else 60)
        wait_until("it answers", lambda: len(reports(process, "added ")) >= n_answers, 300, 0.001)
        time.sleep(kill % 2 * chance.random() / 2)
        former.kill()
        holder = await_holder(machines)
        acknowledged = {*reports(process, "found ")[0], *reports(process, "added ")}
        assert acknowledged <= {*reports(holder.process, "found ")[0]}
        start(former)
