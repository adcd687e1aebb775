"""`dust completion`: each shell loads its script, and completes what is typed."""
import os
import pty
import re
import subprocess
from pathlib import Path

import pytest

from cluster import LIB, SLOW
from tool import run

# Where the build leaves the file that it installs.
INSTALLED = {"bash": "dust", "zsh": "_dust", "fish": "dust.fish"}
BUILT = Path(LIB).parent / "tools/dust"

# What is typed after `dust`, and what a tab makes of it. The folder has the files shop.db and uploads/picture.png.
LINES = {
    "reh": "rehearse",
    "help ver": "help verify",
    "completion z": "completion zsh",
    "log shop.db --fo": "log shop.db --follow",
    "status shop.db --fo": "status shop.db --fo",  # the flag of another subcommand
    "serve --role sp": "serve --role spare",
    "serve --bind sh": "serve --bind sh",  # an address is no path
    "status sh": "status shop.db",
    "serve --keyfile sh": "serve --keyfile shop.db",
    "run --data uploads/pi": "run --data uploads/picture.png",
    "run -- cat sh": "run -- cat shop.db",
    "run -- cat --keyf": "run -- cat --keyf",  # the program's flags are not dust's
}


@pytest.fixture
def folder(tmp_path):
    (tmp_path / "uploads").mkdir()
    (tmp_path / "uploads/picture.png").touch()
    (tmp_path / "shop.db").touch()
    return tmp_path


def start(argv, folder, **streams):
    env = {"PATH": os.environ["PATH"], "HOME": str(folder), "TERM": "dumb", "INPUTRC": "/dev/null"}
    return subprocess.run(argv, cwd=folder, env=env, start_new_session=True, text=True, timeout=60 * SLOW, check=True,
                          **streams)


def type_lines(argv, load, folder):
    """Types each line, a tab and Enter on a terminal. `dust` is a function that records its arguments."""
    keyboard, terminal = pty.openpty()
    try:
        (folder / "load").write_text(f'{load}\ndust() {{ echo "$*" >>lines; }}\nPS1=\n')
        os.write(keyboard, "".join([". ./load\n", *(f"dust {line}\t\n" for line in LINES), "exit\n"]).encode())
        start(argv, folder, stdin=terminal, stdout=terminal, stderr=terminal)
    finally:
        os.close(keyboard)
        os.close(terminal)
    return dict(zip(LINES, (folder / "lines").read_text().splitlines()))


def test_bash_completes(folder):
    (folder / "dust.bash").write_text(run("completion", "bash"))
    assert type_lines(["bash", "--norc", "-i"], ". ./dust.bash", folder) == LINES


@pytest.mark.parametrize("load", ["autoload compinit; compinit -u -D; . ./dust.zsh",
                                  "cp dust.zsh _dust; fpath+=($PWD); autoload compinit; compinit -u -D"],
                         ids=["sourced", "installed"])
def test_zsh_completes(folder, load):
    (folder / "dust.zsh").write_text(run("completion", "zsh"))
    assert type_lines(["zsh", "-f", "-i"], load, folder) == LINES


def test_fish_completes(folder):
    (folder / "dust.fish").write_text(run("completion", "fish"))
    script = "function dust; end; source dust.fish; for line in $argv; complete -C \"dust $line\"; echo .; end"
    done = start(["fish", "--no-config", "-c", script, *LINES], folder, capture_output=True)
    assert done.stderr == ""
    completed = {}
    for line, answer in zip(LINES, re.split(r"^\.\n", done.stdout, flags=re.MULTILINE)):
        word = line.split()[-1]
        offers = [offer.split("\t")[0] for offer in answer.splitlines()]
        matches = [offer for offer in offers if offer.startswith(word)]  # fish also lists loose matches
        completed[line] = line.removesuffix(word) + (" ".join(matches) or word)
    assert completed == LINES


@pytest.mark.parametrize("shell", INSTALLED)
def test_the_installed_script_is_the_printed_one(shell):
    assert (BUILT / INSTALLED[shell]).read_text() == run("completion", shell)


def test_an_unknown_shell_gets_the_names_of_the_known_ones():
    assert run("completion", "tcsh", code=2) == "dust: there is no completion for 'tcsh'. Choose bash, zsh or fish\n"
    assert "bash|zsh|fish" in run("completion", code=2)
