"""`dust setup` under a real systemd, by the lines of docs/setup.md."""
import contextlib
import json
import shutil
import subprocess
import threading
import time
from functools import partial

import pytest

import fresh_root
from cluster import wait_until
from manual import ROOT, blocks
from systemd_machines import SystemdSite, make_base

LINES = next(blocks((ROOT / "docs/setup.md").read_text())).text.splitlines()
FIRST, INVITE, JOIN, REHEARSE = (line.partition("sudo ")[2].partition("#")[0].strip() for line in LINES)


class Gitea:
    unit, data, port = "gitea.service", "/var/lib/gitea", 3000
    UNIT = """[Service]
Type=notify
User=git
WorkingDirectory=/var/lib/gitea
ExecStart=/usr/local/bin/gitea web \\
    --config /etc/gitea/app.ini
Restart=always
Environment=USER=git HOME=/var/lib/gitea GITEA_WORK_DIR=/var/lib/gitea
[Install]
WantedBy=multi-user.target
"""
    SETTINGS = """RUN_USER = git
; Gitea would add this line on the machines where it has run.
WORK_PATH = /var/lib/gitea
[server]
OFFLINE_MODE = true
DISABLE_SSH = true
[database]
DB_TYPE = sqlite3
[security]
INSTALL_LOCK = true
SECRET_KEY = only-for-this-test
; Each machine would otherwise add its own, and the doctor would rightly say that the settings differ.
INTERNAL_TOKEN = only-for-this-test
[oauth2]
JWT_SECRET = b25seS1mb3ItdGhpcy10ZXN0LW9ubHktZm9yLXRoaXM
[cron.update_checker]
ENABLED = false
"""

    def __init__(self, site, file_bytes=1000000):
        self.site, self.file_bytes = site, file_bytes
        self.program = shutil.which("gitea") or shutil.which("gitea", path=ROOT / "build/gitea/bin")
        if self.program is None:
            pytest.skip("gitea is not installed (tools/dev/fetch-conda)")

    def install(self, m):
        with open(self.program, "rb") as program:
            subprocess.run(m.argv("cat > /usr/local/bin/gitea; chmod 755 /usr/local/bin/gitea"), stdin=program,
                           check=True)
        m.write("/etc/gitea/app.ini", self.SETTINGS)
        m.write("/etc/systemd/system/gitea.service", self.UNIT)
        m.run("useradd --system git; install -d -o git /var/lib/gitea; chown -R git /etc/gitea; systemctl "
              "daemon-reload")

    def fill(self, m):
        m.run("systemctl enable --now gitea; cd /var/lib/gitea; runuser -u git -- env GITEA_WORK_DIR=$PWD HOME=$PWD "
              "gitea -c "
              "/etc/gitea/app.ini admin user create --username ann --email ann@example.com --password ann-password "
              "--must-change-password=false")
        self.write(m, "files")
        m.run("cd /root; git init -qb main files; cd files; for i in $(seq 200); do "
              f"head -c {self.file_bytes} /dev/urandom > $i; done; "
              "git -c core.compression=0 add .; git -c user.name=ann -c user.email=ann@example.com commit -qm files; "
              "git -c core.compression=0 -c pack.window=0 push -q http://ann:ann-password@localhost:3000/ann/files "
              "main")

    def _call(self, m, path, *more):
        return self.site.on_client("curl", "-sf", "--noproxy", "*", "--connect-timeout", "0.3", "-u",
                                   "ann:ann-password",
                                   f"{m.ip}:3000/api/{path}", *more)

    def answers(self, m):
        return self._call(m, "healthz").returncode == 0

    def write(self, m, name):
        assert self._call(m, "v1/user/repos", "-d", f"name={name}").returncode == 0

    def check(self, m, names):
        assert {repository["name"] for repository in json.loads(self._call(m, "v1/user/repos").stdout)} == {"files",
                                                                                                            *names}
        m.run("cd /var/lib/gitea/data/gitea-repositories/ann/files.git; runuser -u git -- git fsck "
              "--connectivity-only; "
              "test $(runuser -u git -- git ls-tree main | wc -l) = 200")


