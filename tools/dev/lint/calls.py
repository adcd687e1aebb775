"""Checks calls against the order of the folders, from the symbols in the object files.

This finds what the include check cannot: a function or variable of a higher folder that is declared in a lower header,
or in the caller itself. Calls through function pointers are the permitted way up, and leave no symbol.
A call of the C library is not one of the preloaded library that stands in for that function.
"""
import ctypes
import json
import os
import re
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path

from folders import Folders
from outcome import Outcome
from tree import Tree

UNDEFINED = ("U", "w", "v")  # symbol types of nm
TOOLS_CYCLE_MAX = 8  # files in tools/ that may call each other in a cycle

Calls = dict[str, dict[str, str]]  # for each source, the source of each symbol that it uses


def _is_in_static_library(name: str) -> bool:
    return ".a.p/" in name


def _objects(tree: Tree, folders: Folders, build: Path) -> dict[str, str]:
    """The source of one object file for each source. The build's own list is used: a folder may hold stale objects."""
    objects: dict[str, str] = {}
    for command in json.loads((build / "compile_commands.json").read_text()):
        source, name = tree.relative(build / command["file"]), command["output"]
        if folders.governs(source) and not name.startswith("tests/"):
            if source not in objects or _is_in_static_library(name):
                objects[source] = name
    return {name: source for source, name in objects.items()}


def _calls(folders: Folders, objects: dict[str, str], symbols: list[tuple[str, str, str]]) -> Calls:
    """`symbols` are (object file, symbol, type). Two programs or modules may each define the same name."""
    defined_in = defaultdict(list)
    c_library = ctypes.CDLL("libc.so.6")
    for name, symbol, kind in symbols:
        if kind not in UNDEFINED and not hasattr(c_library, symbol):
            defined_in[symbol].append(name)
    calls: Calls = {source: {} for source in objects.values()}
    for name, symbol, kind in symbols:
        if kind not in UNDEFINED:
            continue
        user = objects[name]
        own = [objects[other] for other in defined_in[symbol] if os.path.dirname(other) == os.path.dirname(name)]
        linked = sorted((objects[other] for other in defined_in[symbol] if _is_in_static_library(other)),
                        key=lambda source: folders.points_upward(user, source))
        if own or linked:
            calls[user][symbol] = (own or linked)[0]
    return calls


def _line_of(tree: Tree, source: str, symbol: str) -> int:
    """The first line that names the symbol; 1 if it is used only through a macro or an inline function."""
    lines = (tree.root / source).read_text(errors="replace").split("\n")
    return next((number for number, line in enumerate(lines, 1) if re.search(rf"\b{re.escape(symbol)}\b", line)), 1)


def _upward_calls(tree: Tree, folders: Folders, calls: Calls) -> Iterator[str]:
    for source in sorted(calls):
        for symbol, used in sorted(calls[source].items()):
            if folders.points_upward(source, used):
                yield (f"{source}:{_line_of(tree, source, symbol)}: uses {symbol} of {used}, "
                       f"but {folders.explain(source, used)}")


def _reached_from(calls: Calls, source: str) -> set[str]:
    reached, todo = set(), [source]
    while todo:
        for used in calls[todo.pop()].values():
            if used not in reached:
                reached.add(used)
                todo.append(used)
    return reached


def _large_cycles(calls: Calls) -> Iterator[str]:
    reached = {source: _reached_from(calls, source) for source in calls if source.startswith("tools/")}
    cycles = {tuple(sorted(other for other in reached[source] if source in reached.get(other, ())))
              for source in reached}
    for cycle in sorted(cycles):
        if len(cycle) > TOOLS_CYCLE_MAX:
            yield (f"{cycle[0]}:1: {len(cycle)} files call each other in a cycle, and at most {TOOLS_CYCLE_MAX} may. "
                   f"Move what they share to a file of its own: {' '.join(cycle)}")


def check(tree: Tree, folders: Folders, build: Path) -> Outcome:
    """Brings the object files up to date first, so that the findings are about the present sources."""
    if not (build / "build.ninja").is_file():
        return Outcome("calls", skipped=f"there is no build in {tree.relative(build)}/")
    status, output = tree.run("ninja", "-C", str(build), "build.ninja")
    if status != 0:
        return Outcome("calls", [f"cannot configure the build:\n{output[-3000:]}"])
    objects = _objects(tree, folders, build)
    if not objects:
        return Outcome("calls", [f"{tree.relative(build)}/ has no sources of the listed folders"])
    status, output = tree.run("ninja", "-C", str(build), *objects)
    if status == 0:
        status, output = tree.run("nm", "--portability", "--print-file-name", "--extern-only",
                                  *(str(build / name) for name in objects))
    if status != 0:
        return Outcome("calls", [f"cannot build or read the object files:\n{output[-3000:]}"])
    symbols = re.findall(rf"^{re.escape(str(build))}/(.+): (\S+) (\w)(?: |$)", output, re.M)
    calls = _calls(folders, objects, symbols)
    return Outcome("calls", [*_upward_calls(tree, folders, calls), *_large_cycles(calls)])
