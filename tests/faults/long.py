#!/usr/bin/python3
"""Many runs of the fault harness, seed after seed, three and five members in turn, for so many minutes of faults.

    long.py [--minutes M] [--seconds S] [--seed N] [--members 3|5] [--databases N] [--supervise] [--everything]
            [--upgrade]

Prints a line for each run, and at the end the sums: seconds of faults, operations, faults of each kind, violations. The
exit status is 0 if there were none and every kind of read occurred, and both SQLites did every kind of work through the view; the folder of
a run that found something stays, and is named.
"""
import argparse
import collections
import json
import os
import subprocess
import sys

HERE = os.path.dirname(os.path.abspath(__file__))


def run(seed, seconds, members, databases, switches):
    """Its result, and what it found."""
    p = subprocess.run([sys.executable, "-B", os.path.join(HERE, "faults.py"), "--quiet", "--seed", str(seed),
                        "--seconds", str(seconds), "--members", str(members), "--databases", str(databases),
                        *switches],
                       capture_output=True, text=True, stdin=subprocess.DEVNULL)
    lines = p.stdout.splitlines()
    result = next((json.loads(x) for x in lines if x.startswith("{")), None)
    found = [x for x in lines if x.startswith("VIOLATION")]
    if result is None or (p.returncode != 0 and not found):
        found.append("VIOLATION the harness itself failed: " + p.stderr[-2000:])
    return result or {}, found, lines[-1] if lines else ""


def main():
    p = argparse.ArgumentParser(description="many runs of the fault harness")
    p.add_argument("--minutes", type=float, default=60)
    p.add_argument("--seconds", type=float, default=120, help="of faults in each run")
    p.add_argument("--seed", type=int, default=1)
    p.add_argument("--members", type=int, choices=[3, 5], help="in every run; else both in turn")
    p.add_argument("--databases", type=int, default=1, help="as for faults.py")
    p.add_argument("--supervise", action="store_true", help="as for faults.py")
    p.add_argument("--everything", action="store_true", help="as for faults.py")
    p.add_argument("--upgrade", action="store_true", help="as for faults.py")
    args = p.parse_args()
    switches = ["--supervise"] * args.supervise + ["--everything"] * args.everything + ["--upgrade"] * args.upgrade
    seed, done, violations = args.seed, 0, 0
    sums, reads, added = collections.Counter(), collections.Counter(), collections.Counter()
    longest, replaced = {}, collections.defaultdict(list)
    view = collections.defaultdict(collections.Counter)
    kinds, outcomes, network = collections.Counter(), collections.Counter(), collections.Counter()
    while done < args.minutes * 60:
        members = args.members or (3 if (seed - args.seed) % 2 == 0 else 5)
        result, found, last = run(seed, args.seconds, members, args.databases, switches)
        print("%d members: %s" % (members, last))
        for line in found[:20]:
            print("    " + line[:1000])
        sys.stdout.flush()
        violations += len(found)
        sums.update({k: result.get(k, 0) for k in ("operations", "faults")})
        kinds.update(result.get("by_fault", {}))
        outcomes.update(result.get("outcomes", {}))
        network.update(result.get("network", {}))
        reads.update(result.get("notes", {}).get("reads", {}))
        reads.update(result.get("notes", {}).get("answers", {}))
        added.update(result.get("notes", {}).get("databases", {}))
        added.update(result.get("notes", {}).get("everything", {}))
        added.update(result.get("notes", {}).get("survival", {}))
        sums["error lines"] += result.get("notes", {}).get("error lines", 0)
        for sqlite, counts in result.get("notes", {}).get("view", {}).items():
            view[sqlite].update(counts)
        for kind, seconds in result.get("notes", {}).get("longest wait", {}).items():
            longest[kind] = max(longest.get(kind, 0), seconds)
        for kind, times in result.get("notes", {}).get("server", {}).get("replaced after", {}).items():
            replaced[kind] += times
        done += args.seconds
        seed += 1
    print("faults: " + ", ".join("%s %d" % i for i in sorted(kinds.items())))
    print("outcomes: " + ", ".join("%s %d" % i for i in sorted(outcomes.items(), key=lambda i: -i[1])))
    print("messages: " + ", ".join("%s %d" % i for i in network.items()))
    print("reads: " + "; ".join("%s %d" % i for i in reads.items()))
    print("longest time without a commit, in s: " + ", ".join("%s %g" % i for i in sorted(longest.items())))
    for kind, times in replaced.items():
        print("the next copy after a %s, in s: median %g, longest %g, of %d" % (
            kind, sorted(times)[len(times) // 2], max(times), len(times)))
    missing = [kind for kind, n in reads.items() if n == 0]
    if missing:
        print("these kinds of read never occurred: " + "; ".join(missing))
    for sqlite, counts in view.items():
        print("through the view on the %s SQLite: %s" % (sqlite, ", ".join("%s %d" % i for i in counts.items())))
    idle = ["%s (%s SQLite)" % (kind, sqlite) for sqlite, counts in view.items() for kind, n in counts.items()
            if n == 0 and kind != "unknown"]
    if idle:
        print("these never occurred through the view: " + ", ".join(idle))
    if added:
        print("also: " + ", ".join("%s %d" % i for i in added.items()))
    undone = [kind for kind, n in added.items() if n == 0]
    if undone:
        print("these never occurred: " + ", ".join(undone))
    print("error lines, all explained by a fault: %d" % sums["error lines"])
    print("%d runs, %d minutes of faults, %d operations, %d faults, %d violations" % (
        seed - args.seed, done / 60, sums["operations"], sums["faults"], violations))
    return 1 if violations or missing or idle or undone else 0


if __name__ == "__main__":
    sys.exit(main())
