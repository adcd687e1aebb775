"""Keeps the seeds that have failed in the soak tier, so that the full tier runs them from then on."""
import re
from collections import defaultdict
from collections.abc import Sequence
from pathlib import Path

from check_results import Result
from check_tiers import read_list

FOR_TESTS = "failed_seeds.txt"  # each line has a value of DUST_SEED and a test
FOR_SIMULATIONS = "sim/failed_seeds.txt"  # each line has a command; tests/meson.build reads it
COMMANDS_MAX = 5  # of one simulation. A plain defect makes thousands of seeds fail.


def failed_before(tests: Path) -> dict[int, list[str]]:
    by_seed = defaultdict(list)
    for line in read_list(tests / FOR_TESTS):
        seed, test = line.split(maxsplit=1)
        by_seed[int(seed)].append(test)
    return by_seed


def keep_failed(tests: Path, results: Sequence[Result], seed: int) -> list[str]:
    """Adds lines to the two files, and returns a sentence for each."""
    wanted = []
    for result in results:
        if result.failures and result.is_seeded:
            wanted.append((FOR_TESTS, f"{seed} {result.test}"))
        if result.failures and result.suite == "sim":
            commands = re.findall(r"^ +again: (.*?)(?: --verbose)?$", result.output, re.M)
            wanted += [(FOR_SIMULATIONS, command) for command in commands[:COMMANDS_MAX]]
    added = []
    for name, line in wanted:
        if line not in read_list(tests / name):
            with (tests / name).open("a") as file:
                file.write(line + "\n")
            added.append(f"added to tests/{name}: {line}")
    return added
