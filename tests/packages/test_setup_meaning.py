"""A unit means the same after `dust setup`, under a real systemd."""
import json

from cluster import wait_until
from test_setup_systemd import base, site  # noqa: F401

APPLICATION = """#!/bin/sh
trap 'echo INT >> /tmp/signals; exit' INT
trap 'echo TERM >> /tmp/signals; exit' TERM
trap 'echo USR1 >> /tmp/signals; systemd-notify --ready' USR1
sqlite3 -cmd '.timeout 20000' /srv/app/app.db 'CREATE TABLE IF NOT EXISTS t(x)'
echo "$*" > /tmp/arguments
systemd-notify --ready
while :; do sleep 0.2; done
"""
UNIT = "[Service]\nUser=app\nNotifyAccess=all\n{}\n[Install]\nWantedBy=multi-user.target\n"
SQL = "/usr/bin/sqlite3 -cmd '.timeout 20000' /srv/app/app.db"
SET_UP = "dust setup app.service --data /srv/app --yes"


def write_unit(m, name, settings):
    m.write(f"/etc/systemd/system/{name}.service", UNIT.format(settings))
    m.run("systemctl daemon-reload")


def install(machines, settings):
    for m in machines:
        m.power_on()
    for m in machines:
        m.await_boot().write("/usr/local/bin/app", APPLICATION)
        m.run("chmod +x /usr/local/bin/app; useradd --system app; install -d -o app /srv/app")
        write_unit(m, "app", settings)
    machines[0].run("systemctl start app")
    await_output(machines[0], "ls /tmp/arguments", "/tmp/arguments")
    return machines[0]


def await_output(m, line, expected):
    wait_until(f"{line} prints {expected}", lambda: m.attempt(line).stdout.split() == expected.split(), 60, 0.3)


def warnings(m):
    found = json.loads(m.attempt("dust doctor --json").stdout)
    return {f["check"]: f for f in found if f["level"] != "advice" and f["check"] != "disk"}


def test_its_commands_and_signals_keep_their_meaning(site):  # noqa: F811
    settings = f"""Type=notify-reload\nReloadSignal=SIGUSR1\nKillSignal=SIGINT\nEnvironment=PATH=/usr/bin
ExecStartPre={SQL} 'CREATE TABLE IF NOT EXISTS starts(x); INSERT INTO starts VALUES(1)'
ExecStartPre=-/bin/false
ExecStart=app run --config /etc/app.yml"""
    m = install(site[:1], settings)
    m.run(SET_UP + " && systemctl reload app")
    await_output(m, "cat /tmp/signals", "INT USR1")

    write_unit(m, "app", settings + " --new")
    m.run(warnings(m)["unit_changed"]["command"].removeprefix("sudo "))
    await_output(m, "cat /tmp/arguments /tmp/signals", "run --config /etc/app.yml --new INT USR1 INT")
    await_output(m, f"dust exec -- {SQL} 'SELECT count(*) FROM starts'", "3")
    assert "unit_changed" not in warnings(m)

    m.run("rm /etc/systemd/system/app.service.d/zz-dust.conf; systemctl daemon-reload")
    m.run(warnings(m)["unit_changed"]["command"].removeprefix("sudo "))
    wait_until("it is healthy", lambda: not warnings(m), 60, 0.5)


def test_reloads_workers_and_jobs_run_only_beside_the_program(site):  # noqa: F811
    a = install(site[:3], "ExecStart=/usr/local/bin/app\nExecReload=touch /tmp/reloaded")
    a.run(SET_UP)
    for m in site[1:3]:
        m.run("dust setup app.service --invitation - --yes", a.run("dust invite"))
    for m in site[:2]:
        write_unit(m, "job", f"Type=oneshot\nExecStart={SQL} 'INSERT INTO t VALUES(1)'")
        write_unit(m, "worker", f"ExecStart={SQL} 'INSERT INTO t VALUES(10)' '.shell sleep 1000'")
        for name in "job", "worker":
            m.run(f"dust setup {name}.service --data /srv/app --yes && systemctl start {name}")
        m.run("systemctl reload app")
    assert [m.attempt("test -e /tmp/reloaded").returncode for m in site[:2]] == [0, 1]
    await_output(a, f"dust exec -- {SQL} 'SELECT sum(x) FROM t'", "11")

    wait_until("it is healthy", lambda: not warnings(a), 60, 0.5)
    await_output(a, "dust sql \"SELECT expected FROM protection WHERE kind = 'boot'\" /srv/app/.dust.app.files",
                 "expected 3")
    for verb, expected in ("disable", {"not_at_boot"}), ("enable", set()):
        site[2].run(f"systemctl {verb} app")
        wait_until("the doctor follows", lambda e=expected: set(warnings(a)) == e, 60, 0.5)
    site[1].run("dust setup app.service --undo --yes")
    assert site[1].run("find /etc/systemd -name zz-dust.conf") == ""


def test_a_refusal_has_the_whole_remedy(site):  # noqa: F811
    m = install(site[:1], "ExecStart=/usr/local/bin/app")
    m.run("chmod g+s /usr/local/bin/app")
    assert "AmbientCapabilities=" in m.attempt(SET_UP).stderr and m.attempt("test -e /tmp/signals").returncode == 1

    m.run("chmod g-s /usr/local/bin/app; sed -i s,/srv/app,/var/lib/shop, /usr/local/bin/app; systemctl stop app")
    settings = "ExecStart=/usr/local/bin/app\nStateDirectory=shop\n"
    write_unit(m, "app", settings + "User=\nDynamicUser=yes")
    m.run("userdel app; rm /tmp/arguments /tmp/signals; systemctl start app")
    await_output(m, "ls /var/lib/shop/", "app.db")
    line = SET_UP.replace("/srv/app", "/var/lib/shop")
    assert "chown -R NAME: DIR/" in m.attempt(line).stderr
    m.run("systemctl stop app; useradd --system shop")
    write_unit(m, "app", settings + "User=shop\nDynamicUser=no")
    m.run("chown -R shop: /var/lib/shop/; systemctl start app")
    await_output(m, "ls /tmp/arguments", "/tmp/arguments")
    m.run(line)
