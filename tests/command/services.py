"""Long-running subcommands as child processes of a box."""
import signal

from cluster import SLOW, Process, address, wait_until
from tool import DUST, as_json


class Service(Process):
    def __init__(self, box, *args, env=None):
        super().__init__(box, [DUST, *args], env, args[0])

    def log(self):
        return "".join(self.stderr)

    def says(self, text, times=1):
        wait_until("it logs " + text, lambda: self.log().count(text) >= times or not self.alive())
        assert self.alive(), (self.p.returncode, self.log())
        return self

    def hang_up(self):
        self.p.send_signal(signal.SIGHUP)
        return self

    def exit_code(self):
        """Waits for its end, and for the rest of its log."""
        code = self.p.wait(30 * SLOW)
        self._err.join()
        return code

    def stop(self):
        self.p.terminate()
        return self.exit_code()


class Served(Service):
    def __init__(self, box, name, *flags, env=None):
        self.path, self.address = box.path(name + ".db"), address()
        super().__init__(box, "serve", self.path, "--bind", self.address, *flags, env=env)
        self.says("leader: member")


def voters(box, n, *flags):
    """Their ids are 1 to n."""
    members = [Served(box, "a", *flags)]
    members += [Served(box, name, "--join", members[0].address, *flags) for name in "bcde"[:n - 1]]
    for m in members:
        wait_until("all vote", lambda: [row["role"] for row in as_json("members", m.path)] == ["voter"] * n)
    return members
