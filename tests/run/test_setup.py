"""`dust setup`, `invite` and `rehearse`, and --config. tests/packages/test_setup_systemd.py has the units."""
import base64
import hashlib
import os
import pty
import quopri
import signal
import sqlite3
import subprocess
import textwrap
from contextlib import closing

import pytest

import tool
from cluster import SLOW, child_env, plain, wait_until
from data_machines import make_database
from setup_machines import SetupSite

ROLES = "SELECT role FROM dust_members ORDER BY id"


@pytest.fixture
def site(box):
    with SetupSite(box) as machines:
        yield machines


@pytest.mark.long
def test_from_one_machine_to_three_and_back(site):
    a, b, c = site
    assert "dust run --config shop -- PROGRAM" in a.set_up()
    assert (a.settings / "shop.key").stat().st_mode & 0o077 == 0
    invitation = a.start().says("the server is up").dust("invite")
    b.join(invitation)
    b.start()
    a.await_rows("SELECT count(*) FROM dust_starts WHERE state = 'ready'", [[1]])
    assert a.rows(ROLES, "data/.member") == [["voter"], ["standby"]]
    assert "three voters" in a.dust("rehearse", "--yes", code=1)
    a.stop()
    a.start().says("the server is up")
    assert b.starts() == 0
    c.join(invitation)
    c.start().says("has three voters now")
    assert a.starts() == 1 and "cannot_rejoin" in a.findings()

    assert "--yes" in a.dust("rehearse", code=1)
    assert a.dust("rehearse", "--yes").count("after a pause of") == 3
    assert [m.starts() for m in site] == [2, 1, 1]
    assert set(a.findings()) == {"no_archive"}

    # The same invitation replaces a machine at another address.
    b.kill()
    a.await_rows("SELECT address FROM dust_members WHERE state = 'down'", [[b.address]])
    d = site.add("m3")
    (d.folder / "invitation").write_text(invitation)
    kept = d.attempt("sh", "-c", '(echo yes; echo no) | "$0" "$@"', tool.DUST,
                     *d.setup_words("--invitation", "invitation"))
    assert kept.returncode == 0 and "`dust remove " in kept.stdout and "stopped" not in kept.stderr, kept
    assert [b.address] in a.rows("SELECT address FROM dust_members WHERE role = 'voter'", "data/.member")
    d.dust("setup", "shop", "--undo", "--yes")
    (d.data / "app.db").unlink(missing_ok=True)
    assert "was removed" in d.join(invitation)
    d.start()
    a.await_rows("SELECT address FROM dust_members WHERE role = 'voter' ORDER BY id", [[m.address] for m in (a, c, d)])

    assert "Stop its `dust run` first" in d.dust("setup", "shop", "--undo", "--yes", code=1)
    for m in d, c, a:
        m.stop()
        m.dust("setup", "shop", "--undo", "--yes")
        assert not list(m.settings.iterdir())
    assert sorted(path.name for path in a.data.iterdir()) == ["app.db", "upload"]
    assert plain(str(a.data / "app.db"), "SELECT x FROM t") == [("kept",)] + [("start",)] * 5


def test_a_rehearsal_names_the_machine_and_the_cause_and_comes_home(site):
    a, b, _ = site.form()

    def fails(cause, *flags):
        said = a.dust("rehearse", "--yes", *flags, code=1)
        assert f"has failed on member {b_id} at {b.address}" in said and cause in said, said
        assert a.dust("ready", "--lock", "shop") == ""
    (b_id,), = b.rows("SELECT dust_id()", "data/.member")
    (b.folder / "server").rename(b.folder / "away")
    fails("is missing")
    (b.folder / "away").rename(b.folder / "server")
    (b.folder / "broken").touch()
    fails("exited with 9")
    (b.folder / "broken").rename(b.folder / "deaf")
    fails(f"does not listen on port {a.port}", "--timeout", f"{int(3000 * SLOW)}")

    starts = b.starts()
    rehearsal = a.spawn(tool.DUST, "rehearse", "--yes")
    wait_until("it has moved", lambda: b.starts() > starts)
    rehearsal.p.send_signal(signal.SIGINT)
    assert rehearsal.p.wait(60 * SLOW) == 1
    assert a.dust("ready", "--lock", "shop") == ""


