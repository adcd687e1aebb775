"""The files of a source tree, and the language of each. Works with or without git."""
import fnmatch
import os
import re
import subprocess
from pathlib import Path

SUFFIXES = {".c": "c", ".h": "c", ".py": "python", ".sh": "shell", ".bash": "shell"}
SHEBANGS = {"python": re.compile(rb"#!.*\bpython[0-9.]*(\s|$)"), "shell": re.compile(rb"#!.*\b(ba|da|k)?sh(\s|$)")}


class Tree:
    """All paths are relative to `root`, with forward slashes."""

    def __init__(self, root: Path) -> None:
        self.root = root.resolve()
        # An unpacked tarball may lie inside an unrelated repository, whose answers would be wrong.
        top = self.git("rev-parse", "--show-toplevel")
        self.has_git = top is not None and Path(top.rstrip("\n")).resolve() == self.root

    def run(self, *argv: str) -> tuple[int, str]:
        """Run a program in the root. Returns its exit status and all its output; 127 if it is not installed."""
        try:
            done = subprocess.run(argv, cwd=self.root, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                                  stderr=subprocess.STDOUT, text=True, errors="replace")
        except FileNotFoundError:
            return 127, f"{argv[0]} is not installed; tools/check installs it with apt"
        return done.returncode, done.stdout

    def git(self, *args: str) -> str | None:
        """The standard output of a git command, or None if the command fails."""
        try:
            done = subprocess.run(["git", *args], cwd=self.root, stdin=subprocess.DEVNULL, capture_output=True,
                                  text=True, errors="surrogateescape")
        except FileNotFoundError:
            return None
        return done.stdout if done.returncode == 0 else None

    def files(self) -> list[str]:
        """Every file that is tracked, or untracked and not ignored."""
        listed = self.git("ls-files", "-z", "--cached", "--others", "--exclude-standard") if self.has_git else None
        paths = self._walk() if listed is None else listed.split("\0")
        return sorted({path for path in paths if (self.root / path).is_file()})

    def _walk(self) -> list[str]:
        """The files on disk, less those whose name, or whose folder's name, matches a line of the top .gitignore."""
        ignore = self.root / ".gitignore"
        folder_patterns = [".git"]
        file_patterns = []
        for pattern in ignore.read_text().split() if ignore.is_file() else []:
            folder_patterns.append(pattern.rstrip("/"))
            if not pattern.endswith("/"):
                file_patterns.append(pattern)
        paths = []
        for folder, folders, names in os.walk(self.root):
            folders[:] = [name for name in folders if not any(fnmatch.fnmatch(name, p) for p in folder_patterns)]
            paths += [os.path.relpath(os.path.join(folder, name), self.root) for name in names
                      if not any(fnmatch.fnmatch(name, p) for p in file_patterns)]
        return paths

    def relative(self, path: str | Path) -> str:
        """The usual spelling of a path that is absolute or relative to the root. Starts with .. if it is outside."""
        return os.path.relpath(self.root / path, self.root)

    def language(self, path: str) -> str | None:
        """The language, by suffix or else by the first line. None for a file that no linter reads."""
        suffix = os.path.splitext(path)[1]
        if suffix == ".js":  # Debian's ESLint parses nothing newer than ES2019, so a folder has to opt in
            return "javascript" if (self.root / path).with_name(".eslintrc.json").is_file() else None
        if suffix in SUFFIXES:
            return SUFFIXES[suffix]
        with open(self.root / path, "rb") as file:
            first = file.readline(200)
        return next((language for language, shebang in SHEBANGS.items() if shebang.match(first)), None)
