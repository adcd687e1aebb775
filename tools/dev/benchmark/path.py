"""Where the time of a lone commit goes: the group `path`.

The kernel's trace (perf, as root) says who woke whom, and when. So from a commit's return the way leads back: the writer was
woken by the member's loop thread, that one by the thread that received a follower's answer, and so on, to the writer itself.
Each step is that a thread runs, or waits for the disk, or has been woken and waits for a processor. What goes on beside that way
costs nothing but processors."""
import bisect
import collections
import json
import os
import re
import shutil
import subprocess
import tempfile
import time

from systems import Failed, median

SECONDS = 2.0
BEGIN_S = 1.0  # until perf listens
EVENTS = ("sched:sched_switch", "sched:sched_waking", "syscalls:sys_enter_pwrite64", "syscalls:sys_enter_sendmsg",
          "syscalls:sys_enter_recvmsg")
LINE = re.compile(r"^\s*(\d+)/(\d+)\s+(\d+\.\d+):\s+\w+:(\w+):\s?(.*)$")
Event = collections.namedtuple("Event", "process thread us name text")
SWITCH = re.compile(r"prev_pid=(\d+) .*prev_state=(\S+) ==> .*next_pid=(\d+)")
WAKING = re.compile(r"\bpid=(\d+)")
LONGEST = 40  # steps

Sleep = collections.namedtuple("Sleep", "begun disk woken by end")  # microseconds; by: the thread that ended it


def record(file, work):
    """What work() returns, and the events meanwhile: those of the scheduler among them by whoever ran then."""
    perf = subprocess.Popen(["perf", "record", "-q", "-a", "-m", "8192", "-o", file] + [x for e in EVENTS for x in ("-e", e)],
                            stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True)
    try:
        time.sleep(BEGIN_S)
        result = work()
    finally:
        perf.send_signal(2)
        said = perf.communicate()[1]
    script = subprocess.run(["perf", "script", "--ns", "-F", "pid,tid,time,event,trace", "-i", file], capture_output=True, text=True)
    events = [Event(int(m[1]), int(m[2]), float(m[3]) * 1e6, m[4], m[5])
              for m in map(LINE.match, script.stdout.splitlines()) if m]
    if not events:
        raise Failed("perf recorded no events: %s" % (said + script.stderr).strip()[:300])
    return result, events


def sleeps(events):
    """Of each thread, one after the other."""
    found, asleep = collections.defaultdict(list), {}
    for _, thread, t, name, text in events:
        if name == "sched_waking":
            who = int(WAKING.search(text)[1])
            if who in asleep and asleep[who][2] is None:
                asleep[who][2:] = t, thread
        elif name == "sched_switch":
            m = SWITCH.search(text)
            before, state, after = int(m[1]), m[2], int(m[3])
            if state[0] != "R":
                asleep[before] = [t, state[0] == "D", None, None]
            if after in asleep:
                found[after].append(Sleep(*asleep.pop(after), t))
    return found


def roles(system, events):
    """What the threads of a cluster do, by the calls that they make."""
    calls = collections.Counter((e.thread, e.name) for e in events)
    members = {w.p.pid: "leader" if system.leads(w) else "follower" for w in system.workers}
    result = {}
    for thread, process in {e.thread: e.process for e in events if e.process in members}.items():
        writes, sends, receives = (calls[thread, "sys_enter_" + c] for c in ("pwrite64", "sendmsg", "recvmsg"))
        kind = "loop" if writes and sends else "log" if writes else "nanomsg" if receives else "writer"
        result[thread] = "%s's %s" % (members[process], kind)
    return result