class PowerDNS:
    """Debian's unit, with Type=notify and a filter of system calls. Debian starts it on every machine."""
    unit, data, port = "pdns.service", "/var/lib/powerdns", 53

    def __init__(self, site):
        self.site = site

    def install(self, m):
        m.write("/etc/powerdns/pdns.d/sqlite.conf",
                "launch=gsqlite3\ngsqlite3-database=/var/lib/powerdns/pdns.sqlite3\n"
                "security-poll-suffix=\ndnsupdate=yes\nallow-dnsupdate-from=127.0.0.0/8\n"
                "zone-cache-refresh-interval=0\n")

    def fill(self, m):
        m.run("systemctl stop pdns; runuser -u pdns -- sqlite3 /var/lib/powerdns/pdns.sqlite3 < "
              "/usr/share/pdns-backend-sqlite3/schema/schema.sqlite3.sql; "
              "runuser -u pdns -- pdnsutil create-zone example.test ns.example.test; systemctl restart pdns")

    def answers(self, m):
        return m.nspawn is not None and "SOA" in m.attempt("dig +tries=1 +time=1 +noall +answer @127.0.0.1 "
                                                           "example.test SOA").stdout

    def write(self, m, name):
        m.run("nsupdate", f"server 127.0.0.1\nzone example.test\nupdate add {name}.example.test 60 A 192.0.2.9\nsend\n")

    def check(self, m, names):
        for name in names:
            assert m.run(f"dig +short @127.0.0.1 {name}.example.test") == "192.0.2.9\n"


@pytest.fixture(scope="module")
def base(tmp_path_factory):
    if fresh_root.obstacle() or not shutil.which("systemd-nspawn"):
        pytest.skip(fresh_root.obstacle() or "needs systemd-nspawn")
    folder = tmp_path_factory.mktemp("debian")
    yield make_base(folder / "root")
    fresh_root.remove(folder)


@pytest.fixture
def site(base, tmp_path):
    with contextlib.closing(SystemdSite(tmp_path, base)) as machines:
        yield machines
        for m in machines:
            if m.nspawn is not None:  # pytest shows this after a failure
                print(f"== {m.name}", m.attempt("journalctl -o cat | grep dust: | uniq | tail -n 60").stdout, sep="\n")
    fresh_root.remove(tmp_path)


def line_for(application, line):
    return line.replace(Gitea.unit, application.unit).replace(Gitea.data, application.data)


def holder(application, machines):
    answering = wait_until("it answers", lambda: [m for m in machines if application.answers(m)], 90, 0.2)
    assert len(answering) == 1
    return answering[0]


def downtime(application, m, line):
    """The longest time without an answer while the command runs."""
    answers, is_done = [time.monotonic()], threading.Event()

    def ask():
        while not is_done.wait(0.05):
            if application.answers(m):
                answers.append(time.monotonic())
    asker = threading.Thread(target=ask)
    asker.start()
    try:
        print(m.run(line))
        ended = time.monotonic()
        wait_until("it answers again", lambda: answers[-1] > ended)
    finally:
        is_done.set()
        asker.join()
    return max(b - a for a, b in zip(answers, answers[1:]))


def prepare(site, kind, machines):
    application = kind(site)
    for m in machines:
        m.power_on()
    for m in machines:
        application.install(m.await_boot())
    application.fill(site[0])
    holder(application, site[:1])
    return application


def is_healthy(m):
    done = m.attempt("dust doctor")
    print(done.stdout if done.returncode != 0 else "", end="")  # pytest shows this after a failure
    return done.returncode == 0


def assert_plain(m, application):
    assert m.run(f"ls -A /etc/dust; find {application.data} -name '*-dust' -o -name '.dust*' -o -name .member") == ""
    assert "dust" not in m.run(f"systemctl cat {application.unit}")


@pytest.mark.parametrize("kind", [Gitea, PowerDNS])
def test_from_one_machine_to_three_and_back(site, kind):
    a, b, c = site
    application = prepare(site, kind, site)
    plain_s = downtime(application, a, f"systemctl restart {application.unit}")
    moved_s = downtime(application, a, line_for(application, FIRST) + " --yes")
    print(f"down for {plain_s:.1f} s in a plain restart, and for {moved_s:.1f} s in dust setup")
    application.write(a, "alone")
    invitation = a.run(INVITE)
    assert "no failover yet" in b.run(line_for(application, JOIN) + " --yes", invitation)
    assert a.run("dust members").count("voter") == 1
    assert "3 voters" in c.run(line_for(application, JOIN) + " --yes", invitation)
    print(a.run(REHEARSE + " --yes"))
    assert holder(application, site) is a and is_healthy(a)

    application.write(a, "three")
    a.power_off()
    application.write(holder(application, [b, c]), "failover")
    a.power_on().await_boot()
    for m in site:
        m.nspawn.terminate()
    for m in site:
        m.await_end()
    for m in site:
        m.power_on()
    for m in site:
        m.await_boot()
    application.write(holder(application, site), "reboot")
    wait_until("the doctor is content", lambda: is_healthy(b), 60, 1)

    for m in a, c, b:
        print(m.run(f"dust setup {application.unit} --undo --yes"))
        assert_plain(m, application)
    assert holder(application, site) is b
    application.write(b, "plain")
    application.check(b, ["alone", "three", "failover", "reboot", "plain"])


