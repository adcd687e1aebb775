"""A copy of the tree in a fresh Debian 13 root, for tests/packages/test_debian13.py."""
import os
import shutil
from pathlib import Path

import fresh_root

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


def move_logs(copy: Path, folder: Path) -> None:
    """Takes the logs out of the copy's build folders, before the next run replaces them."""
    for path in [*copy.glob("build*/*.log"), *copy.glob("build*/check/*"), *copy.glob("build*/meson-logs/check*")]:
        if path.is_file():
            kept = folder / path.relative_to(copy)
            kept.parent.mkdir(parents=True, exist_ok=True)
            shutil.move(path, kept)


def make_root(root: Path, tree: Path) -> str:
    """Returns what the installers printed."""
    copy_tree(tree, root.parent / TREE)  # first, so that later edits of the tree are not tested
    output = fresh_root.bootstrap("trixie", root) + add_micromamba(root)
    (root.parent / TREE).rename(root / TREE)
    return output
