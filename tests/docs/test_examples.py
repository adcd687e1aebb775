"""Runs the commands of the README and of the tutorials as they are written.

The `sh` blocks of a page go to one bash on its standard input, as if they were pasted. A `text` block is the exact
output of the `sh` block before it, where a line "..." stands for any lines. An `sh` block without one must print
nothing. A `python` block is saved under the file name in its first line.

The README's three members are in test_readme_cluster.py.
"""
import contextlib
import os
import re
import signal
import socket
import subprocess
from pathlib import Path

import pytest

from cluster import LIB, SLOW, child_env
from manual import README, ROOT, blocks, links, prose, section

GETTING_STARTED = ROOT / "docs" / "getting-started.md"
EXTENSION = ROOT / "docs" / "extension.md"
CHANGES = ROOT / "docs" / "changes.md"
END_OF_STEP = "--- end of step ---\n"


def read_unindented(name):
    """A page of the manual, in which `blocks` also finds the code blocks that stand in a list."""
    return re.sub(r"(?m)^ +", "", (ROOT / "docs" / name).read_text())


def inline_commands(text):
    """The whole commands that stand in the prose, where no test would run them."""
    return re.findall(r"`((?:dust|sqlite3) [^`]*\.db\b[^`]*)`", prose(text))


def steps_of(page, heading=None):
    """[commands, expected output] for each `sh` block of the page, or for those under one heading."""
    steps = []
    for block in blocks(page.read_text()):
        if block.language == "" or heading not in (None, block.heading):  # one without a language is a picture
            continue
        if block.language == "sh":
            steps.append([block.text, ""])
        elif block.language == "python":
            name = block.text.splitlines()[0].removeprefix("# ")
            steps.append([f"cat >{name} <<'END_OF_FILE'\n{block.text}END_OF_FILE\n", ""])
        else:
            assert block.language == "text" and steps[-1][1] == "", f"a block that is neither run nor checked: {block}"
            steps[-1][1] = block.text
    return steps


def private_network(script):
    """A command prefix that gives the script its own loopback interface, because the pages use fixed ports.

    Where network namespaces are not allowed, the script runs on the machine's loopback, if its ports are free.
    """
    user = [] if os.geteuid() == 0 else ["--map-root-user"]
    prefix = ["unshare", "--net", *user, "sh", "-c", 'PATH=$PATH:/usr/sbin:/sbin ip link set lo up && exec "$@"', "sh"]
    if subprocess.run([*prefix, "true"], capture_output=True).returncode == 0:
        return prefix
    for port in set(re.findall(r":(4\d{3})\b", script)):
        with socket.socket() as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            try:
                probe.bind(("127.0.0.1", int(port)))
            except OSError:
                pytest.skip(f"port {port} is in use, and network namespaces are not available")
    return []


def runs_in_group(group):
    """A zombie does not count: after a `kill -9`, process 1 collects the orphans in its own time."""
    for path in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            state, _, its_group = (path / "stat").read_text().rpartition(") ")[2].split()[:3]
            if int(its_group) == group and state != "Z":
                return True
    return False


def paste(script, directory):
    """Runs the script in a stand-in for the repository. Returns its standard output."""
    checkout, temporary = directory / "checkout", directory / "tmp"
    checkout.mkdir()
    temporary.mkdir()
    (checkout / "build").symlink_to(Path(LIB).parent)
    with open(directory / "stdout", "w") as stdout, open(directory / "stderr", "w") as stderr:
        shell = subprocess.Popen([*private_network(script), "bash", "-e"], stdin=subprocess.PIPE, stdout=stdout,
                                 stderr=stderr, cwd=checkout, env=child_env({"TMPDIR": str(temporary)}), text=True,
                                 start_new_session=True)
    try:
        with contextlib.suppress(subprocess.TimeoutExpired):
            shell.communicate(script, timeout=90 * SLOW)
    finally:
        left_running = runs_in_group(shell.pid)
        with contextlib.suppress(ProcessLookupError):
            os.killpg(shell.pid, signal.SIGKILL)
        shell.wait()
    logs = [directory / "stdout", directory / "stderr", *sorted(temporary.glob("*/*.log"))]
    report = "\n".join(f"{log.name}:\n{log.read_text()}" for log in logs)
    assert shell.returncode == 0, f"a command failed or hung\n{report}"
    assert not left_running, f"the commands left a process running\n{report}"
    return (directory / "stdout").read_text()


def matches(expected, output):
    pattern = "".join(r"(?:.*\n)+" if line == "...\n" else re.escape(line) for line in expected.splitlines(True))
    return re.fullmatch(pattern, output) is not None


def test_the_backup_example_undoes_a_mistake(box):
    commands, shown = [block.text for block in blocks((ROOT / "docs" / "backup.md").read_text())][:2]
    output = paste(f'export PATH="$PWD/build:$PATH"\n{commands}', Path(box.dir))
    assert re.sub(r"\d", "0", output) == re.sub(r"\d", "0", shown)


