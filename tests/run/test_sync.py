"""`dust run --files`: what is replicated, what is never destroyed, and who may take the lock."""
import os
import signal
import subprocess
from pathlib import Path

import pytest

import tool
from cluster import PYTHON, SLOW, Process, address, wait_until
from process_tree import signal_all
from programs import said
from sync_machines import FILES, NO_OVERRIDE, WAYS, SyncSite, describe

AS_ROOT = pytest.mark.skipif(os.geteuid() != 0, reason="to be another user takes root")
STEPS = [
    "mkdir -p a/b/c empty; echo 1 > a/b/c/f; head -c 700001 /dev/urandom > big; ln -s /etc/passwd link; : > zero",
    "echo 2 > \"$(printf 'line\\nbreak \\377')\"; echo no > Thumbs.db; mkdir star-dust2; echo 3 > notes-wal",
    "echo 1 > a/x.db-wal; echo 2 > a/.member; ln notes-wal g; echo 3 >> g; rm g",
    "mv a z; echo 4 >> z/b/c/f; chmod 600 big; touch -d 1960-01-01 zero; ln z/b/c/f twin",
    "echo 5 >> twin; rm link; mkdir link; rmdir empty; echo 6 > empty; truncate -s 300000 big",
    "mkdir ../outside; echo 7 > ../outside/f; mv ../outside inside; mv z/b ../gone; chmod 555 inside",
    "echo 8 >> inside/f; echo 9 > ../gone/f; head -c 5000000 /dev/urandom > large; mkfifo pipe",
    "mv large larger; echo 10 >> larger; mkdir t; sqlite3 t/x.db 'CREATE TABLE t(x)'; echo 11 > t/f",
    "mv t u; rm -r z; ln -s inside z",
]

UPLOAD_IN_BACKGROUND = """
    def upload():
        import os, sqlite3, time
        db = sqlite3.connect("data/app.db", isolation_level=None, timeout=60)
        while True:
            name = f"up/{time.time_ns()}"
            with open("data/" + name, "w") as file:
                file.write(name)
            try:
                db.execute("INSERT INTO t VALUES(?)", [name])
            except sqlite3.OperationalError:  # there is an election
                pass
            time.sleep(0.05)
    import threading
    threading.Thread(target=upload, daemon=True).start()"""


def in_store(machine, query):
    return tool.sql(str(machine.data / ".dust.app.files"), query)


@WAYS
def test_the_next_copy_finds_every_kind_of_change(box, way):
    machines = SyncSite(box)
    holder = machines.start(*FILES, *way, prefix=NO_OVERRIDE)
    for step in STEPS:
        machines.besides(holder)[0].await_files_of(holder)
        holder.shell(step)
        holder.commit()
    holder.kill()
    successor = machines.next_holder()
    assert describe(successor.data) == describe(holder.data)
    assert [m.set_aside() for m in machines] == [{}] * 3
    successor.shell("chmod 755 inside; find . -type f ! -name '*.db' -delete; rm Thumbs.db")
    wait_until("the chunks are deleted", lambda: in_store(successor, "SELECT count(*) FROM chunk_data") == [[0]])


@AS_ROOT
def test_owners_are_kept_and_setuid_is_not(box):
    machines = SyncSite(box, 2)
    holder = machines.start(*FILES)
    holder.shell("mkdir d; echo 1 > d/f; ln -s f d/l; chown -hR 1234:2345 d; chmod 2750 d")
    standby, = machines.besides(holder)
    standby.await_files_of(holder)
    holder.shell("echo 1 > ../s; chmod 6755 ../s; mv ../s s")
    wait_until("it arrives", (standby.data / "s").exists)
    assert (standby.data / "s").stat().st_mode & 0o7777 == 0o755


def test_several_directories_and_exclusions_from_variables(box):
    machines = SyncSite(box, 2, db="data/app.db")
    holder = machines.start(env={"DUST_FILES": "data/up:more/", "DUST_FILES_EXCLUDE": "*.log:data/up/cache/:x/tmp"})
    holder.shell("mkdir -p up/cache up/x/tmp ../more/cache; touch other up/a.log up/cache/f up/x/tmp/f ../more/cache/f")
    holder.commit()
    holder.shell("touch up/last")
    standby, = machines.besides(holder)
    wait_until("they arrive",
               lambda: (standby.data / "up/last").exists() and (standby.folder / "more/cache/f").exists())
    assert sorted(path.name for path in (standby.data / "up").rglob("*")) == ["last", "x"]
    assert not (standby.data / "other").exists()


