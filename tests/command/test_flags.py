"""The table of flags: the spellings of release 0.2.0, and units."""
import re
from pathlib import Path

import pytest

from cluster import address, wait_until
from tool import Serve, run

pytestmark = pytest.mark.short

KEPT = "--consistency=local --statements=text --transactions=deferred --speculative-reads"
NEW = f"--bind=127.0.0.1:0 --advertise=127.0.0.1:1 --keyfile=key --election=500 --timeout=9 {KEPT}"
JOINING = f"{NEW} --join=127.0.0.1:1 --role=standby --join-timeout=9"
RUNNING = f"{JOINING} --bootstrap-expect=3 --refetch --checkpoint-age=9 --scrub-rate=9 --scrub-interval=9"
UPLOADING = "--archive-key=key --keep=1d --snapshot-every=1h --archive-interval=1s"
# Every flag in the --help of 0.2.0, by subcommand.
RELEASED = {
    "serve": f"{RUNNING} {UPLOADING} --archive=file:///a --restore-if-empty --http=127.0.0.1:0 --auth=users "
             "--http-advertise=a:1 --http-cert=cert --http-key=key --http-allow-origin=* --http-foreign-keys "
             "--http-max-body=1M --http-max-load=1G --http-max-header=8K --http-max-depth=9 --http-max-connections=9 "
             "--http-statement-timeout=9 --http-idle-timeout=1000",
    "run": f"{RUNNING} --db=*.db", "start": NEW, "join": JOINING,
    "restore": f"{NEW} --force --archive-key=key --at=now --index=9 --before=DROP --generation=1",
    "archive": f"{UPLOADING} --to=file:///a --once --timeout=9",
    "history": "--json --archive-key=key --grep=DROP --since=now", "verify": "--archive-key=key",
    "backup": "--consistency=local --stale --timeout=9", "recover": "--force --in-place",
    "sql": f"{KEPT} --json --stale --timeout=9", "log": "--json --follow --timeout=9",
    "bench": "--clients=1,2 --seconds=1 --json --timeout=9",
    **dict.fromkeys(["status", "members"], "--json --timeout=9"),
    **dict.fromkeys(["ready", "remove", "promote", "demote", "transfer", "leave", "refetch", "adopt"], "--timeout=9"),
}


@pytest.mark.parametrize("subcommand", RELEASED)
def test_every_released_flag_is_accepted(subcommand):
    joined = RELEASED[subcommand].split()
    for words in joined, [word for flag in joined for word in flag.split("=", 1)]:
        assert run(subcommand, *words, code=2).startswith("dust: too few arguments")


@pytest.mark.parametrize("flag, released, with_unit, larger", [
    ("--election", "2000", "2s", "61s"), ("--checkpoint-age", "90000", "1m30s", "2d"),
    ("--scrub-interval", "604800000", "7d", "31d"), ("--scrub-rate", "65536", "64MB", "101MB"),
    ("--timeout", "200", "200ms", "2h")])
def test_a_unit_gives_the_same_value_as_the_released_number(box, flag, released, with_unit, larger):
    """A second process is told when the running member has another value, and which."""
    name = flag[2:].replace("-", "_")
    path = box.path("a.db")
    query = f"file:{path}?vfs=dust&{name}="
    m = box.member("a")
    m.open(f"{query}{with_unit}&bind={m.address}", uri=True)
    assert "is not a number" in m.open_error(query + larger, conn="larger", uri=True).text
    m.open(query + released, conn="same", uri=True)
    assert name not in str(m.sql("SELECT value FROM dust_status"))
    m.open(query + "100", conn="other", uri=True)
    assert re.search(rf"{name}.*\b{released}\b", str(m.sql("SELECT value FROM dust_status")))


def test_serve_takes_units_everywhere(box):
    server = Serve(box.path("a.db"), "--bind", address(), "--timeout", "5s", "--join-timeout", "1m", "--election",
                   "200ms", "--checkpoint-age", "5s", "--archive", f"file://{box.path('archive')}", "--keep", "7d",
                   "--archive-interval", "1000", "--http", address(), "--http-max-body", "64MB",
                   "--http-statement-timeout", "5s", env={"DUST_SCRUB_RATE": "8MB", "DUST_HTTP_IDLE_TIMEOUT": "1h"})
    try:
        wait_until("it archives", lambda: server.said("the retention is 7d"))
        assert '"clients": 1' in run("bench", box.path("a.db"), "--clients", "1", "--seconds", "50ms", "--json")
    finally:
        server.end()


@pytest.mark.parametrize("flags, message", [
    (["--keep", "30"], "is not a duration from 1s"), (["--keep", "1M"], "is not a duration"),
    (["--snapshot-every", "3600"], "is not a duration from 1s"), (["--archive-interval", "0"], "from 1ms"),
    (["--timeout", "25d"], "from 0 to 24d"), (["--timeout", "5 parsecs"], "a duration such as 5s"),
    (["--http-max-body", "2GB"], "may end in KB, MB or GB"), (["--http-max-depth", "1K"], "from 1 to 1000"),
    (["--http-max-load", "99999999999999999999G"], "is not a number")])
def test_a_value_that_is_ambiguous_or_out_of_range_is_refused(box, flags, message):
    assert message in run("serve", box.path("a.db"), "--bind", address(), "--http", address(), "--archive",
                          f"file://{box.path('archive')}", *flags, code=2)
    assert not Path(box.path("a.db")).exists()