def way_back(sleep, writer, threads, found):
    """The steps from the writer's sleep before this one to the end of this one, oldest first; None if the trace loses them."""
    steps, thread, t = [(threads[writer], "woken", sleep.end - sleep.woken)], sleep.by, sleep.woken
    for _ in range(LONGEST):
        at = bisect.bisect_right(found[thread], t, key=lambda s: s.end) - 1 if thread in threads else -1
        if at < 0:
            return None
        last = found[thread][at]
        if threads[thread] == "leader's loop" and not last.disk and last.by != writer and last.end < sleep.begun:
            # It was awake already when the writer came.
            steps.append((threads[thread], "runs", t - sleep.begun))
            thread, t = writer, sleep.begun
            continue
        steps.append((threads[thread], "runs", t - last.end))
        if thread == writer:
            return steps[::-1]
        if last.disk:
            steps.append((threads[thread], "disk", last.end - last.begun))
            t = last.begun
        elif last.by is None:
            return None
        else:
            steps.append((threads[thread], "woken", last.end - last.woken))
            thread, t = last.by, last.woken
    return None


def together(steps):
    """With one step for all that a thread does until another one goes on: how long it ran, waited, and waited for the disk."""
    result = []
    for thread, what, us in steps:
        if not result or result[-1][0] != thread:
            result.append((thread, collections.Counter()))
        result[-1][1][what] += us
    return result


def ways(system, events):
    """The ways that commits took, the most frequent first: (share of all, [(thread, {what: median us})], median us in all)."""
    threads, found = roles(system, events), sleeps(events)
    woken = collections.Counter(t for t, name in threads.items() if name == "leader's writer" for s in found[t]
                                if threads.get(s.by) == "leader's loop")
    if not woken:
        raise Failed("the trace contains no commit")
    writer, by_way = woken.most_common(1)[0][0], collections.defaultdict(list)
    for sleep in found[writer]:
        steps = way_back(sleep, writer, threads, found) if threads.get(sleep.by) == "leader's loop" else None
        if steps:
            steps = together(steps)
            by_way[tuple(thread for thread, _ in steps)].append([c for _, c in steps])
    total = sum(map(len, by_way.values()))
    for way, commits in sorted(by_way.items(), key=lambda x: -len(x[1])):
        yield (len(commits) / total,
               [(thread, {what: median([c[i][what] for c in commits]) for what in ("woken", "runs", "disk")})
                for i, thread in enumerate(way)],
               median([sum(sum(step.values()) for step in c) for c in commits]))


def path(names, opt, say, make):
    """One writer of three members, and one of plain SQLite."""
    if shutil.which("perf") is None or os.geteuid() != 0:
        say("skipping the group path: it needs root and perf (Debian package linux-perf)")
        return []
    result = []
    for name in [s for s in ("plain WAL FULL", "dust 3") if s in names]:
        system = make(name)
        folder = tempfile.mkdtemp(dir="/dev/shm")  # the disk is what is looked at
        try:
            leader, file = system.order()[0], os.path.join(folder, "perf.data")
            leader.do("run insert 1 0.5")
            r, events = record(file, lambda: json.loads(leader.do("run insert 1 %g first=%d" % (SECONDS, 1 << 40))[0]))
            say("%s, one writer: a commit takes %.0f us (median)" % (name, r["p50"]))
            if name == "dust 3":
                for share, steps, us in list(ways(system, events))[:2]:
                    say("    %-30s %7s %7s %7s  us" % ("%.0f %% of commits, %.0f us:" % (100 * share, us), "wake-up", "running", "disk"))
                    for thread, step in steps:
                        say("        %-26s %7.0f %7.0f %7.0f" % (thread, step["woken"], step["runs"], step["disk"]))
                    result.append(dict(group="path", system=name, share=share, steps=steps))
            else:
                found, ours = sleeps(events), {e.thread for e in events if e.process in system.pids()}
                waits = [s.end - s.begun for thread in ours for s in found[thread] if s.disk]
                say("    of which %.0f us are spent waiting for the disk" % (sum(waits) / max(r["count"], 1)))
        finally:
            system.end()
            shutil.rmtree(folder)
    return result