@pytest.mark.parametrize("damage", [
    "UPDATE entry SET content = (SELECT content FROM entry WHERE CAST(path AS TEXT) GLOB '*/g')",
    "DELETE FROM entry"], ids=["wrong", "missing"])
def test_files_that_differ_with_nothing_pending_are_not_merely_late(box, damage):
    machines = SyncSite(box, 1)
    holder = machines.start(*FILES)
    holder.shell("echo 1 > f; echo 2 > g")
    holder.commit()
    in_store(holder, damage + " WHERE CAST(path AS TEXT) GLOB '*/f'")
    standby = machines.add("standby")
    standby.start(*FILES, "--join", holder.address)
    with pytest.raises(AssertionError, match=r"nothing is pending.* differ in \['f'\]"):
        standby.await_files_of(holder)


def test_edits_on_a_standby_and_a_returning_holder_are_set_aside(box):
    machines = SyncSite(box)
    holder = machines.start(*FILES)
    holder.shell("mkdir d; echo 1 > d/f; echo 2 > g")
    standby = machines.besides(holder)[0]
    standby.await_files_of(holder)
    subprocess.run("echo edit > g; echo new > h; rm -r d; ln -s .. d", shell=True, cwd=standby.data, check=True)
    holder.shell("echo 3 > d/e")
    standby.await_files_of(holder)
    assert standby.set_aside() == {"g": "edit\n", "h": "new\n"} and os.listdir(standby.folder) == ["data"]
    holder.kill()
    subprocess.run("echo last > g; rm d/f", shell=True, cwd=holder.data, check=True)
    successor = machines.next_holder()
    holder.start(*FILES)
    holder.await_files_of(successor)
    assert holder.set_aside() == {"g": "last\n"} and (holder.data / "d/f").read_text() == "1\n"


def test_a_directory_that_became_a_file_just_before_a_crash_comes_back_whole(box):
    machines = SyncSite(box, 1)
    holder = machines.start(*FILES)
    holder.shell("mkdir -p d/e; echo 1 > d/e/f")
    holder.commit()
    committed = describe(holder.data)
    holder.kill()
    # After a crash the manifest lacks the last second's entries.
    subprocess.run("rm -r d .*-dust/*.manifest*; echo late > d", shell=True, cwd=holder.data, check=True)
    machines.start(*FILES)
    assert describe(holder.data) == committed and holder.set_aside() == {"d": "late\n"}


def test_an_edit_while_the_only_member_is_stopped_is_kept(box):
    machines = SyncSite(box, 1)
    holder = machines.start(*FILES)
    holder.shell("echo 1 > settings; echo 2 > upload")
    holder.stop()
    subprocess.run("echo edited > settings; rm upload", shell=True, cwd=holder.data, check=True)
    machines.start(*FILES)
    assert (holder.data / "settings").read_text() == "edited\n" and not (holder.data / "upload").exists()
    assert in_store(holder, "SELECT files, bytes FROM state") == [[1, 7]]


@pytest.mark.parametrize("damage", ["echo junk > .member-dust/files-app.manifest", "rm .member-dust/files-app.man*"])
def test_a_lost_manifest_loses_nothing(box, damage):
    machines = SyncSite(box, 1)
    holder = machines.start(*FILES)
    holder.shell("echo 1 > f")
    holder.stop()
    subprocess.run(damage, shell=True, cwd=holder.data, check=True)
    machines.start(*FILES)
    assert (holder.data / "f").read_text() == "1\n" and holder.set_aside() == {}


def test_a_file_that_a_power_loss_has_emptied_comes_back(box):
    machines = SyncSite(box, 1)
    holder = machines.start(*FILES)
    holder.shell("echo 1 > f")
    holder.stop()
    subprocess.run(": > f; sqlite3 .member-dust/files-app.manifest 'UPDATE state SET boot = 0'", shell=True,
                   cwd=holder.data, check=True)
    machines.start(*FILES)
    assert (holder.data / "f").read_text() == "1\n"


