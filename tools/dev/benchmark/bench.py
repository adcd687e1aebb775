"""Compares the speed of dust with plain SQLite, etcd and dqlite, on the same disk and in the same run.

Each workload is measured with every system in turn, and the whole group is then repeated, so that a temporary load on
the machine affects all systems alike. The tables show the median of the repetitions, and the lowest and highest rate.
All members, servers and clients share this machine, unlike in production, so the results compare what each one costs.

The first groups print Markdown tables, and then each ratio that has a target. They check the data of every member
after each measurement. The default is: transactions, light, django, vacuum, writers, placed, reads.

transactions as applications send them:
  transactions  64 writers on the leader: on loopback, with a 5 ms round trip, and in client processes
  spread        64 writers on the leader, on a follower and on all members, with a 5 ms round trip
  light         three writers that pause between transactions, with round trips of 2 and 20 ms
  django        a Django application under gunicorn on three members, with a 2 ms round trip
  http          inserts and point reads through `dust serve --http`, compared with etcd; and idle connections
  vacuum        each member's memory during and after VACUUM of 1 GiB
  archive       64 writers with and without an archive on MinIO; the time and memory to archive and restore 1 and 10 GiB
  against       blind inserts and point reads, compared with the build that --against names

other groups:
  writers   one-row inserts by 1 to 256 writers
  returning the same inserts with RETURNING
  placed    writers on the leader, on a follower, or on all members
  sizes     transactions of 10 and of 1,000 rows
  updates   updates by key, alone and mixed with reads
  reads     point reads and scans, inside and outside the connection's page cache
  beside    reads while other connections write
  linear    linearizable reads
  requests  a program that opens, writes and closes for each request
  load      a bulk load of BENCH_LOAD_MB megabytes (default 1000), and then a join
  join      a member joins a database of BENCH_JOIN_MB megabytes (default 1000) while 64 writers run
  restart   the time to reopen a member that was killed
  death     the pause in commits when the leader is killed
  absent    pauses and the leader's memory while a follower is down
  long      64 writers for BENCH_LONG_S seconds (default 600)
  memory    memory and disk use with a database of BENCH_MEMORY_MB megabytes (default 10000)
  path      where the time of a single commit goes (needs perf and root)
  all       all of the above, and `against` only with --against

The names in capitals are environment variables. docs/performance.md has the published results.
"""
import argparse
import itertools
import json
import os
import shutil
import sys
import tempfile
import time

import aims
import figures
import groups as reported
import loaded_join
import path
import per_request
import single
from systems import BUILD, Cost, Dqlite, Dust, Etcd, Failed, Floor, Plain, at_once, median, memory

WARM_S = 0.5  # each system, before it is measured
PLAIN = "plain WAL FULL"
REPLICATED = ("dust 3", "etcd 3", "dqlite 3")
EVERY = (PLAIN, "plain WAL NORMAL", "plain DELETE FULL", "dust 1", "dust 3", "dust 5", "etcd 3", "dqlite 3")
WITH_FLOOR = EVERY + ("floor",)


class Cell:
    """One measurement. jobs: on which of the ordered workers what is run; a system with one worker does all of it there."""

    def __init__(self, name, jobs, systems):
        self.name, self.jobs, self.systems = name, jobs, systems


def writers():
    for n in (1, 2, 8, 32, 64, 256):
        yield Cell("insert, %d writer%s" % (n, "s" * (n > 1)), {0: "insert %d {s}" % n}, EVERY if n > 1 else WITH_FLOOR)


def returning():
    for n in (1, 8, 64):
        yield Cell("insert with RETURNING, %d writer%s" % (n, "s" * (n > 1)), {0: "insert %d {s} returning=1" % n},
                   (PLAIN, "dust 1", "dust 3"))


