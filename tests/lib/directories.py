"""Members with several databases. Each is a program with a directory of its own, set up by the DUST_ variables."""
# mypy: allow-untyped-calls, no-warn-return-any
import os
from collections.abc import Sequence
from typing import Any

from cluster import Box, Worker, address, wait_until

# For a test that changes the files of a sleeping database. In other tests the scrub wakes one every five seconds.
RESTING_SCRUB = {"DUST_SCRUB_INTERVAL": "6h"}


class Directory(Worker):
    def __init__(self, box: Box, name: str, join: "Directory | None" = None, pattern: str = "*.db",
                 env: dict[str, str] | None = None, prefix: Sequence[str] = ()) -> None:
        self.dir = os.path.realpath(box.path(name))
        self.address = address()
        os.makedirs(self.dir, exist_ok=True)
        patterns = ":".join(os.path.join(self.dir, p) for p in pattern.split(":"))
        self.env = {"DUST_DB": patterns, "DUST_BIND": self.address, **(env or {})}
        if join:
            self.env["DUST_JOIN"] = join.address
        self.prefix = prefix
        super().__init__(box, name, env=self.env, prefix=prefix)

    def file(self, name: str) -> str:
        return os.path.join(self.dir, name)

    def use(self, name: str, conn: str = "main", **args: Any) -> "Directory":
        self.open(self.file(name), conn=conn, **args)
        return self

    def once(self, name: str, sql: str, *params: Any) -> list[tuple[Any, ...]]:
        """One statement on a connection of its own, which sees everything that was committed before."""
        self.open("file:%s?consistency=linearizable" % self.file(name), conn="once", uri=True)
        try:
            return self.sql(sql, *params, conn="once")
        finally:
            self.close("once")

    def restart(self, name: str = "first.db") -> "Directory":
        assert not self.alive()
        Worker.__init__(self, self.box, self.name, env=self.env, prefix=self.prefix)
        return self.use(name)

    def states(self) -> dict[str, str]:
        return dict(self.sql("SELECT name, state FROM dust_databases"))

    def heads(self) -> dict[str, str]:
        return dict(self.sql("SELECT name, head FROM dust_databases"))

    def status(self, name: str) -> Any:
        return self.one("SELECT dust_status(?)", name)

    def await_state(self, name: str, *states: str) -> None:
        wait_until("%s is %s on %s" % (name, states, self.name), lambda: self.states().get(name) in states)

    def compact(self) -> None:
        """Writes to the first database until the log no longer has its present entries."""
        index = self.one("SELECT dust_index()")
        self.sql("CREATE TABLE IF NOT EXISTS filler(x)")

        def is_compacted() -> bool:
            self.script("DELETE FROM filler; INSERT INTO filler VALUES (randomblob(400000));" * 20)
            return self.one("SELECT min(idx) FROM dust_log") > index
        wait_until("a compacted log", is_compacted, timeout=120)


def directories(box: Box, n: int = 3, **args: Any) -> list[Directory]:
    """n members whose first database is first.db."""
    first = Directory(box, "a", **args).use("first.db")
    return [first] + [Directory(box, name, join=first, **args).use("first.db") for name in "bcde"[:n - 1]]


def agree(*members: Directory) -> dict[str, str]:
    """Waits until all list the same databases with the same heads, and have their pages."""
    def is_settled() -> bool:
        heads = [m.heads() for m in members]
        return all(h == heads[0] for h in heads) and all(
            set(m.states().values()) <= {"awake", "asleep"} for m in members)
    wait_until("equal databases", is_settled, timeout=60)
    return members[0].heads()