def test_the_first_invitation_replaces_the_first_machine(site):
    a, b, c = site
    application = prepare(site, PowerDNS, site)
    a.run(line_for(application, FIRST) + " --yes")
    invitation = a.run(INVITE)
    for m in b, c:
        m.run(line_for(application, JOIN) + " --yes", invitation)
    application.write(a, "before")
    a.power_off()
    holder(application, [b, c])
    a.install()
    application.install(a.power_on().await_boot())
    assert "3 voters" in a.run(line_for(application, JOIN) + " --yes", invitation)

    b.isolate("on")
    c.isolate("on")
    a.run("dust transfer --lock pdns 192.0.2.1")
    refused = a.attempt(REHEARSE + " --yes")
    assert refused.returncode == 1 and f"{b.ip}:4001" in refused.stdout + refused.stderr
    assert "cannot reach each other" in refused.stdout + refused.stderr
    application.check(holder(application, site), ["before"])


# It kills `dust setup` instead of running the Nth of these commands.
KILLER = """#!/bin/sh
n=$(cat /run/countdown); echo $((n - 1)) > /run/countdown
[ "$n" != 0 ] || { kill -9 $PPID; exit 1; }
exec /usr/bin/$(basename $0) "$@"
"""


def killed_at(m, step, line):
    m.write("/run/killers/systemctl", KILLER)
    m.run(f"cd /run/killers; chmod +x systemctl; ln -sf systemctl sync; ln -sf systemctl rm; echo {step} > "
          "/run/countdown")
    return m.attempt(f"PATH=/run/killers:$PATH; exec {line}").returncode != 0


def test_a_killed_setup_resumes_and_a_killed_undo_does(site):
    a = site[0]
    application = prepare(site, PowerDNS, [a])
    a.run("mount -o remount,exec /run")
    setup, undo, names = line_for(application, FIRST) + " --yes", "dust setup pdns --undo --yes", []
    for step in range(3, 12):
        was_killed = killed_at(a, step, setup)
        application.write(holder(application, [a]), f"killed{step}")
        a.run(undo if was_killed and step % 2 and a.run("ls /etc/dust") else setup)
        a.run(setup)
        application.write(a, f"resumed{step}")
        if killed_at(a, step - 1, undo):
            a.run(undo)
        assert_plain(a, application)
        names += [f"killed{step}", f"resumed{step}"]
        application.check(holder(application, [a]), names)


def test_the_former_service_returns_if_the_application_fails_under_dust(site):
    a = site[0]
    application = prepare(site, PowerDNS, [a])
    a.write("/usr/local/bin/picky", '#!/bin/sh\n[ -z "$DUST_LOCK_TOKEN" ] || exit 7\nexec "$@"\n')
    a.run("chmod +x /usr/local/bin/picky; sed -i 's,^ExecStart=,&/usr/local/bin/picky ,' "
          "/lib/systemd/system/pdns.service; "
          "systemctl daemon-reload")
    application.write(a, "before")
    failed = a.attempt(line_for(application, FIRST) + " --yes")
    assert failed.returncode == 1 and "exited with 7" in failed.stderr
    assert_plain(a, application)
    application.check(holder(application, [a]), ["before"])


@pytest.mark.parametrize("setting, cause", [("Type=forking", "Type=forking"), ("DynamicUser=yes", "DynamicUser"),
                                            ("IPAddressDeny=any", "network"),
                                            ("ExecStart=\nExecStart=/usr/bin/docker run x", "container")])
def test_a_unit_that_cannot_work_is_refused_before_it_is_stopped(site, setting, cause):
    a = site[0]
    application = prepare(site, PowerDNS, [a])
    pid = a.run("systemctl show -P MainPID pdns")
    assert "/var/lib/powerdns/pdns.sqlite3" in a.attempt("dust setup pdns --data /srv --yes").stderr
    a.write("/etc/systemd/system/pdns.service.d/local.conf", f"[Service]\n{setting}\n")
    refused = a.attempt("systemctl daemon-reload; " + line_for(application, FIRST) + " --yes")
    assert refused.returncode == 1 and cause in refused.stderr
    assert a.run("systemctl show -P MainPID pdns; ls -A /etc/dust") == pid


