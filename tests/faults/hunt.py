#!/usr/bin/python3
"""Do the tests find faults? Builds dust with each deliberate bug of vfs/util/bug.h, and runs a test, seed after seed.

    hunt.py [--limit SECONDS] [--seconds S] [--jobs N] [--members 3|5] [--supervise] [--simulate] [--keep DIR] [BUG ...]

A bug counts as found only by a violation, on a seed that passes without the bug. Prints a table, and exits with 0 if
all were found within the limit. --jobs: so many runs at a time. --keep DIR: the harness's histories stay there.
"""
import argparse
import os
import re
import subprocess
import sys
import time
from collections.abc import Callable
from concurrent import futures
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parents[2]
BUGS = [name.lower() for name in re.findall(r"#define BUG_(\w+) ", (ROOT / "vfs/util/bug.h").read_text())]
SIMULATED_SEEDS = 100  # in one run
PYTHON = [sys.executable, "-B"]


class Finder(NamedTuple):
    """A test that can show a bug. `violation` matches the lines of its output that report a broken promise, and none
    that reports a stall or a crash."""
    targets: list[str]
    command: Callable  # of the build's folder, the seed and the arguments
    violation: str


def harness_command(build, seed, args):
    keep = ["--keep", f"{args.keep}/{args.bug}-{build.name}-{seed}"] if args.keep else []
    return [*PYTHON, ROOT / "tests/faults/faults.py", "--quiet", "--seed", seed, "--seconds", args.seconds,
            "--members", args.members, *["--supervise"] * args.supervise, *keep]


def simulation(*flags):
    def command(build, seed, args):
        return [build / "tests/node_sim", "--seeds", (seed - 1) * SIMULATED_SEEDS + 1, SIMULATED_SEEDS, "--members",
                args.members, "--stop-after", 1, *flags]
    return Finder(["tests/node_sim"], command, r"^seed \d+: .*(?=(\n.*)*\n\d+ seeds, .*: [1-9]\d* break a promise)")


HARNESS = Finder(["product", "tests/faults_proxy", "tests/libfaults_preload.so"], harness_command,
                 r"^VIOLATION (?!the run did not come to its end|waiting:|client:).*")
FILES = Finder(["product"], lambda _, seed, args: [*PYTHON, ROOT / "tests/run/sync_sequences.py", "--seed", seed,
                                                   "--seconds", 0], r"^VIOLATION .*")
FINDERS = {
    **dict.fromkeys(["ack", "parent", "read", "sync", "resend", "row", "upgrade", "uncovered", "answer"], HARNESS),
    **dict.fromkeys(["barrier", "closes", "drain", "omit", "grown", "mapped"], FILES),
    **dict.fromkeys(["expiry", "successor", "unshown"], simulation()),
    "fence": simulation("--locks"),
    "pass": Finder(["product"], lambda *_: [*PYTHON, "-m", "pytest", "-qx", ROOT / "tests/run/test_fail_closed.py"],
                   r"^E +(AssertionError|assert ).*"),
    "guard": Finder(["product"], lambda _, seed, args: [*PYTHON, ROOT / "tests/archive/worst_days.py", seed, seed],
                    r"^AssertionError: .*(is served, but|was never written|was let in).*"),
    "early": Finder(["product", "tests/libfaults_preload.so"],
                    lambda _, seed, args: [*PYTHON, ROOT / "tests/cluster/held_back_model.py", "--first", seed * 10000],
                    r"^VIOLATION .*"),
    "overtaken": Finder(["tests/test_submit"], lambda build, *_: [build / "tests/test_submit"],
                        r"^\[  FAILED  \] test_\w+"),
}


def build(bug, finder):
    """All bugs share one folder. With ccache, only the files that name the bug are compiled again."""
    path = ROOT / ("build-bug-none" if bug == "none" else "build-bug")
    script = '. tools/dev/lib.sh; dust_configure "$1" -Dbench=false -Ddebug=false -Doptimization=1 -Dbug="$2" && ' \
             'dust_compile "$1" "${@:3}"'
    subprocess.run(["bash", "-c", script, "bash", path, bug, *finder.targets], cwd=ROOT, check=True,
                   stdout=subprocess.DEVNULL)
    return path


def run(finder, path, seed, args):
    """Returns whether the run has passed, and its first violation or None."""
    done = subprocess.run(list(map(str, finder.command(path, seed, args))), stdin=subprocess.DEVNULL, text=True,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, errors="replace",
                          env=dict(os.environ, DUST_LIB=str(path / "libdust.so")))
    found = re.search(finder.violation, done.stdout, re.M) if done.returncode != 0 else None
    return done.returncode == 0, found and found[0]


def hunt(finder, faulty, correct, args):
    """Returns the seed and the violation that show the bug, or None. Reports the runs that prove nothing."""
    end, first = time.monotonic() + args.limit, args.seed
    with futures.ThreadPoolExecutor(args.jobs) as pool:
        while True:
            seeds = range(first, first := first + args.jobs)
            outcomes = list(pool.map(lambda seed: run(finder, faulty, seed, args), seeds))
            for seed, (has_passed, violation) in zip(seeds, outcomes):
                if violation and run(finder, correct, seed, args)[0]:
                    return seed, violation
                if not has_passed:
                    why = "fails without the bug too" if violation else "has failed without a violation"
                    print(f"{args.bug}: seed {seed} {why}", file=sys.stderr, flush=True)
            if time.monotonic() >= end:
                return None


def main():
    p = argparse.ArgumentParser(description=__doc__.split("\n")[0])
    p.add_argument("bugs", nargs="*", metavar="BUG", help=" ".join(BUGS))
    p.add_argument("--limit", type=float, default=900)
    p.add_argument("--seconds", type=float, default=40)
    p.add_argument("--jobs", type=int, default=2)
    p.add_argument("--members", type=int, default=3)
    p.add_argument("--seed", type=int, default=1)
    p.add_argument("--supervise", action="store_true", help="as for faults.py")
    p.add_argument("--simulate", action="store_true", help="run the simulation in place of faults.py")
    p.add_argument("--keep", default=None)
    args = p.parse_args()
    if unknown := set(args.bugs) - set(BUGS):
        p.error(f"vfs/util/bug.h lists no bug named {min(unknown)}")
    n_missed = 0
    print("| Bug | Seed | Violation | The same seed without the bug |\n|---|--:|---|---|")
    for args.bug in args.bugs or BUGS:
        finder = simulation() if args.simulate and FINDERS[args.bug] is HARNESS else FINDERS[args.bug]
        found = hunt(finder, build(args.bug, finder), build("none", finder), args)
        n_missed += found is None
        row = f"{found[0]} | {found[1][:200]} | passes" if found else "| NOT FOUND |"
        print(f"| {args.bug} | {row} |", flush=True)
    return 1 if n_missed else 0


if __name__ == "__main__":
    sys.exit(main())