def test_a_third_machine_only_votes(site):
    a, b, c = site.begin()
    b.join(site.invitation)
    b.start()
    assert "dust serve --config shop" in c.join(site.invitation, "--vote-only")
    c.spawn(tool.DUST, "serve", "--config", "shop")
    a.await_rows(ROLES, [["voter"]] * 3)
    a.kill()
    b.says("the server is up")
    assert (b.data / "upload").read_text() == "kept"


def test_a_restored_directory_starts_with_the_flags_of_the_set_up(site):
    url = f"file://{site[0].folder}/archive"
    a = site.begin()[0]
    a.stop()
    with open(a.settings / "shop.flags", "a") as flags:
        flags.write(f"--archive {url}\n")
    a.start().says("is complete")
    a.stop()
    a.data.rename(a.folder / "lost")
    a.dust("restore", url, "data/")
    a.start().says("the server is up")
    assert (a.data / "upload").read_text() == "kept"
    assert a.rows("SELECT x FROM t LIMIT 1") == [["kept"]]


def test_the_last_machine_with_the_application_is_not_undone_before_one_that_only_votes(site):
    a, b, _ = site.begin()
    b.join(site.invitation, "--vote-only")
    b.spawn(tool.DUST, "serve", "--config", "shop")
    a.await_rows("SELECT count(*) FROM dust_starts WHERE kind = 'serve'", [[1]])
    a.stop()
    assert "no other member runs the application" in a.dust("setup", "shop", "--undo", "--yes", code=1)
    assert (a.settings / "shop.flags").exists()


def test_files_are_stored_ahead_while_the_former_service_keeps_writing(site):
    """This is the step that `dust setup` takes for a unit."""
    a = site[0]
    a.set_up()
    with closing(sqlite3.connect(a.data / "app.db", isolation_level=None)) as db:
        db.execute("PRAGMA synchronous = OFF")
        db.execute("CREATE TABLE ballast AS SELECT randomblob(30000000)")
        ahead = a.spawn("env", "LIBDUST_RUN_AHEAD=1", tool.DUST, "run", "--config", "shop", "--no-wait", "--", "true")

        def has_ended():
            db.execute("INSERT INTO t VALUES('meanwhile')")
            (a.data / "upload").write_text(str(db.total_changes))
            return ahead.p.poll() is not None
        wait_until("the files are stored", has_ended, 60, 0)
        rows, upload = db.total_changes, (a.data / "upload").read_text()
    assert ahead.p.returncode == 0, a.log()
    (a.data / ".member-dust" / "files-shop.edits").touch()
    a.start().says("the server is up")
    a.dust("backup", "data", "copy")
    assert (a.folder / "copy" / "upload").read_text() == upload
    assert plain(str(a.folder / "copy" / "app.db"), "SELECT count(*) FROM t WHERE x = 'meanwhile'") == [(rows,)]


def forged(invitation, line):
    text = base64.urlsafe_b64decode(invitation.strip()[len("dust-invitation-1-0000"):] + "==")[:-16] + line.encode()
    rest = base64.urlsafe_b64encode(text + hashlib.blake2b(text, digest_size=16).digest()).decode().rstrip("=")
    return f"dust-invitation-1-{len(rest):04x}{rest}"


