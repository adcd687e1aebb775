"""Runs tools/dev/lint for tools/check, and reads its result."""
import os
import re
import subprocess
import sys

from check_skips import Skip


def run(root: str, files: list[str]) -> tuple[dict[str, int], list[str], list[Skip]]:
    """Prints the findings as they come. Returns how many steps passed and failed, the failed, and the skipped."""
    counts = {"passed": 0, "failed": 0}
    failed, skipped = [], []
    command = [sys.executable, "-B", os.path.join(root, "tools", "dev", "lint"), *files]
    with subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                          text=True, errors="replace") as lint:
        assert lint.stdout is not None
        for line in lint.stdout:
            if step := re.match(r"SKIPPED ([a-z0-9-]+): (.*)", line):
                skipped.append(Skip(*step.groups()))
            elif step := re.match(r"(PASSED|FAILED) ([a-z0-9-]+)(:|$)", line):
                counts[step.group(1).lower()] += 1
                if step.group(1) == "FAILED":
                    failed.append(step.group(2))
            if not re.fullmatch(r"\d+ passed, \d+ failed, \d+ skipped\n", line):  # tools/check prints the only sum
                print("    " + line, end="", flush=True)
    if lint.returncode != 0 and not failed:
        counts["failed"] += 1
        failed.append(f"tools/dev/lint exited with status {lint.returncode}")
    return counts, failed, skipped
