"""Debian's Roundcube under Apache, by the line in docs/recipes.md. Each visit of its login page stores a session.

As in its image, the entrypoint is root and gives only the directory away, and Apache's workers change their user."""
import http.client
import os
import re
import signal
from pathlib import Path

import pytest

import tool
from cluster import SLOW, free_port, wait_until
from machines import Site
from process_tree import is_running
from test_recipes import RecipeMachine, plain_line

ROUNDCUBE = "/var/lib/roundcube"
MODULES = Path("/usr/lib/apache2/modules")

pytestmark = [pytest.mark.skipif(os.geteuid() != 0, reason="to be another user takes root"), pytest.mark.other_users,
              pytest.mark.quiet,
              pytest.mark.skipif(not os.path.isdir(ROUNDCUBE), reason="Debian's roundcube-core is not installed")]

ENTRYPOINT = """#!/bin/bash -e
mkdir -p db
chown www-data:www-data db
{prepare}
exec "$@"
"""
PREPARE = f"""php -r 'define("INSTALL_PATH", "{ROUNDCUBE}/"); require INSTALL_PATH . "program/include/clisetup.php";
    rcmail_utils::db();'"""
APACHE = """
LoadModule mpm_prefork_module {modules}/mod_mpm_prefork.so
LoadModule authz_core_module {modules}/mod_authz_core.so
LoadModule php_module {php}
ServerName localhost
Listen 127.0.0.1:{port}
User www-data
Group www-data
PidFile {folder}/pid
ErrorLog /dev/stderr
StartServers 2
MinSpareServers 1
DocumentRoot {roundcube}/public_html
SetHandler application/x-httpd-php
<Directory />
    AllowOverride None
</Directory>
"""
SETTINGS = """<?php
$config["db_dsnw"] = "sqlite:///{folder}/db/sqlite.db?mode=0646";
$config["log_driver"] = "stdout";
$config["des_key"] = "only-for-this-test-12345";
"""


class Server(RecipeMachine):
    def launch(self, prepare):
        self.port = free_port()
        self.path = str(self.folder / "db/sqlite.db")
        values = {"folder": self.folder, "port": self.port, "modules": MODULES, "php": max(MODULES.glob("libphp*.so")),
                  "roundcube": ROUNDCUBE, "prepare": prepare}
        for name, text in {"docker-entrypoint.sh": ENTRYPOINT, "apache.conf": APACHE, "config.inc.php": SETTINGS,
                           "apache2-foreground": "#!/bin/sh\nexec /usr/sbin/apache2 -f {folder}/apache.conf "
                                                 "-DFOREGROUND\n"}.items():
            (self.folder / name).write_text(text.format(**values))
            (self.folder / name).chmod(0o755)
        (self.folder / "defaults.inc.php").symlink_to("/etc/roundcube/defaults.inc.php")
        (self.folder / "db").mkdir()
        self.env.update(PATH=f"{self.folder}:{self.env['PATH']}", ROUNDCUBE_CONFIG_DIR=str(self.folder))
        self.start(plain_line("Roundcube's image").replace("/var/roundcube", "/srv/app").replace(" /docker", " docker"))

    def visit(self):
        """Returns the new session, or None if Apache does not run here."""
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=60 * SLOW)
        try:
            connection.request("GET", "/index.php")
            answer = connection.getresponse()
            page = answer.read().decode()
        except ConnectionRefusedError:
            return None
        finally:
            connection.close()
        assert answer.status == 200 and "rcmloginuser" in page and "DB Error" not in page, page
        return re.search(r"roundcube_sessid=(\w+)", answer.headers["Set-Cookie"])[1]

    def reload(self):
        master = int((self.folder / "pid").read_text())
        workers = Path(f"/proc/{master}/task/{master}/children").read_text().split()
        os.kill(master, signal.SIGUSR1)
        wait_until("the workers are replaced", lambda: not any(is_running(int(pid)) for pid in workers), 60)
        assert is_running(master)

    def has(self, sessions):
        stored = tool.as_json("sql", "--consistency", "linearizable", "SELECT sess_id FROM session", self.path)
        return sessions <= {row["sess_id"] for row in stored}


@pytest.mark.parametrize("prepare", [PREPARE, ""], ids=["created-by-root", "created-by-a-worker"])
def test_it_survives_a_reload_and_a_kill(box, only_loopback, prepare):
    os.chmod(box.dir, 0o755)
    servers = Site(box, "abc", Server)
    sessions = set()

    def use_holder():
        holder = wait_until("a copy answers", lambda: next((each for each in servers if each.visit()), None), 120, 0.1)
        sessions.update(holder.visit() for _ in range(5))
        holder.reload()
        sessions.update(holder.visit() for _ in range(5))
        wait_until("every member has the file", lambda: all(os.path.exists(each.path) for each in servers), 60)
        wait_until("every member has the sessions", lambda: all(each.has(sessions) for each in servers), 60)
        return holder

    with servers:
        for server in servers:
            server.launch(prepare)
        servers.remove(use_holder().kill())
        second = use_holder()
        assert len(sessions) == 20 and tool.sql(second.path, "PRAGMA integrity_check") == [["ok"]]
