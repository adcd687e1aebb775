"""Checks calls against the order of the folders, from the symbols in the static libraries' object files.

This finds what the include check cannot: a function or variable of a higher folder that is declared in a lower header,
or in the caller itself. Calls through function pointers are the permitted way up, and leave no symbol.
"""
import json
import re
from pathlib import Path

from folders import Folders
from outcome import Outcome
from tree import Tree

UNDEFINED = ("U", "w", "v")  # symbol types of nm


def _objects(tree: Tree, folders: Folders, build: Path) -> dict[str, str]:
    """The source of each object file. The build's own list is used, because a folder may hold stale objects."""
    objects = {}
    for command in json.loads((build / "compile_commands.json").read_text()):
        source = tree.relative(build / command["file"])
        if ".a.p/" in command["output"] and folders.governs(source):
            objects[command["output"]] = source
    return objects


def _line_of(tree: Tree, source: str, symbol: str) -> int:
    """The first line that names the symbol; 1 if it is used only through a macro or an inline function."""
    lines = (tree.root / source).read_text(errors="replace").split("\n")
    return next((number for number, line in enumerate(lines, 1) if re.search(rf"\b{re.escape(symbol)}\b", line)), 1)


def check(tree: Tree, folders: Folders, build: Path) -> Outcome:
    """Brings the object files up to date first, so that the findings are about the present sources."""
    if not (build / "build.ninja").is_file():
        return Outcome("calls", skipped=f"there is no build in {tree.relative(build)}/")
    status, output = tree.run("ninja", "-C", str(build), "build.ninja")
    if status != 0:
        return Outcome("calls", [f"cannot configure the build:\n{output[-3000:]}"])
    objects = _objects(tree, folders, build)
    if not objects:
        return Outcome("calls", [f"{tree.relative(build)}/ has no static library with sources of the listed folders"])
    status, output = tree.run("ninja", "-C", str(build), *objects)
    if status == 0:
        status, output = tree.run("nm", "--portability", "--print-file-name", "--extern-only",
                                  *(str(build / name) for name in objects))
    if status != 0:
        return Outcome("calls", [f"cannot build or read the object files:\n{output[-3000:]}"])

    sources = {str(build / name): source for name, source in objects.items()}
    defined_in = {}
    uses = []
    for name, symbol, kind in re.findall(r"^(.+): (\S+) (\w)(?: |$)", output, re.M):
        if kind in UNDEFINED:
            uses.append((sources[name], symbol))
        else:
            defined_in[symbol] = sources[name]
    return Outcome("calls", [
        f"{source}:{_line_of(tree, source, symbol)}: uses {symbol} of {defined_in[symbol]}, "
        f"but {folders.explain(source, defined_in[symbol])}"
        for source, symbol in sorted(uses)
        if symbol in defined_in and folders.points_upward(source, defined_in[symbol])])
