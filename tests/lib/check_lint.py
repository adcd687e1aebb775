"""Runs tools/dev/lint for tools/check, and reads its result."""
import os
import re
import subprocess
import sys
import time
from pathlib import Path

import check_skips
from check_builds import in_background
from check_results import Result


def run(root: Path, args: list[str], is_background: bool = False) -> Result:
    """Prints the findings as they come. Each step of the lint counts as one test."""
    result = Result("", "lint")
    begun = time.monotonic()
    command = [sys.executable, "-B", str(root / "tools/dev/lint"), *args]
    lint = subprocess.Popen(in_background(command) if is_background else command, stdin=subprocess.DEVNULL,
                            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace")
    assert lint.stdout is not None
    for line in lint.stdout:
        if step := re.match(r"SKIPPED ([a-z0-9-]+): (.*)", line):
            check_skips.judge(result, [check_skips.Skip(*step.groups())])
        elif step := re.match(r"FAILED ([a-z0-9-]+)(:|$)", line):
            result.failures.append(step[1])
        elif re.match(r"PASSED [a-z0-9-]+(:|$)", line):
            result.passed += 1
        if not re.fullmatch(r"\d+ passed, \d+ failed, \d+ skipped\n", line):  # tools/check prints the only sum
            print("    " + line, end="", flush=True)
    _, status, usage = os.wait4(lint.pid, 0)
    lint.returncode = os.waitstatus_to_exitcode(status)
    result.wall_seconds, result.processor_seconds = time.monotonic() - begun, usage.ru_utime + usage.ru_stime
    if lint.returncode != 0 and not result.failures:
        result.failures.append(f"tools/dev/lint exited with status {lint.returncode}")
    return result
