"""Machines that `dust setup NAME` sets up, without systemd. Their application listens on a port."""
import json

import tool
from cluster import PYTHON, free_port, wait_until
from data_machines import make_database
from machines import Machine, Site
from settling import settle

SERVER = f"""#!{PYTHON}
import os, signal, socket, sqlite3, sys, time
if os.path.exists("broken"):
    sys.exit(9)
if os.path.exists("stubborn"):
    signal.signal(signal.SIGTERM, signal.SIG_IGN)
db = sqlite3.connect("data/app.db", timeout=30, isolation_level=None)
db.execute("INSERT INTO t VALUES('start')")
server = None if os.path.exists("deaf") else socket.create_server(("127.0.0.1", int(sys.argv[1])))
print("the server is up", file=sys.stderr)
while True:
    time.sleep(100)
"""


class SetupMachine(Machine):
    def __init__(self, *place):
        super().__init__(*place)
        self.data, self.settings, self.port = self.folder / "data", self.folder / "etc", free_port()
        self.env = {"DUST_CONFIG_DIR": str(self.settings)}
        (self.folder / "server.py").write_text(SERVER)
        (self.folder / "server").symlink_to("/bin/sh")

    def dust(self, *words, code=0):
        done = self.attempt(tool.DUST, *words)
        assert code is None or done.returncode == code, (words, done.stdout, done.stderr, self.log())
        return done.stdout if code == 0 else done.stdout + done.stderr

    def setup_words(self, *flags):
        return ["setup", "shop", "--data", "data", "--bind", self.address, *flags]

    def set_up(self, *flags, code=0):
        return self.dust(*self.setup_words("--yes", *flags), code=code)

    def join(self, invitation, *flags, code=0):
        (self.folder / "invitation").write_bytes(invitation.encode())
        return self.set_up("--invitation", "invitation", *flags, code=code)

    def start(self, *flags):
        self.spawn(tool.DUST, "run", "--config", "shop", *flags, "--", "./server", "-c",
                   f"exec {PYTHON} server.py {self.port}")
        return self

    def starts(self):
        return self.log().count("the server is up")

    def rows(self, query, *database):
        return [list(row.values()) for row in json.loads(self.dust("sql", "--json", query, *database))]

    def await_rows(self, query, expected):
        """The member is not started by asking."""
        wait_until("the member runs", lambda: not self.dust("ready", code=None), 60, 0.2)
        wait_until(query, lambda: self.rows(query, "data/.member") == expected, 60, 0.2)

    def findings(self):
        return {f["check"]: f for f in json.loads(self.attempt(tool.DUST, "doctor", "--json").stdout)}


class SetupSite(Site):
    def __init__(self, box, n=3):
        super().__init__(box, [f"m{i}" for i in range(n)], SetupMachine)
        self[0].data.mkdir()
        make_database(self[0].data / "app.db", "kept")
        (self[0].data / "upload").write_text("kept")

    def begin(self, *flags):
        self[0].set_up(*flags)
        self[0].start().says("the server is up")
        self.invitation = self[0].dust("invite")
        return self

    def form(self, *flags):
        self.begin(*flags)
        for machine in self[1:]:
            machine.join(self.invitation)
            machine.start()
        settle(self)
        return self