def test_an_invitation_survives_a_mail_and_carries_no_command(site):
    a, b, _ = site.begin("--health", "true")
    line = site.invitation.strip()
    wrapped = textwrap.wrap(line, 60)
    for text in ("Hello,\r\n\r\n" + "".join(f"> {part} \r\n" for part in wrapped) + "\r\nRegards\r\n",
                 "\ufeff\u00a0 '" + "\n\n  ".join(wrapped) + "'",
                 quopri.encodestring(f"Grüße {line} \n".encode()).decode()):
        plan = b.join(text, "--print")
        assert f"--join {a.address}" in plan and "--health" not in plan and "dust-key" not in plan
    for text in line[:-1], line[:30], line[:-1] + " Regards", line[:40] + line[41:] + "A", "nothing":
        assert "invitation" in b.join(text, code=1)
    assert "--health http://localhost:80/up" in b.join(forged(line, "--health http://localhost:80/up\n"), "--print")
    for flag in "--health touch x", "--health http://localhost:80@example.test/", "--webhook http://localhost/":
        assert "does not accept" in b.join(forged(line, flag + "\n"), code=1)
    for words in ["shop", "--invitation", line], [line]:
        said = b.dust("setup", *words, code=2)
        assert "secret" in said and line not in said
    assert not b.data.exists() and not list(b.settings.glob("*"))


def test_a_terminal_does_not_show_the_invitation(site):
    _, b, _ = site.begin()
    ours, theirs = pty.openpty()
    shown = b""

    def read_until(text):
        nonlocal shown
        while text not in shown:
            shown += os.read(ours, 1000)
    with subprocess.Popen(b.argv(tool.DUST, *b.setup_words("--invitation", "-")), env=child_env(b.env), stdin=theirs,
                          stdout=theirs, stderr=theirs) as setup:
        os.close(theirs)
        read_until(b"not shown")
        os.write(ours, site.invitation.encode())
        read_until(b"[y/N]")
        os.write(ours, b"y\n")
        read_until(b"dust run --config")
    os.close(ours)
    assert setup.returncode == 0 and site.invitation.strip()[:30].encode() not in shown


def test_what_is_refused_changes_nothing(site):
    a, b, c = site
    with closing(sqlite3.connect(a.data / "app.db")) as db:
        db.execute("SELECT * FROM t")
        assert f"process {os.getpid()} has {a.data}/app.db open" in a.set_up(code=1)
    assert "--yes" in a.dust(*a.setup_words(), code=1)
    assert sorted(os.listdir(a.data)) == ["app.db", "upload"] and not os.listdir(a.settings)

    site.begin()
    b.data.mkdir()
    make_database(b.data / "own.db")
    b.output_of("sh", "-c", b.join(site.invitation, code=1).splitlines()[-1])
    assert (b.folder / "data.before-dust/own.db").exists()
    b.join(site.invitation)
    assert "--bind" in c.dust("setup", "shop", "--data", "data", "--bind", a.address, "--invitation",
                              b.file("invitation"), code=1)


def test_a_setup_that_is_killed_at_any_step_resumes(site):
    """strace kills it at each rename, with which it saves a step, at each wait for a child, and at each unlink."""
    a, b, _ = site

    def is_killed(machine, call, n, *flags):
        return machine.attempt("strace", "-o", "/dev/null", "-e", f"trace={call}", "-e",
                               f"inject={call}:signal=KILL:when={n}",
                               tool.DUST, *machine.setup_words("--yes", *flags)).returncode != 0

    def try_each(machine, *flags):
        n_kills = 0
        for call in "/^rename", "wait4", "/^unlink":
            for n in range(1, 20):
                was_killed = is_killed(machine, call, n, *flags)
                machine.set_up(*flags)
                machine.dust("setup", "shop", "--undo", "--yes")
                if flags:
                    (machine.data / "app.db").unlink(missing_ok=True)
                if not was_killed:
                    break
                n_kills += 1
        assert n_kills >= 8
    try_each(a)
    assert sorted(os.listdir(a.data)) == ["app.db", "upload"]
    site.begin()
    (b.folder / "invitation").write_text(site.invitation)
    try_each(b, "--invitation", "invitation")
    assert a.rows(ROLES, "data/.member") == [["voter"]]
    assert a.rows("SELECT x FROM t") == [["kept"], ["start"]]