def test_no_row_leads_outside(box):
    machines = SyncSite(box, 2)
    holder = machines.start(*FILES, "--files-exclude", "private")
    holder.shell("ln -s .. up; echo 1 > f")
    holder.commit()
    standby, = machines.besides(holder)
    for path in ["../escaped", "up/escaped", "/escaped", "./escaped", "private", "app.db",
                 ".member-dust/escaped", "last"]:
        in_store(holder, f"""INSERT INTO entry SELECT CAST(substr(path, 1, 9) || '{path}' AS BLOB),
            (SELECT seq + 1 FROM state), mode, uid, gid, mtime, size, content
            FROM entry WHERE CAST(path AS TEXT) GLOB '*/f'""")
    in_store(holder, "UPDATE state SET seq = seq + 1")
    wait_until("the rows are followed", (standby.data / "last").exists)
    holder.shell("touch after")
    wait_until("a later one is", (standby.data / "after").exists)
    assert [name for _, _, names in os.walk(standby.folder) for name in names if name in ("escaped", "private")] == []
    assert tool.sql(str(standby.data / "app.db"), "SELECT count(*) FROM t") == [[1]]


# ---- the first start, and other flags ----

def test_the_machine_with_files_goes_first(box):
    machines = SyncSite(box)
    (machines[2].data / "f").write_text("mine")
    assert machines.start(*FILES) is machines[2]
    machines[0].await_files_of(machines[2])


def test_equal_machines_set_nothing_aside(box):
    machines = SyncSite(box, 2)
    for machine in machines:
        (machine.data / "small").write_text("same")
        (machine.data / "large").write_text("".join(map(str, range(2_000_000))))
    holder = machines.start(*FILES, "--files-max", "1K")
    machines.besides(holder)[0].await_files_of(holder)
    assert not any(m.set_aside() for m in machines)


def test_differing_machines_wait_for_a_choice(box):
    machines = SyncSite(box)
    for machine in machines:
        (machine.data / "same").write_text("same")
        (machine.data / "f").write_text(machine.name)
        machine.start(*FILES)
    advice = said(machines[1].run, "the machines have different files").split("`")[1].split()
    assert not any(m.starts() for m in machines)
    tool.run(*advice[1:])
    assert machines.next_holder() is machines[1]
    machines[0].await_files_of(machines[1])
    assert machines[0].set_aside() == {"f": "m0"}
    assert "nothing to choose" in tool.run(*advice[1:], code=1)


def test_an_offer_that_arrives_during_the_comparison_counts(box):
    library = box.path("held_statement.so")
    subprocess.run(["cc", "-shared", "-fPIC", Path(__file__).with_name("held_statement.c"), "-o", library, "-lsqlite3"],
                   check=True)
    early, late = machines = SyncSite(box, 2)
    for machine, sql in (early, "SELECT address, state != 'up'"), (late, "INSERT INTO member("):
        (machine.data / "f").write_text(machine.name)
        machine.start(*FILES, env={"LD_PRELOAD": library, "HELD_SQL": sql, "HELD_UNTIL": machine.file("go")})
    for machine in machines:
        said(machine.run, "a statement is held")

    # One has counted the digests, and is about to look for missing offers, when the other makes its own.
    Path(late.file("go")).touch()
    advice = said(late.run, "the machines have different files").split("`")[1].split()
    Path(early.file("go")).touch()
    wait_until("the other decides", lambda: early.starts() or "the machines have different files" in early.log())
    assert not early.starts()
    tool.run(*advice[1:])
    assert machines.next_holder() is late
    early.await_files_of(late)
    assert (early.set_aside(), late.set_aside()) == ({"f": early.name}, {})


def test_a_full_machine_that_joins_an_empty_one_wins(box):
    machines = SyncSite(box, 1)
    first = machines.start(*FILES)
    full = machines.add("full")
    (full.data / "f").write_text("mine")
    full.start(*FILES, "--join", first.address)
    assert machines.next_holder() is full
    first.await_files_of(full)
    assert (first.data / "f").read_text() == "mine"


@pytest.mark.parametrize("db", ["data/*.db", "data/app.db"])
def test_the_store_of_a_former_cluster_undoes_nothing(box, db):
    machines = SyncSite(box, 1, db)
    holder = machines.start(*FILES)
    holder.shell("echo 1 > edited; echo 2 > deleted")
    holder.stop()
    tool.run("leave", str(holder.data))
    subprocess.run("echo 3 > edited; echo 4 > new; rm deleted", shell=True, cwd=holder.data, check=True)
    machines.start(*FILES)
    assert {name: (holder.data / name).read_text() for name in describe(holder.data)} == {"edited": "3\n", "new": "4\n"}


def roll(machines, holder, *flags):
    for machine in [*machines.besides(holder), holder]:
        machine.stop()
        machine.start(*flags)
        if machine is not holder:
            machine.says("waiting for the lock app, which")
            holder.shell(f"echo {machine.name} >> history")
            holder.commit()
    return machines.next_holder()


