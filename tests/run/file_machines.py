"""The machines of file_sequences.py: a directory with file_program.py running in it, plainly or under `dust run`."""
import contextlib
import os
import signal

import tool
from cluster import Dead, Late, address, wait_until
from machines import Machine
from process_tree import is_running, signal_all

ENVIRONMENT = {"PYTHONPATH": os.path.dirname(os.path.abspath(__file__)), "PYTHONDONTWRITEBYTECODE": "1",
               "DUST_SCRUB_INTERVAL": "24h"}
PROBE = {"path": "data/probe.db", "stays_open": False,
         "sql": "CREATE TABLE IF NOT EXISTS t(x); REPLACE INTO t(rowid, x) VALUES(1, random())"}
ENTRYPOINT = ["sh", "-c", 'echo data/*/*.db data/*/*/*.db > first-listing; exec "$@"', "sh"]


def is_dust(pid):
    try:
        return os.path.samefile(f"/proc/{pid}/exe", tool.DUST)
    except OSError:
        return False


class FileMachine(Machine):
    def __init__(self, box, name, launcher=()):
        super().__init__(box, name)
        self.launcher, self.prefix = launcher, ["setsid"]
        os.mkdir(self.file("data"))
        self.launch()

    def launch(self):
        self.program = self.spawn_worker(*self.launcher, env=ENVIRONMENT)

    def perform(self, journal, name, **args):
        try:
            return self.program.py("import file_program; result = file_program.perform(*arg)", [journal, name, args],
                                   timeout=60)
        except Dead as e:
            return {"error": "the program has ended", "text": str(e)}
        except Late as e:
            raise Late(f"{e}, to {name} with {args}") from None


class Member(FileMachine):
    def __init__(self, box, name, flags):
        self.known_pids = None  # of `dust run`, the program, any guardian, and the host; None until it is ready
        super().__init__(box, name, [tool.DUST, "run", "--db", "data/*.db", *flags, "--", *ENTRYPOINT])

    def await_ready(self):
        """Until it has committed a write. It is started again if it was killed."""
        if self.known_pids:
            return
        if not self.program.alive():
            self.restart()
        program = self.program.py("import os; result = os.getpid()")
        wait_until(f"{self.name} writes", lambda: "result" in self.perform("WAL", "write", **PROBE), 60)
        self.known_pids = [self.program.pid, program, *wait_until(f"{self.name} has a host that stays", self.hosts)]

    def first_listing(self, directory):
        """The databases that the program has found there in its first instant."""
        with open(self.file("first-listing")) as file:
            return sorted(name for name in file.read().split() if name.startswith(directory + "/"))

    def helpers(self):
        """dust starts them for file operations, in sessions of their own."""
        for name in filter(str.isdigit, os.listdir("/proc")):
            with contextlib.suppress(OSError):
                if os.readlink(f"/proc/{name}/cwd") == str(self.folder) and is_dust(name):
                    yield int(name)

    def hosts(self):
        """The host, after the guardian that would start it again. None if it has ended since it was named."""
        host = tool.status(self.file("data"))["host_pid"]
        try:
            with open(f"/proc/{host}/stat") as file:
                parent = int(file.read().rpartition(") ")[2].split()[1])
        except (FileNotFoundError, ProcessLookupError):
            return None
        return [parent, host] if is_dust(parent) else [host]

    def kill(self):
        """With the program's children, as a machine's failure does."""
        pids, self.known_pids = self.known_pids or [self.program.pid], None
        groups = set()
        for pid in pids[:2]:
            with contextlib.suppress(ProcessLookupError):
                groups.add(os.getpgid(pid))
        pids += self.helpers()
        signal_all(pids[2:])
        for group in groups - {os.getpgrp()}:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(group, signal.SIGKILL)
        self.program.kill9()
        while started_meanwhile := set(self.helpers()) - set(pids):
            signal_all(started_meanwhile)
            pids += started_meanwhile
        wait_until(f"{self.name} is gone", lambda: not any(map(is_running, pids)), every=0.002)

    def restart(self):
        """The box would keep the pipes of a thousand programs open."""
        self.box.processes.remove(self.program)
        self.processes.remove(self.program)
        with contextlib.suppress(OSError):
            self.program.p.stdin.close()
        self.launch()

    def names(self, directory):
        """Of the databases that the member has there, whether or not there are files."""
        names = ["data/" + row["name"] for row in tool.as_json("databases", self.file("data"))]
        return sorted(name for name in names if name.startswith(directory + "/"))


@contextlib.contextmanager
def three_members(box, mode, election_ms):
    addresses = [address() for _ in range(3)]
    flags = ["--join", ",".join(addresses), "--bootstrap-expect", "3", "--consistency", "linearizable", "--election",
             str(election_ms), *(["--builtin-sqlite"] if mode == "builtin" else [])]
    members = [Member(box, f"member-{i}", ["--bind", own, *flags]) for i, own in enumerate(addresses)]
    try:
        for member in members:
            member.await_ready()
        wait_until("three voters",
                   lambda: [m["role"] for m in tool.as_json("members", members[0].file("data"))] == ["voter"] * 3)
        yield members
    finally:
        for member in members:
            if member.program.alive():
                member.kill()