def placed():
    """Where the writers are: all on the leader, on a follower, on all three."""
    for n in (1, 8, 64):
        yield Cell("insert, %d on the leader" % n, {0: "insert %d {s}" % n}, (PLAIN,) + REPLICATED[:2])
        yield Cell("insert, %d on a follower" % n, {1: "insert %d {s}" % n}, (PLAIN,) + REPLICATED[:2])
        if n > 1:
            yield Cell("insert, %d on all members" % n, {i: "insert %d {s}" % ((n + 2 - i) // 3) for i in range(3)},
                       (PLAIN,) + REPLICATED[:2])


def sizes():
    for rows in (10, 1000):
        for n in (1, 8):
            # etcd takes 128 operations in a transaction, and would be asked for something else.
            yield Cell("insert of %d rows, %d writer%s" % (rows, n, "s" * (n > 1)), {0: "insert %d {s} rows=%d" % (n, rows)},
                       [s for s in EVERY if rows <= 100 or s != "etcd 3"])


def updates():
    for n in (1, 8, 64):
        yield Cell("update by key, %d" % n, {0: "update %d {s}" % n}, EVERY)
    for n in (1, 8, 64):
        yield Cell("nine reads to an update, %d" % n, {0: "mix %d {s}" % n}, (PLAIN, "dust 1", "dust 3", "etcd 3", "dqlite 3"))


def reads():
    for what, job in (("point read", "read"), ("scan of 1,000 rows", "scan")):
        rows = " rows=1000" if job == "scan" else ""
        for cache, how in ((20000, "all in the connection's cache"), (10, "nothing in it")):
            for n in (1, 8):
                yield Cell("%s, %d reader%s, %s" % (what, n, "s" * (n > 1), how),
                           {0: "%s %d {s} cache=%d%s" % (job, n, cache, rows)}, (PLAIN, "dust 3"))


def beside():
    """Readers while somebody writes: the first job's figures."""
    for n in (1, 8):
        yield Cell("point read, %d reader%s, idle" % (n, "s" * (n > 1)), {0: "read %d {s}" % n}, (PLAIN, "dust 3"))
        yield Cell("point read, %d reader%s, one writer" % (n, "s" * (n > 1)), {0: "read %d {s} + insert 1 {s}" % n},
                   (PLAIN, "dust 3"))
        yield Cell("point read, %d reader%s, 8 writers" % (n, "s" * (n > 1)), {0: "read %d {s} + insert 8 {s}" % n},
                   (PLAIN, "dust 3"))
    yield Cell("scan of 1,000 rows, idle", {0: "scan 1 {s} rows=1000"}, (PLAIN, "dust 3"))
    yield Cell("scan of 1,000 rows, one writer", {0: "scan 1 {s} rows=1000 + insert 1 {s}"}, (PLAIN, "dust 3"))


def linear():
    for n in (1, 64):
        for where, i in (("leader", 0), ("follower", 1)):
            yield Cell("linearizable point read, %d on the %s" % (n, where), {i: "read %d {s} linearizable=1" % n},
                       ("dust 3", "etcd 3"))


CELLS = dict(writers=writers, returning=returning, placed=placed, sizes=sizes, updates=updates, reads=reads, beside=beside,
             linear=linear)
SINGLE = dict(load=single.load, join=loaded_join.measure,
              restart=single.restart, death=single.death, absent=single.absent, long=single.long,
              memory=single.memory_under_load, path=path.path, requests=per_request.measure)
USUAL = ("transactions", "light", "django", "vacuum", "writers", "placed", "reads")
UNDELAYED = ("load", "join", "restart", "path", "requests", "http")  # --rtt-ms does not apply
ROWS_MAX = 1000  # of a transaction
MEASUREMENTS = itertools.count(1)  # what they insert is different by their numbers


def make(name, folder, rtt_ms):
    kind, _, rest = name.partition(" ")
    if kind == "plain":
        return Plain(folder, *rest.split())
    if kind == "dust":
        return Dust(folder, int(rest), rtt_ms=rtt_ms)
    return {"etcd": Etcd, "dqlite": Dqlite, "floor": Floor}[kind](folder)


def there(name):
    """Is it installed?"""
    kind = name.split()[0]
    program = os.path.join(BUILD, "tools/dev/benchmark", "bench-" + {"plain": "sqlite", "dust": "sqlite"}.get(kind, kind))
    return os.path.exists(program) and (kind != "etcd" or shutil.which("etcd") is not None)


def measure(system, cell, seconds, first):
    """One system, one cell: its workers at once; sums, and the worst of the percentiles."""
    workers = system.order()
    jobs = [(workers[i] if len(workers) > 1 else workers[0], job) for i, job in cell.jobs.items()]
    if len(workers) == 1 and len(jobs) > 1:  # one worker does what several would
        jobs = [(workers[0], " + ".join(job for _, job in jobs))]
    lines = []
    for k, (w, job) in enumerate(jobs):
        parts = [p.strip().format(s=seconds) for p in job.split("+")]
        lines.append((w, "run " + " + ".join("%s first=%d" % (p, first + (k * 8 + j << 36)) for j, p in enumerate(parts))))
    cost = Cost(system)
    answers = at_once([lambda w=w, line=line: [json.loads(x) for x in w.do(line)] for w, line in lines])
    main = [a for worker in answers for a in worker]
    every = main
    if len(cell.jobs) == 1 and "+" in cell.jobs[min(cell.jobs)]:
        main = main[:1]  # the others are what goes on beside it
    count = sum(a["count"] for a in main)
    result = dict(count=count, rate=sum(a["rate"] for a in main), errors=sum(a["errors"] for a in every),
                  why="; ".join({a["why"] for a in every if a["errors"]}), least=min(a["least"] for a in main),
                  most=max(a["most"] for a in main))
    for name in ("p50", "p99", "p999", "max", "gap"):
        result[name] = max(a[name] for a in main)
    result.update(cost.each(count))
    result["resident"] = max(memory(pid)["VmRSS"] for pid in system.pids())
    result["rows"] = sum(a["rows"] for a in every)
    return result


def warm_up(system):
    """Files of logs and journals are made by those who write first, and count for none of the cells."""
    r = measure(system, Cell("", {0: "insert 1 {s}"}, ()), WARM_S, next(MEASUREMENTS) << 40)
    system.rows, system.errors = r["rows"], r["errors"]
    return system


def summary(results):
    """Medians over the repetitions, and the least and the most rate."""
    s = {name: median([r[name] for r in results]) for name in results[0] if name != "why"}
    s.update(errors=sum(r["errors"] for r in results), rates=[r["rate"] for r in results],
             why="; ".join({r["why"] for r in results if r["why"]}))
    return s


def show(say, cell, systems, found):
    base = found.get(PLAIN)
    for name in systems:
        r = found[name]
        ratio = r["rate"] / base["rate"] if base and base["rate"] and name != PLAIN else None
        say("%-36s %-17s %8.0f %8.0f-%-8.0f %6s %9.1f %9.1f %9.0f %9.0f %8.1f %7.2f %6.2f %6.2f %6.0f" % (
            cell.name if name == systems[0] else "", name, r["rate"], min(r["rates"]), max(r["rates"]),
            "%.2f" % ratio if ratio is not None else "", r["p50"], r["p99"], r["p999"], r["max"],
            r["cpu_us"], r["disk_bytes"] / 1e3, r["disk_flushes"], r["net_bytes"] / 1e3, r["resident"] / 1e6))
        if r["errors"]:
            say("    %d errors: %s" % (r["errors"], r["why"]))


def progress(text):
    if sys.stderr.isatty():
        print(text, end="", file=sys.stderr, flush=True)


def cells(group, names, opt, say, made):
    """A group's cells, with the systems that it has."""
    result = []
    say("%-36s %-17s %8s %17s %6s %9s %9s %9s %9s %8s %7s %6s %6s %6s" % (
        group, "", "per sec", "min-max", "ratio", "us: 50%", "99%", "99.9%", "max", "CPU us", "disk kB", "flush", "net kB",
        "RSS MB"))
    measured = [(cell, {s: [] for s in cell.systems if s in names}) for cell in CELLS[group]()]
    for _ in range(opt.reps):
        for cell, every in measured:
            for s, results in every.items():
                r = measure(made(s), cell, opt.seconds, next(MEASUREMENTS) << 40)
                results.append(r)
                made(s).rows += r["rows"]
                made(s).errors += r["errors"]
            progress(".")
    progress("\r\033[K")
    for cell, every in measured:
        found = {s: summary(r) for s, r in every.items()}
        show(say, cell, list(found), found)
        result.append(dict(group=group, name=cell.name, systems=found))
    return result


def show_saved(arg, opt):
    result = []
    for name in opt.show:
        try:
            with open(name) as f:
                result += [r for r in json.load(f) if r["group"]]
        except (OSError, ValueError, TypeError, KeyError) as e:
            arg.error("--show needs a file that --json wrote; cannot read %s: %s" % (name, e))
    for r in result:
        if r["group"] in reported.GROUPS:
            print(reported.render(r))
    aims.show(result, print)
    if opt.figures:
        figures.draw(result, opt.figures)
    if opt.page:
        reported.update_page(opt.page, result)
    return 0


def main():
    arg = argparse.ArgumentParser(prog="tools/bench", description=__doc__,
                                  formatter_class=argparse.RawDescriptionHelpFormatter)
    arg.add_argument("groups", nargs="*", metavar="GROUP", help="the groups to run (see above)")
    arg.add_argument("--seconds", type=float, help="duration of one measurement (default 1 to 3, by group)")
    arg.add_argument("--reps", type=int, default=3, help="repetitions of each measurement (default 3)")
    arg.add_argument("--systems", default=",".join(WITH_FLOOR),
                     help="systems to measure, separated by commas (default: all): " + ", ".join(WITH_FLOOR))
    arg.add_argument("--flush-us", type=int, default=0,
                     help="simulate a slower disk by adding this many microseconds to each flush; "
                          "skips etcd and dqlite, whose flushes cannot be intercepted")
    arg.add_argument("--dir", help="directory to work in, which selects the disk (default: the temporary directory)")
    arg.add_argument("--json", help="write all results to this JSON file")
    arg.add_argument("--figures", help="write SVG charts to this directory")
    arg.add_argument("--show", action="append", metavar="FILE",
                     help="measure nothing, and print the Markdown tables of a file that --json wrote; may be repeated, "
                          "and combined with --figures and --page")
    reported.add_options(arg)
    opt = arg.parse_intermixed_args()
    if opt.show:
        return show_saved(arg, opt)
    every = list(reported.GROUPS) + list(CELLS) + list(SINGLE)
    if opt.groups == ["all"]:
        groups = [g for g in every if g != "against" and (not opt.rtt_ms or g not in UNDELAYED)]
    else:
        groups = opt.groups or ([] if opt.against else list(USUAL))
    if opt.against and "against" not in groups:
        groups.append("against")
    if "against" in groups and not opt.against:
        arg.error("the group 'against' needs --against LIB")
    for group in groups:
        if opt.rtt_ms and group in UNDELAYED:
            arg.error("--rtt-ms does not apply to the group '%s'; run that group without it" % group)
    if opt.reps < 1 or (opt.seconds is not None and not opt.seconds > 0):
        arg.error("--reps and --seconds must be greater than 0")
    seconds, opt.seconds = opt.seconds, opt.seconds or 2
    names = [s for s in opt.systems.split(",") if s]
    for what, known in ((groups, every), (names, WITH_FLOOR)):
        for x in what:
            if x not in known:
                arg.error("unknown name '%s': expected one of %s" % (x, ", ".join(known)))
    if opt.flush_us < 0:
        arg.error("--flush-us must not be negative")
    if opt.flush_us:
        os.environ.update(LD_PRELOAD=os.path.join(BUILD, "tools/dev/benchmark", "libslower.so"), BENCH_FLUSH_US=str(opt.flush_us))
    missing = [s for s in names if not there(s) or (opt.flush_us and s in ("etcd 3", "dqlite 3"))
               or (opt.rtt_ms and s in ("etcd 3", "dqlite 3", "floor"))]
    names = [s for s in names if s not in missing]
    box = tempfile.mkdtemp(prefix="dust-bench-", dir=opt.dir)
    systems, result, good = {}, [], True

    def say(line):
        print(line, flush=True)

    def made(name):
        if name not in systems:
            systems[name] = warm_up(make(name, box, opt.rtt_ms))
        return systems[name]

    begun = time.monotonic()
    try:
        say("in %s, %d CPUs; %d repetitions%s%s" % (
            box, os.cpu_count(), opt.reps, " of %g s" % seconds if seconds else "", "".join("; skipping " + s for s in missing)))
        if opt.flush_us:
            say("simulating a slower disk: each flush takes %d us longer" % opt.flush_us)
        if opt.rtt_ms:
            say("simulating a network: a round trip between members takes %g ms" % opt.rtt_ms)
        for group in groups:
            if group in reported.GROUPS:
                result.append(reported.measure(group, opt, seconds, box))
                say(reported.render(result[-1]))
                good = good and not result[-1]["errors"]
            elif group in CELLS:
                result += cells(group, names, opt, say, made)
            else:
                result += SINGLE[group](names, opt, say, lambda name: make(name, box, opt.rtt_ms))
            if opt.json:
                with open(opt.json, "w") as f:
                    json.dump(result, f, indent=1)
        aims.show(result, say)
        for name, system in systems.items():
            rows = system.count()
            if rows and (len(set(rows)) != 1 or not system.rows <= rows[0] <= system.rows + system.errors * ROWS_MAX):
                say("%s: %d rows were acknowledged, but the members have %s" % (name, system.rows, rows))
                good = False
        say("every acknowledged row is on every member; the run took %.0f s" % (time.monotonic() - begun) if good else "FAILED: see above")
        if opt.figures:
            figures.draw(result, opt.figures)
        if opt.page:
            reported.update_page(opt.page, result)
        return 0 if good else 1
    except Failed as e:
        print("tools/bench: %s" % e, file=sys.stderr)
        return 2
    finally:
        for system in systems.values():
            system.end()
        shutil.rmtree(box, ignore_errors=True)


if __name__ == "__main__":
    sys.exit(main())