def test_the_flags_are_switched_one_member_at_a_time(box):
    machines = SyncSite(box)
    holder = machines.start()
    for n, flags in enumerate([FILES, (*FILES, "--files-exclude", "*.log"), (), FILES], 1):
        holder.shell(f"rm -f old*; touch old{n} kept{n} x.log")
        holder = roll(machines, holder, *flags)
        assert len((holder.data / "history").read_text().split()) == 2 * n
        assert {*describe(holder.data)} - {"x.log"} == {"history", f"old{n}", *(f"kept{i + 1}" for i in range(n))}
    for machine in machines:
        machine.await_files_of(holder)


@pytest.mark.parametrize("before, after", [
    ([], FILES), (["--files", "data/up"], FILES), ([*FILES, "--files-exclude", "avatars"], FILES)],
    ids=["added", "widened", "exclusion removed"])
def test_the_holders_files_win_when_more_is_replicated(box, before, after):
    machines = SyncSite(box)
    holder = machines.start(*before)
    for machine in machines:
        (machine.data / "avatars").mkdir()
        (machine.data / "avatars/f").write_text(machine.name)
    holder.shell("mkdir -p up; echo 1 > up/f")
    assert roll(machines, holder, *after) is holder
    for machine in machines.besides(holder):
        machine.await_files_of(holder)
        assert machine.set_aside() == {"avatars/f": machine.name}


def test_an_emptied_directory_is_a_new_disk(box):
    machines = SyncSite(box, 1)
    holder = machines.start("--files", "data/up")
    holder.shell("echo real > up/secret; echo 1 > up/f")
    holder.stop()
    subprocess.run("rm up/*; echo default > up/secret", shell=True, cwd=holder.data, check=True)
    machines.start("--files", "data/up")
    assert (holder.data / "up/secret").read_text() == "real\n" and holder.set_aside() == {"secret": "default\n"}


def test_both_versions_are_kept_if_every_file_was_replaced(box):
    machines = SyncSite(box, 1)
    holder = machines.start("--files", "data/up")
    holder.shell("echo real > up/secret; echo 1 > up/f")
    holder.stop()
    subprocess.run("sed -i s/real/new/ up/*", shell=True, cwd=holder.data, check=True)
    machines.start("--files", "data/up")
    assert (holder.data / "up/secret").read_text() == "new\n" and holder.set_aside() == {"secret": "real\n"}


def test_a_member_without_the_flag_does_not_get_the_lock(box):
    machines = SyncSite(box)
    holder = machines.start(*FILES)
    forgetful, other = machines.besides(holder)
    forgetful.stop()
    forgetful.start()
    forgetful.says("the cluster has other --files")
    holder.kill()
    assert machines.next_holder() is other


def test_a_deleted_directory_stays_deleted_although_it_had_a_database(box):
    machines = SyncSite(box)
    holder = machines.start(*FILES)
    holder.shell("mkdir bob; echo 1 > bob/f; sqlite3 bob/own.db 'CREATE TABLE t(x)'")
    for machine in machines:
        wait_until("it has the database", (machine.data / "bob/own.db").exists)
    holder.shell("rm -r bob")
    holder.commit()
    holder.kill()
    assert not (machines.next_holder().data / "bob").exists()


def test_a_member_that_runs_no_program_is_not_waited_for(box):
    machines = SyncSite(box, 1)
    holder = machines.start()
    holder.shell("touch f")
    os.mkdir(box.path("witness"))
    Process(box, [tool.DUST, "serve", "witness", "--bind", address(), "--join", machines.addresses[0]])
    wait_until("it has joined", lambda: os.path.exists(box.path("witness/app.db")))
    holder.stop()
    assert in_store(machines.start(*FILES), "SELECT files FROM state") == [[1]]


@pytest.mark.parametrize("flags, text", [
    (["--files", "data"], "needs --lock"),
    (["--lock", "a", "--files-exclude", "x"], "no effect without --files"),
    (["--lock", "a", "--files", "/"], "cannot take /"),
    (["--lock", "a", "--files", "/etc/passwd"], "Name a directory"),
    (["--lock", "a", "--files", ""], "empty"),
    (["--lock", "a", "--files", "data", "--files", "data/x"], "only the outer one"),
    (["--lock", "a", "--files", "data", "--files-exclude", "./data"], "names nothing below"),
    (["--lock", "a", "--files", "data/*"], "Repeat --files"),
    (["--lock", "a", "--files", "data/a:data/b"], "Repeat --files"),
    (["--lock", "a", "--files", "a,b"], "Repeat --files"),
])
def test_bad_flags(box, flags, text):
    assert text in tool.run("run", "--db", "app.db", "--bind", address(), *flags, "--", "true", cwd=box.dir, code=2)
    assert not os.path.exists(box.path("app.db-dust"))