def test_the_recipe_undoes_a_mistake_on_a_live_cluster(box):
    undo = next(blocks((ROOT / "docs" / "changes.md").read_text())).text
    rows, whole = [block.text for block in blocks((ROOT / "docs" / "reference.md").read_text())
                   if block.heading == "Going back on a live cluster"]
    show = "dust sql --consistency linearizable \"SELECT 'has ' || group_concat(item) FROM orders\" other.db\n"
    output = paste(f"""export PATH="$PWD/build:$PATH" URL="file://$TMPDIR/archive"
cd "$(mktemp -d)"
dust start app.db --bind 127.0.0.1:4001
dust serve app.db --archive "$URL" 2>app.log & app=$!
dust serve other.db --bind 127.0.0.1:4002 --join 127.0.0.1:4001 2>other.log & other=$!
timeout 30 sh -c 'until grep -qs "is complete" app.log && dust ready other.db; do sleep 0.1; done'
dust sql "CREATE TABLE orders(item PRIMARY KEY); INSERT INTO orders VALUES('a'), ('b')" app.db
dust sql "DELETE FROM orders" app.db
{undo}{show}dust sql "DELETE FROM orders WHERE item = 'a'; INSERT INTO orders VALUES('c')" app.db
dust archive app.db --to "$URL" --once
{rows}{show}{whole}{show}kill $app $other; wait $app $other
""", Path(box.dir))
    assert ["".join(sorted(line.split(","))) for line in re.findall(r"^has (\S+)", output, re.M)] == ["ab", "abc", "ab"]


def check_steps(box, steps, least_outputs):
    assert sum(expected != "" for _, expected in steps) >= least_outputs

    script = "".join(f"{commands}echo '{END_OF_STEP.strip()}'\n" for commands, _ in steps)
    outputs = paste(script, Path(box.dir)).split(END_OF_STEP)[:-1]

    assert len(outputs) == len(steps)
    for (commands, expected), output in zip(steps, outputs):
        assert matches(expected, output), f"{commands}printed:\n{output}but the page shows:\n{expected}"


def test_getting_started_prints_what_the_page_shows(box):
    check_steps(box, steps_of(GETTING_STARTED), 4)


def test_getting_started_ends_on_three_machines(box):
    """Its application runs by the line of setup.md, to which it leads. Each machine is a directory and an address."""
    (application, _), = steps_of(GETTING_STARTED, "An application")
    setup = ROOT / "docs" / "setup.md"
    key = re.search(r"`(dust key .*?)`", section(setup.read_text(), "Without systemd"))[1]
    (start, _), = steps_of(setup, "Without systemd")
    start = re.sub(r"-- gitea .*\n", "-- /usr/bin/python3 app.py data >app.log 2>&1 &\n", start)
    start = re.sub(r"0\.0\.0\.0|\$\(hostname\)", "$IP", start.replace("/srv/app/data", "data"))
    start = "mkdir data\n" + re.sub(r"\bm(\d):", r"127.0.0.\1:", start)
    read = "timeout 60 sh -c 'until test -f data/run-1.txt; do sleep 0.2; done'\ncat data/run-1.txt\n"

    script = f'export PATH="$PWD/build:$PATH"\ncd "$TMPDIR"\nmkdir 1 2 3\ncd 1\n{application}{key} >/dev/null\n'
    script += "cp -p cluster.key app.py ../2\ncp -p cluster.key app.py ../3\n"
    for commands in (start, read):
        script += "".join(f"cd ../{machine}\nIP=127.0.0.{machine}\n{commands}" for machine in (1, 2, 3))
    check_steps(box, [[script, "written by run 1\n" * 3], ["kill $(jobs -p); wait\n", ""]], 1)


def test_the_extension_prints_what_the_page_shows(box):
    check_steps(box, steps_of(EXTENSION), 7)


def test_the_readme_undoes_a_mistake(box):
    """By the script that it links to."""
    assert (CHANGES, "try-it") in links(README)
    check_steps(box, steps_of(CHANGES, "Try it"), 1)


def test_the_readme_has_no_example_without_a_test():
    found = list(blocks(README.read_text()))
    assert [(block.heading, block.language) for block in found] == [
        ("dust", "sh"), *[("As a SQLite extension", "sh")] * 3, ("For an unchanged application", "sh")]
    assert re.findall(r"(?m)^\S+", found[0].text) == ["./tools/demo", "./tools/install", "./tools/check"]

    # tests/packages/test_setup_systemd.py runs the lines of this page, which names the other flags below them.
    setup = (ROOT / "docs" / "setup.md").read_text()
    health = re.search(r" --files \S+ --health (\S+) \\\n +(--address .*)", found[-1].text)
    assert found[-1].text.replace(health[0], "") == next(blocks(setup)).text
    assert f"`{health[1]}`" in setup

    # test_operator_systemd.py runs the line of this one.
    assert health[2] in next(blocks((ROOT / "docs" / "production.md").read_text())).text


@pytest.mark.parametrize("page", [GETTING_STARTED, EXTENSION, CHANGES], ids=lambda page: page.name)
def test_every_loop_that_waits_has_a_time_limit(page):
    loops = [line for block in blocks(page.read_text()) for line in block.text.splitlines()
             if re.search(r"\b(?:until|while) .*; do\b", line)]
    assert loops and [line for line in loops if not re.search(r"\btimeout \d+ sh -c", line)] == []


def test_build_instructions_name_real_packages_and_options():
    """They need root and the network, so they are not run."""
    build = "".join(block.text for block in blocks((ROOT / "docs" / "install.md").read_text())
                    if block.heading == "Building by hand")
    packages = re.search(r"apt-get install (.*)", build.replace("\\\n", ""))[1].split()
    installed_by_tools = re.findall(r"[\w.+-]+", (ROOT / "tools/dev/lib.sh").read_text())
    assert len(packages) >= 10
    assert set(packages) <= set(installed_by_tools)
    options = re.findall(r"-D(\w+)=", build)
    assert options
    for option in options:
        assert f"option('{option}'" in (ROOT / "meson_options.txt").read_text()
