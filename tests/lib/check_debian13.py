"""The part "debian13" of the soak tier: runs tools/check on a copy of the tree in a fresh Debian 13 root."""
import os
import re
import shutil
import subprocess
from collections.abc import Sequence
from pathlib import Path

import fresh_root
from check_results import Result, say

# The arguments of each run of tools/check in the root, by the name of its log.
RUNS: dict[str, list[str]] = {"short": [], "suites": ["lint", "sim", "http", "archive"], "release": ["normal", "docs"]}
RUN_LIMIT = "2h"
TREE = "dust"  # the copy's folder in the root
INHERITED = ["DUST_CHECK_JOBS", "DUST_SCALE", "http_proxy", "https_proxy", "no_proxy", "HTTPS_PROXY", "NO_PROXY"]
LOCAL_AUTHORITIES = "usr/local/share/ca-certificates"


def copy_tree(tree: Path, copy: Path) -> None:
    """Copies the files that git does not ignore, committed or not, and the history. The copy needs nothing outside."""
    if not (tree / ".git").exists():
        shutil.copytree(tree, copy, symlinks=True, ignore=lambda folder, names: [
            name for name in names if Path(folder) == tree and (name.startswith("build") or name == "dist")])
        return
    # A worktree's .git is only a pointer, and --no-local also brings the objects that a repository borrows.
    fresh_root.run("git", "clone", "--quiet", "--no-local", "--no-checkout", tree, copy)
    listed = fresh_root.run("git", "-C", tree, "ls-files", "-z", "--cached", "--others", "--exclude-standard")
    for name in set(listed.split("\0")):
        if (tree / name).is_file() or (tree / name).is_symlink():
            (copy / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy2(tree / name, copy / name, follow_symlinks=False)
    fresh_root.run("git", "-C", copy, "add", "--all", "--force")


def inside(root: Path, *argv: str) -> list[str]:
    variables = {name: os.environ[name] for name in INHERITED if name in os.environ}
    return fresh_root.command(root, argv, online=True, variables={"LANG": "C.UTF-8", **variables})


def add_micromamba(root: Path) -> str:
    """Lets the root install the S3 servers from conda-forge if the host can. Returns what the installers printed."""
    output = ""
    program: str | Path | None = shutil.which("micromamba")
    if not program:
        installer = shutil.which("mamba") or shutil.which("conda")
        if not installer:
            return output
        # Unlike these two, micromamba is one file that runs anywhere.
        prefix = root / "opt/micromamba"
        output += fresh_root.run(installer, "create", "--yes", "--quiet", "--prefix", prefix, "--override-channels",
                                 "--channel", "conda-forge", "micromamba")
        program = prefix / "bin/micromamba"
    shutil.copy(program, root / "usr/local/bin/micromamba")
    if Path("/", LOCAL_AUTHORITIES).is_dir():  # a proxy may need them
        shutil.copytree(Path("/", LOCAL_AUTHORITIES), root / LOCAL_AUTHORITIES, dirs_exist_ok=True)
    return output + fresh_root.run(*inside(root, "sh", "-ec", "apt-get update; apt-get install -y ca-certificates"))


def follow(argv: Sequence[str], log: Path, result: Result) -> None:
    """Runs a tools/check, prints and logs its output as it comes, and adds its last lines to the result."""
    counts = None
    with log.open("w", buffering=1) as file, subprocess.Popen(
            argv, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
            errors="replace") as check:
        assert check.stdout is not None
        try:
            for line in check.stdout:
                file.write(line)
                counts = re.fullmatch(r"(?P<passed>\d+) passed, (?P<failed>\d+) failed, (?P<skipped>\d+) skipped\n",
                                      line)
                if line.startswith("FAILED: "):
                    result.failures.append(line.removeprefix("FAILED: ").rstrip())
                elif line.startswith("SKIPPED: "):
                    result.skips.append(line.removeprefix("SKIPPED: ").rstrip())
                elif line.startswith("UNSTABLE: "):
                    result.unstable += "; " * bool(result.unstable) + line.removeprefix("UNSTABLE: ").rstrip()
                elif not counts:  # the outer tools/check prints the only sum
                    print("    " + line, end="", flush=True)
        except BaseException:
            check.kill()
            raise
    if not counts:
        result.failures.append(f"{log.stem}: tools/check ended with status {check.returncode} "
                               "before it printed its counts")
        return
    result.passed += int(counts["passed"])
    if check.returncode != 0 and int(counts["failed"]) == 0:
        result.failures.append(f"{log.stem}: tools/check ended with status {check.returncode}")


def move_logs(copy: Path, folder: Path) -> None:
    """Takes the logs out of the copy's build folders, before the next run replaces them."""
    for path in [*copy.glob("build*/*.log"), *copy.glob("build*/check/*"), *copy.glob("build*/meson-logs/check*")]:
        if path.is_file():
            kept = folder / path.relative_to(copy)
            kept.parent.mkdir(parents=True, exist_ok=True)
            shutil.move(path, kept)


def _check_in(root: Path, tree: Path, logs: Path, result: Result) -> None:
    say(f"debian13: making a root in {root.relative_to(tree)}/")
    copy_tree(tree, root.parent / TREE)  # first, so that later edits of the tree are not tested
    fresh_root.run("bash", "-c", '. "$0"; dust_install debootstrap', tree / "tools/dev/lib.sh")
    (logs / "root.log").write_text(fresh_root.bootstrap("trixie", root) + add_micromamba(root), errors="replace")
    (root.parent / TREE).rename(root / TREE)
    for name, args in RUNS.items():
        say("debian13: tools/check " + " ".join(args))
        try:
            follow(inside(root, "timeout", RUN_LIMIT, f"/{TREE}/tools/check", *args), logs / f"{name}.log", result)
        finally:
            move_logs(root / TREE, logs / name)


def run(tree: Path) -> Result:
    result = Result("", "debian13")
    folder, logs = tree / "build/debian13", tree / "build/check/debian13"
    shutil.rmtree(logs, ignore_errors=True)
    logs.mkdir(parents=True)
    try:
        fresh_root.remove(folder)  # a run that was killed leaves its root
        folder.mkdir(mode=0o700)  # keeps other users from the root's setuid programs
        try:
            _check_in(folder / "root", tree, logs, result)
        finally:
            fresh_root.remove(folder)
    except (fresh_root.RootError, OSError) as error:
        (logs / "error.log").write_text(f"{error}\n", errors="replace")
        say(f"debian13: {error}")
        result.failures.append(f"root: cannot make or delete it ({logs.relative_to(tree)}/error.log)")
    say(f"debian13: the logs are in {logs.relative_to(tree)}/")
    return result