def test_a_directory_that_exists_may_be_named_like_a_list(box):
    os.mkdir(box.path("a,b"))
    tool.run("run", "--db", "app.db", "--bind", address(), "--lock", "a", "--files", "a,b/new", "--", "true",
             cwd=box.dir)
    assert os.path.isdir(box.path("a,b/new"))


def test_a_pattern_for_any_name_leaves_out_dusts_own_files(box):
    tool.run("run", "--db", "data/*", "--bind", address(), "--lock", "a", "--files", "data", "--",
             "sqlite3", "data/db", "CREATE TABLE t(x)", cwd=box.dir)
    assert os.path.isdir(box.path("data/db-dust"))


# ---- failures ----

def test_a_directory_that_is_moved_away_is_written_again(box):
    machines = SyncSite(box, 1)
    holder = machines.start("--files", "data/up")
    holder.shell("echo 1 > up/f")
    holder.commit()
    (holder.data / "up").rename(holder.data / "away")
    holder.says("was moved, deleted or unmounted")
    machines.next_holder()
    assert (holder.data / "up/f").read_text() == "1\n"


@AS_ROOT
def test_root_does_not_follow_a_users_link_in_place_of_the_directory(box):
    holder = SyncSite(box, 1).start("--files", "data/up")
    holder.run.freeze()
    subprocess.run("mkdir ../private; touch ../private/f; rmdir up; ln -s ../private up; chown -h 1234 up",
                   shell=True, cwd=holder.data, check=True)
    holder.run.thaw()
    holder.says("is another user's link")
    holder.stop()
    holder.start("--files", "data/up")
    assert holder.run.p.wait(60 * SLOW) == 2 and os.listdir(holder.folder / "private") == ["f"]


def test_a_dropped_store_is_filled_again(box):
    machines = SyncSite(box, 2)
    holder = machines.start(*FILES)
    holder.shell("echo 1 > f")
    machines.besides(holder)[0].await_files_of(holder)
    assert "without --files first" in tool.run("drop", str(holder.data / ".dust.app.files"), code=1)
    tool.sql(str(holder.data), "SELECT dust_drop('.dust.app.files')")
    holder = machines.next_holder()
    assert [(m.data / "f").read_text() for m in machines] == ["1\n"] * 2
    assert in_store(holder, "SELECT files FROM state") == [[1]]


def test_a_second_lock_cannot_have_the_same_directory(box):
    holder = SyncSite(box, 1).start(*FILES)
    said = tool.run("run", "--db", "data/*.db", "--lock", "job", *FILES, "--", "true", cwd=holder.folder, code=1)
    assert "replicates the files in" in said


