"""A bash session that a test types the manual's commands into."""
import contextlib
import os
import queue
import re
import signal
import subprocess
import threading
import time
from pathlib import Path
from typing import NamedTuple

from cluster import SLOW, Late

END = "--- end of the commands ---"
EXITED = "--- bash exits ---"  # its output does not end then, because the members that it started hold the pipe
# What `dust run` logs once its program has run for 3 s, as any example may on a busy machine (docs/operations.md).
STATUS = re.compile(r"^(\S+Z )?dust: (\S+: member \d+, at \S+|this process hosts the member"
                    r"|role: (follower|leader|standby)|leader: member .*|members: .*)\n", re.MULTILINE)


class Result(NamedTuple):
    output: str
    quiet_seconds: float  # from the last line of output until the commands had ended


class Terminal:
    def __init__(self, directory: Path, env: dict[str, str]):
        self.script = directory / "commands.sh"
        self.errors = directory / "stderr"
        with open(self.errors, "a") as errors:
            self.bash = subprocess.Popen(["bash", "-e"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=errors,
                                         cwd=directory, env=env, text=True, start_new_session=True)
        self.bash.stdin.write(f"trap 'echo {EXITED}' EXIT\n")
        self.lines = queue.Queue()
        threading.Thread(target=self._read, daemon=True).start()

    def _read(self):
        for line in self.bash.stdout:
            self.lines.put((time.monotonic(), line))

    def run(self, commands: str, timeout: float = 60) -> Result:
        """Every command must exit with status 0, and none may print more than STATUS to standard error."""
        self.script.write_text(commands)
        self.bash.stdin.write(f". '{self.script}' </dev/null\necho '{END}'\n")
        self.bash.stdin.flush()
        output, last = "", time.monotonic()
        while True:
            try:
                when, line = self.lines.get(timeout=timeout * SLOW)
            except queue.Empty:
                raise Late(self._report("did not end", commands, output)) from None
            assert EXITED not in line, self._report(f"exited with status {self.bash.wait()}", commands, output)
            if line == END + "\n":
                errors = STATUS.sub("", self.errors.read_text())
                assert errors == "", self._report("printed an error", commands, output)
                return Result(output, when - last)
            output, last = output + line, when

    def _report(self, what: str, commands: str, output: str) -> str:
        return f"a command {what}:\n{commands}\nstdout:\n{output}\nstderr:\n{self.errors.read_text()}"

    def close(self):
        """Ends the session and everything that it started."""
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.bash.pid, signal.SIGKILL)
        self.bash.wait()
