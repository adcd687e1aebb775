"""DUST_SLOW scales every deadline of the tests. The harness's waits apply it, and Python's own must be told."""
import ast
from pathlib import Path

import pytest

TESTS = Path(__file__).resolve().parents[1]
DEADLINE_MIN = 5  # seconds. A shorter wait is a poll, or shows that something does not happen.
# The waits that take their timeout as the only argument or by its name, and those that take it by its name only.
METHODS = {"wait", "join", "result", "exception", "settimeout", "communicate"}
FUNCTIONS = ("subprocess.", "socket.", "http.client.", "urllib.request.", "threading.")
# These do not use the harness. They are programs that the tests start, or they set the machine up.
WITHOUT_HARNESS = {"faults/client.py", "lib/fresh_root.py", "lib/worker.py", "nth/runner.py"}


def unscaled_deadlines(source):
    for call in ast.walk(ast.parse(source)):
        if not isinstance(call, ast.Call):
            continue
        timeouts = [keyword.value for keyword in call.keywords if keyword.arg == "timeout"]
        if isinstance(call.func, ast.Attribute) and call.func.attr in METHODS:
            timeouts += call.args[:1]
        elif not ast.unparse(call.func).startswith(FUNCTIONS):
            continue
        for timeout in timeouts:
            is_number = isinstance(timeout, ast.Constant) and isinstance(timeout.value, (int, float))
            if is_number and timeout.value >= DEADLINE_MIN:
                yield timeout


@pytest.mark.parametrize("source, found", [
    ("p.wait(60)", 1), ("subprocess.run(argv, timeout=5)", 1), ("future.result(timeout=90.0)", 1),
    ("p.wait(60 * SLOW)", 0), ("stop.wait(0.05)", 0), ("wait_until('up', is_up, timeout=60)", 0),
    ("' '.join('ab')", 0)])
def test_what_counts_as_unscaled(source, found):
    assert len(list(unscaled_deadlines(source))) == found


def test_every_deadline_is_scaled():
    files = [path for path in TESTS.glob("*/*.py") if str(path.relative_to(TESTS)) not in WITHOUT_HARNESS]
    assert [f"{path.relative_to(TESTS)}:{timeout.lineno}: write {timeout.value} * SLOW"
            for path in files for timeout in unscaled_deadlines(path.read_text())] == []