def test_an_overflow_of_the_queue(box):
    machines = SyncSite(box, 2)
    holder = machines.start(*FILES, "--election", "5000")
    holder.shell("mkdir d; echo 1 > d/f; echo 2 > g")
    holder.commit()
    holder.run.freeze()
    with open(holder.data / "a", "wb", 0) as a, open(holder.data / "b", "wb", 0) as b:
        with open("/proc/sys/fs/inotify/max_queued_events") as limit:
            for _ in range(int(limit.read()) // 2 + 1):
                a.write(b"a"), b.write(b"b")
    subprocess.run("mv d e; echo 3 > e/f; rm g", shell=True, cwd=holder.data, check=True)
    signal_all([holder.run.pid], signal.SIGCONT)
    holder.commit()
    holder.shell("echo 4 > e/later")
    machines.besides(holder)[0].await_files_of(holder)


# ---- large and busy files ----

BUSY = {
    "log": "log.write(b'line\\n')",
    "two logs": "log.write(b'line\\n'); os.pwrite(state, b'%d' % i, 0)",
    "rewritten": "open('status', 'w').write(str(i))",
    "renamed": "open(f'tmp{i}', 'w').write(str(i)); os.rename(f'tmp{i}', 'status')",
    "cache": "open(f'c{i}', 'w').write(str(i)); i > 20 and os.unlink(f'c{i - 20}')",
}


@pytest.mark.parametrize("kind", BUSY)
def test_a_file_that_is_written_without_pause_fails_no_commit(box, kind):
    holder = SyncSite(box, 1).start(*FILES)
    code = f"import os\nlog = open('log', 'ab', 0); state = os.open('state', 66)\nfor i in range(10 ** 7): {BUSY[kind]}"
    with subprocess.Popen([PYTHON, "-c", code], cwd=holder.data) as writer:
        try:
            wait_until("it writes", (holder.data / "state").exists)
            for n in range(1, 11):
                holder.shell(f"mkdir up{n}; echo {n} > up{n}/file")
                holder.commit()
                assert in_store(holder, "SELECT count(*) FROM entry WHERE CAST(path AS TEXT) GLOB '*/file'") == [[n]]
        finally:
            writer.kill()


def test_a_large_file_that_is_still_open_is_waited_for(box):
    holder = SyncSite(box, 1).start(*FILES)
    with open(holder.data / "video", "wb", 0) as file:
        for n in range(1, 4):
            file.write(os.urandom(4_500_000))
            holder.commit()
            assert in_store(holder, "SELECT bytes FROM state") == [[n * 4_500_000]]


def bytes_read(machine):
    return int(Path(f"/proc/{machine.run.pid}/io").read_text().split()[1])


@WAYS
@pytest.mark.parametrize("line", ["open('data/log', 'ab').write(b'line')", "os.write(arg, b'line'); os.fsync(arg)",
                                  "os.system('touch data/log; chmod 640 data/log')"], ids=["closed", "open", "status"])
def test_a_log_is_not_read_whole_for_each_commit(box, way, line):
    holder = SyncSite(box, 1).start(*FILES, *way)
    holder.shell("head -c 16000000 /dev/zero > log")
    fd = holder.run.py("import os; result = os.open('data/log', os.O_RDWR | os.O_APPEND)")
    holder.commit()

    def read_for(n_lines):
        before = bytes_read(holder)
        for _ in range(n_lines):
            holder.run.py("import os; " + line, fd)
            holder.commit()
        return bytes_read(holder) - before
    wait_until("a line costs little", lambda: read_for(1) < 8_000_000, every=0.1)
    assert read_for(30) < 15 * 16_000_000  # the file is also verified now and then
    assert holder.stored() == {"log": (holder.data / "log").stat().st_size}


def test_a_commit_covers_a_large_file_and_an_edit_while_it_grows(box):
    holder = SyncSite(box, 1).start(*FILES)
    fd = holder.run.py("result = os.open('data/export', os.O_RDWR | os.O_CREAT)")
    for _ in range(11):
        holder.run.py("os.write(arg, b'a' * (8 << 20))", fd)
        holder.commit()
    assert holder.stored() == {"export": 88 << 20}
    store = "SELECT hex(content) FROM entry WHERE size > 0"
    (before,), = in_store(holder, store)
    holder.run.py("os.pwrite(arg, b'edit', 5 << 20); os.write(arg, b'b')", fd)
    holder.commit()
    assert not in_store(holder, store)[0][0].startswith(before)

    holder.shell("head -c 70000000 /dev/zero > ../upload; mv ../upload upload")
    holder.commit()
    assert holder.stored()["upload"] == 70000000


def test_a_file_that_cannot_be_stored_makes_commits_fail(box):
    holder = SyncSite(box, 1).start(*FILES)
    holder.shell("truncate -s 40G ../huge; mv ../huge huge")
    assert holder.run.error("INSERT INTO t VALUES(1)").name.startswith(("SQLITE_IOERR", "SQLITE_TOOBIG"))
    assert "--files-exclude" in said(holder.run, "larger than 32 GiB")
    holder.shell("rm huge")
    wait_until("commits work again", lambda: holder.run.py("""
        import contextlib
        with contextlib.suppress(sqlite3.Error):
            result = conn.execute("INSERT INTO t VALUES(1)").rowcount
    """))


def test_a_file_over_the_limit_is_stored_meanwhile_or_named(box):
    machines = SyncSite(box)
    holder = machines.start(*FILES, "--files-max", "100K")
    holder.shell("head -c 3000000 /dev/urandom > video")
    machines.besides(holder)[0].await_files_of(holder)
    holder.shell("mv video film; truncate -s 40G ../huge; mv ../huge huge")
    holder.commit()
    holder.kill()
    successor = machines.next_holder()
    assert "--files-max" in said(successor.run, "huge is missing or incomplete")
    assert (successor.data / "film").read_bytes() == (holder.data / "film").read_bytes()
    tool.run("files", "forget", str(successor.data))
    assert in_store(successor, "SELECT * FROM unstored") == []
    (holder.data / "huge").unlink()
