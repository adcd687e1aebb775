"""What the doctor and the status say of `dust run --files`. Each remedy is applied as it is printed."""
import errno
import json
import re
import shlex
import subprocess

import pytest

import tool
from cluster import SqlError, wait_until
from sync_machines import FILES, FLUSH, SyncSite, slow_watcher


def findings(machine, check):
    done = subprocess.run([tool.DUST, "doctor", "--json", "--timeout", "30s", machine.data], capture_output=True)
    return [f for f in json.loads(done.stdout) if f["check"] == check]


def finding(machine, check, text=""):
    return wait_until(f"{machine.name} reports {check}", lambda: [
        f for f in findings(machine, check) if text in f["problem"] + f["advice"]], 60, 0.1)[0]


def await_none(machine, check):
    wait_until(f"{machine.name} reports no {check}", lambda: not findings(machine, check), 60, 0.1)


def status(machine):
    return {row["name"]: row["value"] for row in tool.as_json("status", str(machine.data))}


def test_a_choice_and_the_files_that_it_sets_aside(box):
    chosen, other = machines = SyncSite(box, 2)
    for machine in machines:
        for n in range(12):
            (machine.data / f"file {n}").write_text(machine.name)
        machine.start(*FILES)
    finding(chosen, "files_blocked", machines.addresses[1])
    found = finding(chosen, "files_blocked", "The cause: the machines have different files")
    assert "is healthy" not in tool.run("doctor", str(chosen.data), code=2)
    tool.run(*shlex.split(found["command"])[1:])
    assert machines.next_holder() is chosen
    other.await_files_of(chosen)
    await_none(chosen, "files_blocked")

    assert finding(chosen, "files_set_aside", "/data/file ")["member"] == status(other)["id"]
    found = finding(other, "files_set_aside", "and more")
    assert found["level"] == "advice" and found["problem"].count("/data/file ") == 10
    listed = subprocess.check_output(found["command"], shell=True, text=True).splitlines()
    assert len(listed) == 12
    subprocess.run(["rm", *listed], check=True)
    for machine in machines:
        await_none(machine, "files_set_aside")


def test_a_wait_for_a_member_that_is_down_names_it_and_the_remedy(box):
    lost, *others = machines = SyncSite(box, 3)
    for machine in machines:
        (machine.data / "file").write_text(machine.name)
        machine.start(*FILES)
    finding(lost, "files_blocked", "the machines have different files")
    lost_id = status(lost)["id"]
    lost.kill()
    finding(others[0], "member_down")

    # As if it had failed just after `dust files use`.
    tool.sql(str(others[0].data / ".dust.app.files"), f"UPDATE member SET is_chosen = (id = {lost_id})")
    cause = f"member {lost_id} at {lost.address} has the files, and is to store them first, but it is down"
    found = finding(others[0], "files_blocked", "The cause: " + cause)  # its own finding, not the other survivor's
    assert "dust files use" in others[1].says(cause).log().partition(cause)[2]
    tool.run(*shlex.split(found["command"])[1:])
    assert machines.next_holder() is others[0]


@pytest.mark.parametrize("flags", [FILES, (*FILES, "--files", "more")], ids=["one", "two"])
def test_the_costliest_file_and_its_exclusion(box, flags):
    machines = SyncSite(box, 1)
    holder = machines.start(*flags)
    for _ in range(64):
        holder.shell("seq 20000 >> 'busy [1]*'")
        holder.commit()
    found = finding(holder, "files_busy", "busy [1]*")
    holder.shell("rm busy*")
    holder.stop()
    machines.start(*flags, *shlex.split(found["command"]))
    holder.shell("mkdir d; echo line > 'busy [1]*'; echo > 'busy 1'; echo > 'd/busy [1]*'")
    holder.commit()
    wait_until("only the others are stored", lambda: status(holder).items() >= {
        "files": 2, "files_bytes": 2, "files_lag_ms": 0}.items())


def test_a_large_file_that_is_not_stored_yet_and_then_never(box):
    machines = SyncSite(box)
    holder = machines.start(*FILES, "--files-max", "64M")
    holder.shell("truncate -s 40G ../huge; mv ../huge huge")
    holder.commit()
    for machine in machines:
        finding(machine, "files_unstored", str(holder.data / "huge"))
    wait_until("it lags", lambda: status(holder)["files_lag_ms"] > 0)
    holder.kill()
    (holder.data / "huge").unlink()
    successor = machines.next_holder()
    found = finding(successor, "files_lost", "/huge")
    assert found["level"] == "warning" and not findings(successor, "files_unstored")
    tool.run(*shlex.split(found["command"])[1:])
    assert not findings(successor, "files_lost")
    machines.besides(holder, successor)[0].kill()
    finding(successor, "no_leader")  # it does not wait for the store


def test_the_variables_are_not_reported_as_unknown(box):
    holder = SyncSite(box, 1).start(env={"DUST_FILES": "data", "DUST_FILES_EXCLUDE": "log", "DUST_FILES_MAX": "1M"})
    assert [line for line in holder.run.stderr if "has no effect" in line] == []


def test_a_holder_whose_disk_fails(box):
    holder = SyncSite(box, 1).start(*FILES, env=slow_watcher(box))
    (holder.folder / "broken").touch()
    assert holder.run.py(FLUSH, "data/f") == errno.EIO
    with pytest.raises(SqlError, match="SQLITE_IOERR"):
        holder.commit()
    assert finding(holder, "files_blocked", "f: Input/output error")["level"] == "critical"
    (holder.folder / "broken").unlink()
    await_none(holder, "files_blocked")
    assert holder.stored() == {"f": 1}


@pytest.mark.parametrize("way", [[], ["--builtin-sqlite"]], ids=["system", "builtin"])
def test_the_flag_for_files_that_are_not_replicated(box, way):
    script = "mkdir -p a/up a/other '../b c'; for f in a/up/f a/other/g '../b c/f' top; do echo 1 > \"$f\"; done"
    machines = SyncSite(box, 1)
    holder = machines.start(*way)
    holder.shell(script)
    assert "files" not in status(holder)
    flags = shlex.split(re.search(r"add (.*) to `dust run", finding(holder, "local_files")["advice"])[1])
    assert flags == ["--files", str(holder.folder / "b c"), "--files", str(holder.data)]
    holder.stop()
    machines.start(*way, "--files", "data/a/up").shell(script)
    assert "up/f" not in finding(holder, "local_files", "other/g")["problem"]
    holder.stop()
    machines.start(*way, *flags, "--files-exclude", "top").shell(script)
    assert not findings(holder, "local_files")