def test_the_file_of_flags(site):
    a = site[0]
    a.set_up()
    path = a.settings / "shop.flags"
    flags = path.read_text()
    job = ["--no-restart", "--", "sh", "-c", 'echo "$DUST_CONSISTENCY"']
    path.write_bytes(("\ufeff" + flags + "\n # a note\n--consistency='fresh' \\\n").replace("\n", "\r\n").encode())
    assert a.dust("run", "--config", "shop", *job) == "fresh\n"
    a.env["DUST_CONSISTENCY"] = "stale"
    assert a.dust("run", "--config", str(path), *job) == "stale\n"
    assert a.dust("run", "--config", "shop.service", "--consistency", "local", *job) == "local\n"
    assert a.dust("exec", "--", "cat", "data/upload") == "kept"
    assert "too few arguments" in a.dust("leave", code=2)

    for line, fault in ("--datum /x", "not a flag"), ("--files x", "slash"), ("--lock a --restart",
                                                                              "line of its own"), \
                       ("gitea web", "no flag"), ("--bind", "needs a value"):
        path.write_text(flags + line)
        said = a.dust("run", "--config", "shop", "--", "true", code=2)
        assert fault in said and f"line {flags.count(chr(10)) + 1}" in said
    path.write_text(flags)
    path.chmod(0o664)
    assert "another user may write" in a.dust("status", code=2)
    path.chmod(0o644)
    (a.settings / "other.flags").write_text(flags)
    assert "--config NAME" in a.dust("status", code=2)
    assert a.address in a.dust("status", "--config", "shop")


def test_an_invitation_carries_the_archive_and_the_target_of_the_alerts(site):
    a, b, c = site
    target = 'http://127.0.0.1:9/hook?secret="$`\\'
    site.begin("--alert", target)
    a.stop()
    a.dust("key", "archive.key")
    with open(a.settings / "shop.flags", "a") as flags:
        flags.write(f"--archive file://{a.folder}/archive\n--archive-key {a.folder}/archive.key\n--keep 3d\n")
    invitation = a.start().says("is complete").dust("invite")

    said = b.join(invitation)
    assert "--keep 3d" in said and "secret" not in said + (b.settings / "shop.flags").read_text()
    for name in "shop.alert", "shop.archive-key":
        assert (b.settings / name).stat().st_mode & 0o077 == 0
    assert b.output_of("sh", "-c", '. etc/shop.alert; printf %s "$DUST_ALERT"') == target
    b.dust("verify", f"file://{a.folder}/archive", "--archive-key", "etc/shop.archive-key")
    assert "shop.archive-key stays" in b.dust("setup", "shop", "--undo", "--yes")
    assert [path.name for path in b.settings.iterdir()] == ["shop.archive-key"]

    # The key that stays may be the last copy, so another invitation must not replace it.
    (b.settings / "shop.archive-key").unlink()
    b.dust("key", "etc/shop.archive-key")
    (b.data / "app.db").unlink(missing_ok=True)
    assert "key of another archive" in b.join(invitation, code=1)

    assert "--archive" not in c.join(invitation, "--vote-only", "--print")
    (c.folder / "invitation").write_text(forged(invitation, f"--archive file://{c.folder}/not-mounted\n"))
    done = c.attempt(tool.DUST, *c.setup_words("--invitation", "invitation", "--print"))
    assert "does not have" in done.stderr and "--archive" not in done.stdout
    assert "does not accept" in c.join(forged(invitation, "--alert touch x\n"), code=1)


@pytest.mark.second
@pytest.mark.long
def test_a_rehearsal_sends_a_test_alert_and_fails_if_that_is_not_delivered(site):
    a, b, _ = site.form("--alert", f"cat >> {site[0].folder}/alerts/sent")
    assert "fewer than two machines send alerts" in a.dust("rehearse", "--yes", code=1)
    for machine in a, b:
        machine.spawn(tool.DUST, "doctor", "--config", "shop", "--alert", "true")
    a.await_rows("SELECT count(*) FROM dust_starts WHERE kind = 'alert' AND state = 'alive'", [[2]])
    assert "test alert was not delivered" in a.dust("rehearse", "--yes", code=1)
    (a.folder / "alerts").mkdir()
    assert "test alert" in a.dust("rehearse", "--yes")
    assert "Test for shop, from" in (a.folder / "alerts/sent").read_text()