def test_an_upgrade_is_migrated_without_dust_and_rolled_back_from_a_tar_file(site):
    """By the lines of the manual. The package's upgrade restarts the services in the pause."""
    a, b, c = site
    application = prepare(site, PowerDNS, site)
    a.run(line_for(application, FIRST) + " --yes")
    invitation = a.run(INVITE)
    for m in b, c:
        m.run(line_for(application, JOIN) + " --yes", invitation)
    application.write(a, "before")
    upgrade, roll_back = [block.text.replace("sudo ", "").replace("gitea", "powerdns")
                          .replace("dust rehearse", "dust rehearse --yes")
                          for block in blocks((ROOT / "docs/setup.md").read_text())
                          if block.heading == "Upgrading the application"]
    migration = ("sqlite3 /var/lib/powerdns/pdns.sqlite3 'ALTER TABLE records ADD note'\n"
                 "pdnsutil add-record example.test migrated A 192.0.2.9\n"
                 "touch /var/lib/powerdns/upgraded\n")

    for lines, change in (upgrade, migration), (roll_back, ""):
        before, _, after = lines.partition("#")
        print(a.run("set -e\n" + before + change))
        for m in site:
            m.run("systemctl restart pdns")
        print(a.run("set -e\n#" + after))
        application.check(holder(application, site), ["before", "migrated"] if change else ["before"])

    wait_until("the doctor is content", lambda: is_healthy(b), 60, 1)
    a.power_off()
    successor = holder(application, [b, c])
    application.check(successor, ["before"])
    assert successor.run("dig +short @127.0.0.1 migrated.example.test; test ! -e /var/lib/powerdns/upgraded") == ""


ARCHIVE = "file:///mnt/backups/gitea"
NIGHTLY_TAR = "tar cf /mnt/backups/nightly.tar -C /var/lib gitea || [ $? = 1 ]"  # 1: a file changed meanwhile
UNPACK = "rm -rf /var/lib/gitea; tar xf /mnt/backups/nightly.tar -C /var/lib"


def await_archive(m, names):
    """Until it restores these repositories, both as rows and as directories."""
    expected = sorted(["files", *names])

    def restores_them():
        done = m.attempt(f"cd /root; rm -rf trial; dust restore {ARCHIVE} trial/ >&2; cd trial/data; "
                         "sqlite3 gitea.db 'SELECT name FROM repository ORDER BY name'; ls gitea-repositories/ann")
        print(done.stdout, done.stderr)
        return done.stdout.split() == expected + [name + ".git" for name in expected]
    wait_until(f"the archive restores {expected}", restores_them, 90, 1)


@pytest.mark.parametrize("n_machines, target", [(1, "its maker"), (3, "its maker"), (3, "another machine")])
def test_a_nightly_tar_is_restored_by_the_applications_manual(site, n_machines, target):
    """Stop the service, replace the directory, and start it. Only a larger cluster needs a command of dust's."""
    machines = site[:n_machines]
    a = machines[0]
    application = prepare(site, partial(Gitea, file_bytes=1000), machines)
    a.run(line_for(application, FIRST) + " --yes")
    for m in machines[1:]:
        m.run(line_for(application, JOIN) + " --yes", a.run(INVITE))
    a.run("install -d -o git /mnt/backups/gitea")
    for m in machines:
        m.run(f"echo --archive {ARCHIVE} >> /etc/dust/gitea.flags; systemctl restart gitea")
        wait_until(f"{m.name} is back", lambda m=m: m.attempt("dust ready").returncode == 0, 60, 0.5)

    maker = holder(application, machines)
    application.write(maker, "saved")
    await_archive(maker, ["saved"])
    maker.run(NIGHTLY_TAR)
    application.write(maker, "discarded")
    await_archive(maker, ["saved", "discarded"])

    restored = maker if target == "its maker" else next(m for m in machines if m is not maker)
    for m in machines:
        m.run("systemctl stop gitea")
    restored.run(UNPACK)
    for m in sorted(machines, key=lambda m: m is not restored):
        m.run("systemctl start gitea")
    if n_machines > 1:
        wait_until("it names the command", lambda: "run `dust resume" in restored.run("journalctl -u gitea"), 60, 0.5)
        print(restored.run("dust resume"))

    running = holder(application, machines)
    application.check(running, ["saved"])
    application.write(running, "new")
    await_archive(running, ["saved", "new"])
    for m in machines:
        wait_until(f"the doctor of {m.name} is content", partial(is_healthy, m), 60, 1)
    if n_machines > 1:
        running.power_off()
        application.check(holder(application, [m for m in machines if m is not running]), ["saved", "new"])
