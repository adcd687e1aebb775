"""A short run of the fault harness: all faults mixed, three members and five, one database and several. By hand: faults.py."""
import json
import os
import subprocess
import sys

import pytest

import answers
import seeds
from cluster import SLOW, scaled

pytestmark = pytest.mark.quiet

HERE = os.path.dirname(os.path.abspath(__file__))


def run(fixed_seed, seconds, members, sqlite, *flags):
    """The notes of a run that has found nothing."""
    seed = seeds.draw(fixed_seed)
    p = subprocess.run([sys.executable, "-B", os.path.join(HERE, "faults.py"), "--seed", str(seed), "--seconds", str(seconds),
                        "--members", str(members), "--pause", str(0.02 * SLOW), "--sqlite", sqlite, *flags],
                       capture_output=True, text=True, stdin=subprocess.DEVNULL, timeout=500 * SLOW)
    print(p.stdout[-12000:])
    print(p.stderr[-4000:])
    violations = [line for line in p.stdout.splitlines() if line.startswith("VIOLATION")]
    assert p.returncode == 0, "; ".join(violations + p.stdout.splitlines()[-1:])
    return json.loads(p.stdout.splitlines()[-2])["notes"]


@pytest.mark.rest("3")
@pytest.mark.long
@pytest.mark.sanitize
@pytest.mark.parametrize("members", [3, 5])
def test_mixed(members):
    seconds = scaled(60, 60) if members == 3 else scaled(30, 30)
    sqlite = "old,current" if members == 3 else "debian"
    notes = run({3: 1, 5: 3}[members], seconds, members, sqlite)
    assert all(counts["operations"] > 0 for counts in notes["view"].values()), notes
    usual = [answers.HOST, answers.CLIENT, answers.SQL, answers.BACKUP, answers.WAL_BESIDE, *answers.DUPLICATES]
    assert all(notes["answers"][kind] > 0 for kind in usual), notes  # long.py asks for the rarer ways too


@pytest.mark.long
@pytest.mark.sanitize
def test_several_databases():
    done = run(4, scaled(40, 40), 3, "debian", "--databases", "3")["databases"]
    assert all(done[kind] > 0 for kind in ("commits in d1.db", "commits in steady/d2.db", "dropped", "created again")), done


@pytest.mark.rest
@pytest.mark.long
def test_a_server_that_hangs_and_crashes():
    server = run(2, scaled(40, 40), 3, "debian", "--supervise", "--faults", "hang_program,crash_program,kill,partition")["server"]
    assert server["copies"] > 1 and server["acknowledged"] > 0, server
    has_view = seeds.draw(2) % 10 in (1, 3, 7, 9)  # odd seeds, except for every fifth, which has --db
    assert (server["with libdust.so"] == 0) == has_view, server


def test_the_doctor_warns_if_no_copy_could_follow():
    assert run(3, 0.1, 3, "debian", "--supervise", "--faults", "no_standby")["survival"]["warnings of no failover"] == 1


@pytest.mark.long
def test_everything():
    done = run(6, scaled(40, 40), 3, "debian", "--everything")["everything"]
    assert all(done[kind] > 0 for kind in ("requests by HTTP", "changes from the feed", "changes from the webhook")), done
