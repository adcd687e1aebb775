"""The parts of "tools/check soak debian13" that need no Debian root: the copy, the logs and the removal."""
import os
import shutil
import sys
from pathlib import Path

import pytest

import debian13
import fresh_root
from fresh_root import run

LIB = Path(fresh_root.__file__).parent


def git(folder: Path, *args: str | Path) -> str:
    return run("git", "-C", folder, "-c", "user.name=Test", "-c", "user.email=test@example.com", *args)


def write(folder: Path, files: dict[str, str]) -> None:
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)


def files_in(folder: Path) -> dict[str, str]:
    return {str(path.relative_to(folder)): path.read_text() for path in folder.rglob("*")
            if path.is_file() and ".git" not in path.parts}


@pytest.mark.parametrize("worktree", [None, "-bother", "--detach"])
def test_the_copy_has_the_present_files_and_its_own_history(tmp_path: Path, worktree: str | None) -> None:
    tree = repository = tmp_path / "source/repository"
    write(tree, {".gitignore": "build/\n", "changed": "old", "deleted": ""})
    git(tree, "init")
    git(tree, "add", ".")
    git(tree, "commit", "-m", "first")
    if worktree:
        tree = tmp_path / "source/worktree"
        git(repository, "worktree", "add", worktree, tree)
    git(tree, "commit", "--allow-empty", "-m", "second")
    write(tree, {"changed": "new", "tools/added": "script", "build/ignored": ""})
    (tree / "tools/added").chmod(0o755)
    (tree / "deleted").unlink()

    copy = tmp_path / "copy"
    debian13.copy_tree(tree, copy)
    shutil.rmtree(tmp_path / "source")

    assert files_in(copy) == {".gitignore": "build/\n", "changed": "new", "tools/added": "script"}
    assert git(copy, "ls-files").split() == sorted(files_in(copy))
    assert os.access(copy / "tools/added", os.X_OK)
    assert git(copy, "log", "--format=%s") == "second\nfirst\n"
    assert git(copy, "show", "HEAD~:changed") == "old"


def test_a_tree_without_git_is_copied_without_its_builds(tmp_path: Path) -> None:
    write(tmp_path / "tree", {"tools/build.sh": "kept", "build-asan/a.o": "", "dist/a.deb": ""})
    debian13.copy_tree(tmp_path / "tree", tmp_path / "copy")
    assert files_in(tmp_path / "copy") == {"tools/build.sh": "kept"}


def test_logs_are_kept_and_programs_are_not(tmp_path: Path) -> None:
    logs = {"build/apt.log": "a", "build/check/http-data.log": "b", "build-asan/check/unit-log.san.7": "c"}
    write(tmp_path / "copy", {**logs, "build/libdust.so": "", "build/check/tmp/box/app.db": ""})
    debian13.move_logs(tmp_path / "copy", tmp_path / "logs")
    assert files_in(tmp_path / "logs") == logs


def test_a_root_is_not_deleted_while_a_folder_is_mounted_in_it(tmp_path: Path) -> None:
    if reason := fresh_root.obstacle():
        pytest.skip(reason)
    write(tmp_path, {"outside/file": "kept", "the roots/mnt/hidden": ""})
    folder = tmp_path / "the roots"
    remove = "import fresh_root, pathlib, sys; fresh_root.remove(pathlib.Path(sys.argv[1]))"
    with pytest.raises(fresh_root.RootError, match="the roots/mnt is a mount point"):
        run(*fresh_root.ISOLATED, "sh", "-ec", 'mount --bind "$0" "$1/mnt"; "$2" -B -c "$3" "$1"',
            tmp_path / "outside", folder, sys.executable, remove, PYTHONPATH=str(LIB))
    fresh_root.remove(folder)
    assert files_in(tmp_path) == {"outside/file": "kept"}
