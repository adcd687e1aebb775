"""The statement hook leaves no trace in what a program reads: every_call.c prints the same on a plain file and on a
member, apart from what the manual lists."""
import subprocess
from pathlib import Path

import pytest

import seeds
from cluster import LIB, ROOT, SLOW, address, child_env, scaled

# The functions whose answers or callbacks may differ, in each mode of `transactions`.
ALWAYS = {"wal_hook", "db_status", "set_authorizer", "progress_handler", "profile"}
DIFFERENT = {"deferred": ALWAYS, "immediate": ALWAYS, "auto": ALWAYS | {"txn_state", "stmt_status", "create_collation"}}


@pytest.fixture(scope="module")
def program(tmp_path_factory):
    path = tmp_path_factory.mktemp("every_call") / "every_call"
    subprocess.run(["cc", Path(__file__).with_name("every_call.c"), "-o", path, "-lsqlite3"], check=True)
    return path


def answers(program, *args):
    done = subprocess.run([program, *args], capture_output=True, text=True, env=child_env(), timeout=120 * SLOW)
    assert done.returncode == 0, done.stderr
    return [line.split(" ", 1) for line in done.stdout.splitlines()]


@pytest.mark.parametrize("encoding", ["UTF-8", "UTF-16le", "UTF-16be"])
@pytest.mark.parametrize("mode", DIFFERENT)
def test_every_call_answers_as_on_a_plain_file(box, program, mode, encoding):
    common = [encoding, str(seeds.draw()), str(scaled(2000))]
    for folder in "plain", "member":
        Path(box.path(folder)).mkdir()
    plain = answers(program, box.path("plain/app.db"), *common)
    member = answers(program, "file:%s?bind=%s" % (box.path("member/app.db"), address()), *common, LIB, mode)
    assert len({name for name, _ in plain}) > 70
    for number, (expected, got) in enumerate(zip(plain, member)):
        assert got == expected or got[0] == expected[0] in DIFFERENT[mode], plain[max(number - 10, 0):number + 1]
    assert len(member) == len(plain)


def test_the_manual_lists_each_difference():
    manual = Path(ROOT, "docs/sqlite-differences.md").read_text()
    assert [name for name in DIFFERENT["auto"] if "`sqlite3_%s`" % name not in manual] == []
