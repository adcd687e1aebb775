"""Waits until a cluster has come to rest after a start or a fault, so that a test does not judge a changing state.

Members are asked through the command. One that is starting, busy or without a leader is asked again, and the failure
at the deadline says what was still changing."""
# mypy: allow-untyped-calls
import json
import subprocess
from collections.abc import Callable, Sequence
from typing import Any

from cluster import DUST, Late, wait_until
from machines import Machine

# Each query counts what has yet to happen.
PENDING = {
    "members that are down, or whose reports are old": """
        SELECT count(*) FROM dust_members m LEFT JOIN dust_reports r USING (id)
        WHERE m.state != 'up' OR m.version IS NULL OR r.is_current IS NOT 1 OR r.condition != 'sound'""",
    "members that do not vote yet": "SELECT abs(count(*) - {voters}) FROM dust_members WHERE role = 'voter'",
    "members whose start is not known": """
        SELECT count(*) FROM dust_members WHERE id NOT IN
            (SELECT member FROM dust_starts WHERE kind IN ('serve', 'run', 'service', 'lock')
             AND state != 'stopped')""",
    "locks without one holder": """
        SELECT count(*) FROM dust_starts WHERE kind = 'lock' AND state != 'stopped' AND name NOT IN
            (SELECT name FROM dust_locks WHERE state IN ('held', 'paused'))""",
    "databases on their way": "SELECT count(*) FROM dust_databases WHERE state IN ('importing', 'catching up')",
}
HEADS = "SELECT json_group_object(name, head) FROM (SELECT * FROM dust_databases ORDER BY name)"


class Unsettled(Exception):
    pass


def _output(machine: Machine, *words: str) -> str:
    done: subprocess.CompletedProcess[str] = machine.attempt(getattr(machine, "command", DUST), *words)
    if done.returncode != 0:
        raise Unsettled(f"{machine.name}: dust {words[0]}: {done.stdout}{done.stderr}")
    return done.stdout


def _heads_at_rest(machine: Machine, member: str, voters: int) -> Any:
    _output(machine, "ready", member)  # the other commands would start a stopped member
    columns = ", ".join(f'({query.format(voters=voters)}) AS "{what}"' for what, query in PENDING.items())
    row, = json.loads(_output(machine, "sql", "--json", f"SELECT {columns}, ({HEADS}) AS heads", member))
    heads = row.pop("heads")
    status = {each["name"]: each["value"] for each in json.loads(_output(machine, "status", "--json", member))}
    row["ms that the files are behind"] = status.get("files_lag_ms")
    if pending := [f"{count} {what}" for what, count in row.items() if count]:
        raise Unsettled(f"{machine.name} counts {', '.join(pending)}")
    return heads


def settle(machines: Sequence[Machine], member: str | Callable[[Any], str] = "data", is_writing: bool = False) -> None:
    """Returns once all these machines vote and have current reports, each lock has one holder, the files are written
    out, and the heads are equal. `member` is the path that the command takes, or a function of the machine.
    With `is_writing`, the application goes on committing, so the heads are not compared."""
    changing = []

    def is_at_rest() -> bool:
        try:
            heads = [_heads_at_rest(m, member if isinstance(member, str) else member(m), len(machines))
                     for m in machines]
            if not is_writing and len(set(heads)) > 1:
                raise Unsettled(f"the heads differ: {heads}")
        except Unsettled as why:
            changing.append(why)
            return False
        return True

    try:
        wait_until("the cluster settles", is_at_rest, 90, 0.2)
    except Late as late:
        raise Late(f"{late}: {changing[-1]}") from None
